"""Data that a person has renamed after a crash is listed, and gives back every write."""

import pytest

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.support.extent import LONG
from tests.local.backup.saved_clusters import NEWEST, RUN, saved, up
from tests.local.restoring import Restoring

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]
SECRET = "a-value-that-nobody-may-read"


@pytest.fixture
def cluster(tmp_path):
    here = Restoring.at(tmp_path)
    yield here
    here.destroy()


@pytest.mark.parametrize("etcd", RUN if LONG else [NEWEST], ids=str)
def test_an_interrupted_restore_from_renamed_data_keeps_the_writes_of_its_wal(cluster, etcd):
    up(cluster, etcd, 1)
    keys = f"backup: {{encrypt-to: [{public_key_of(new_identity())}]}}\n"
    cluster.file.write_text(cluster.file.read_text() + keys)
    saved(cluster)
    (member,) = cluster.state.glob("members/*/data/member")
    older = (member / "snap/db").read_bytes()
    revision = cluster.run_with_client(lambda client: client.kv.put("last", SECRET)).header.revision
    cluster.kill("etcd-0")
    (member / "snap/db").write_bytes(older)
    member.rename(member.with_name("member.bak"))

    listed = cluster.run("backup", "list", "-o", "json").document
    (copy,) = listed["kept_copies"]
    assert (copy["revision"], listed["latest"]) == (revision, None)
    assert "last" in cluster.run("backup", "diff", "s.db", copy["name"]).out
    assert cluster.run_and_kill("after:5", "restore", copy["name"], "--yes").code
    cluster.run_slow_command("restore", copy["name"], "--yes")

    assert SECRET in cluster.run("kv", "get", "last").out
    (database,) = cluster.state.glob("members/*/data*/member.bak/snap/db")
    assert database.read_bytes() == older
    own = (x for x in cluster.state.rglob("*") if x.is_file() and "members" not in x.parts)
    assert not [each for each in own if SECRET.encode() in each.read_bytes()]
