"""Users, roles and leases are compared like keys, and no deleted files end without a copy."""

import asyncio
import shutil
from pathlib import Path

import pytest

from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.etcd_versions import usual_etcd
from lab.support.local.commands import Folder

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]

RIGHT, WRONG = b"/teams/red/", b"/teams/rex/"


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(etcd=usual_etcd(), directory=tmp_path, tls=False) as made:
        with made.sync_client() as client:
            client.auth.add_role("red")
            client.auth.permit("red", "read", RIGHT)
            client.put("after", "it")
        yield made


def run(cluster, *words):
    result = Folder.at(cluster.directory).run(*words, code=None)
    return result.code, " ".join(f"{result.out} {result.err}".split())


def data_of(cluster, name):
    return Path(cluster.wanted.member(name).paths.data)


def damage_role(cluster, name):
    database = data_of(cluster, name) / "member/snap/db"
    content = database.read_bytes()
    assert RIGHT in content
    database.write_bytes(content.replace(RIGHT, WRONG))


def permitted_keys(cluster):
    async def ask():
        async with cluster.client() as client:
            members = (client.at(each) for each in cluster.endpoints)
            return [(await each.auth.permissions_of("red"))[0].key for each in members]

    return asyncio.run(ask())


def test_no_member_joins_beside_a_voter_with_another_role_until_it_is_repaired(cluster):
    cluster.stop()
    damage_role(cluster, "etcd-1")
    cluster.start()
    code, said = run(cluster, "member", "add", "etcd-3", "--yes")
    assert code == 3 and "role red" in said and "etcd-1 differs" in said, said
    code, said = run(cluster, "repair", "--yes", "--member", "etcd-0")
    assert code == 0, said
    assert permitted_keys(cluster) == [RIGHT] * 3


def test_a_recovery_asks_which_of_two_survivors_has_the_right_role(cluster):
    cluster.stop()
    damage_role(cluster, "etcd-0")
    shutil.rmtree(data_of(cluster, "etcd-2"))
    code, said = run(cluster, "recover", "quorum", "--yes")
    assert code == 3 and "role red" in said, said
    code, said = run(cluster, "recover", "quorum", "--yes", "--member", "etcd-1")
    assert code == 0, said
    assert permitted_keys(cluster) == [RIGHT] * 3


def test_the_deleted_files_of_a_member_that_hangs_are_copied_before_it_is_replaced(cluster):
    cluster.pause("etcd-2")
    shutil.rmtree(data_of(cluster, "etcd-2"))
    code, said = run(cluster, "repair", "--yes")
    assert code == 0 and "keep a copy of the deleted files of etcd-2" in said, said
    (copy,) = cluster.directory.rglob("*-rescued")
    files = (copy / "member/snap/db", *copy.glob("member/wal/*.wal"))  # etcd commits in batches
    assert any(RIGHT in file.read_bytes() for file in files)
