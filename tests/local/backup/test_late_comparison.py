"""A lost member of a large cluster fills while the others are compared, and votes if they agree."""

import asyncio
import shutil
from functools import partial
from pathlib import Path

import pytest

from etcdpilot.model.etcd.comparison import LARGEST_TO_HASH
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.etcd_versions import usual_etcd
from lab.support.extent import LONG
from lab.support.forking import AS_FILE
from lab.support.local.commands import Folder
from lab.support.local.snapshot_lab import fill_in_bulk

pytestmark = [pytest.mark.local, pytest.mark.timeout(900)]

CANARY = b"A" * 64
OTHER = CANARY[:-1] + b"B"
LATE = "promote etcd-2 to voter, if etcd-0 and etcd-1 have the same keys"
PROGRAM = (*AS_FILE, str(Path(__file__).with_name("as_if_large.py")))
KEYS = LARGEST_TO_HASH // 9000 if LONG else 200


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    async def fill():
        async with made.client(timeout=60) as client:
            await fill_in_bulk(client, KEYS, 10_000)
            await client.kv.put("canary", CANARY)
            await client.kv.put("after", "it")

    directory = tmp_path_factory.mktemp("late")
    with LocalCluster(etcd=usual_etcd(), directory=directory, tls=False, timers="default") as made:
        asyncio.run(fill())
        yield made


def repair(cluster, *words, **variables):
    return run(cluster, "repair", *words, **variables)


def run(cluster, *words, **variables):
    folder = Folder.at(cluster.directory, **variables)
    ended = folder.run(*words, "--yes", program=PROGRAM, code=None, patience=600)
    return ended.code, " ".join((ended.out + ended.err).split())


def data_of(cluster, name):
    return Path(cluster.wanted.member(name).paths.data)


def lose_disk(cluster):
    cluster.kill("etcd-2")
    shutil.rmtree(data_of(cluster, "etcd-2"))


def voters_and_canaries(cluster):
    async def ask():
        async with cluster.client(timeout=60) as client:
            canaries = {}
            for entry in (await client.at(cluster.endpoints[0]).cluster.list()).members:
                if not entry.is_learner:
                    pair = await client.at(entry.client_urls[0]).kv.get("canary")
                    canaries[entry.name] = pair.value
            return canaries

    return asyncio.run(ask())


def test_a_member_without_data_joins_first_and_votes_after_the_comparison(cluster):
    lose_disk(cluster)
    code, said = repair(cluster)
    assert code == 0 and LATE in said and "not compared" not in said, said
    assert len(list(cluster.directory.rglob("before-repair-*.db"))) == 1
    assert voters_and_canaries(cluster) == {"etcd-0": CANARY, "etcd-1": CANARY, "etcd-2": CANARY}


def test_a_replacement_is_compared_also_after_an_interruption(cluster):
    lose_disk(cluster)
    code, said = run(cluster, "member", "replace", "etcd-2", KILL="yes")
    assert code == 9 and LATE in said, said
    code, said = run(cluster, "member", "replace", "etcd-2")
    assert code == 0 and LATE in said, said
    assert voters_and_canaries(cluster) == {"etcd-0": CANARY, "etcd-1": CANARY, "etcd-2": CANARY}


def test_a_member_with_damaged_data_leaves_only_after_the_comparison(cluster):
    cluster.kill("etcd-2")
    database = data_of(cluster, "etcd-2") / "member/snap/db"
    intact = database.read_bytes()
    database.write_bytes(intact[:5000])
    _, said = repair(cluster, "--dry-run")
    assert "promote etcd-2 to voter" in said and LATE not in said, said
    database.write_bytes(intact)
    cluster.start()


def test_a_learner_never_votes_for_a_leader_with_other_keys_even_after_an_interruption(cluster):
    cluster.stop()
    database = data_of(cluster, "etcd-1") / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(CANARY, OTHER))
    cluster.start()
    usual = partial(Folder.at(cluster.directory, WITH_TIME="yes").run, program=PROGRAM)
    usual("member", "move-leader", "etcd-1")
    lose_disk(cluster)

    assert repair(cluster, KILL="yes")[0] == 9
    findings = usual("-o", "json", "doctor", "--compare-data", code=None).document["findings"]
    (differ,) = (each for each in findings if each["rule"] == "DATA-002")
    assert differ["where"] == "cluster"  # the learner gives its leader no majority

    assert LATE in " ".join(usual("apply", "--dry-run").out.split())
    promotion = usual("member", "promote", "--yes", code=None)
    assert promotion.code != 0 and "etcdpilot repair" in promotion.err, promotion
    assert "etcdpilot apply" not in promotion.err
    assert voters_and_canaries(cluster) == {"etcd-0": CANARY, "etcd-1": OTHER}

    shutil.rmtree(data_of(cluster, "etcd-2"))  # so the next join compares late again
    code, said = run(cluster, "apply")
    assert code == 4 and "etcd-2 is removed again" in said, said
    assert voters_and_canaries(cluster) == {"etcd-0": CANARY, "etcd-1": OTHER}

    shutil.rmtree(data_of(cluster, "etcd-2"))

    code, said = repair(cluster)
    assert code != 0 and "different keys" in said and "Another program" not in said, said
    assert "etcd-2 is removed again" in said, said
    assert voters_and_canaries(cluster) == {"etcd-0": CANARY, "etcd-1": OTHER}

    code, said = repair(cluster, "--member", "etcd-0", "--accept-data-loss")
    assert code == 0, said
    assert voters_and_canaries(cluster) == {"etcd-0": CANARY, "etcd-1": CANARY, "etcd-2": CANARY}
