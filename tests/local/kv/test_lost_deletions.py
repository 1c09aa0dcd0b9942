"""What `kv del --prefix` says if etcd's answer is lost."""

import pytest

from etcdpilot.etcd.call_errors import UnknownOutcome
from etcdpilot.features.keys.deletion import delete_prefix
from etcdpilot.model.errors import ClusterFailed
from tests.local.kv.helping import call_with_client

pytestmark = pytest.mark.local


def without_answer(cluster, prefix, meanwhile):
    """Delete three keys with a client whose deletion runs `meanwhile`, and then times out."""

    async def delete(client):
        for name in (b"a", b"b", b"c"):
            await client.kv.put(prefix + name, "x")

        class Keys:
            get, range = client.kv.get, client.kv.range

            async def delete(self, *_, **__):
                await meanwhile(client.kv)
                raise UnknownOutcome("KV/DeleteRange", "It is unknown whether it was carried out.")

        return await delete_prefix(type("Client", (), {"kv": Keys()}), prefix)

    return call_with_client(cluster, delete)


def test_a_deletion_is_reported_as_etcd_would_have_answered(etcd_cluster):
    answers = []

    async def among_other_writes(kv):
        await kv.put("/gone/late", "x")
        answers.append(await kv.delete("/gone/", prefix=True))
        for key in ("/other", "/gone/a", "/other"):
            await kv.put(key, "again")

    result = without_answer(etcd_cluster, b"/gone/", among_other_writes)
    assert (result.deleted, result.header.revision) == (4, answers[0].header.revision)


def test_keys_that_are_still_there_are_reported(etcd_cluster):
    with pytest.raises(ClusterFailed, match="has not deleted the 3 keys so far"):
        without_answer(etcd_cluster, b"/kept/", lambda kv: kv.put("/other", "x"))


def test_the_deletion_of_one_key_by_another_client_proves_nothing(etcd_cluster):
    with pytest.raises(UnknownOutcome):
        without_answer(etcd_cluster, b"/some/", lambda kv: kv.delete("/some/a"))
