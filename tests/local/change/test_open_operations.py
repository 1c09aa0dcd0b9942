"""Other commands during an interrupted restore, with a real member."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.support.extent import only_long
from lab.support.local.changing import KILLED, Cluster

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """The restore has stopped the member, which still has the data of the old cluster."""
    found = Cluster.at(tmp_path).begin_with(1)
    assert open_kinds(found) == []
    found.run("backup", "save", "s.db")
    assert found.run_and_kill("after:4", "restore", "s.db", "--yes").code == KILLED
    assert open_kinds(found) == ["restore"] and not found.members()
    yield found
    found.destroy()


def open_kinds(cluster: Cluster) -> list[str]:
    path = cluster.state / "operations.json"
    return [each["kind"] for each in json.loads(path.read_text())] if path.exists() else []


def test_other_commands_name_the_restore_and_start_no_member(cluster: Cluster):
    for words in (("up",), ("plan",), ("pki", "renew", "--yes"), ("recover", "quorum", "--yes")):
        assert "    etcdpilot restore\n" in cluster.run(*words, code=3).err
    assert not cluster.members()
    cluster.run("restore", "--yes")
    assert open_kinds(cluster) == []
    assert "from the beginning" in cluster.run("kv", "get", "kept").out


def test_a_restore_whose_ca_keys_are_lost_is_finished_after_a_rescue(cluster: Cluster):
    for key in cluster.state.glob("authorities/*.key"):
        key.unlink()
    said = cluster.run("pki", "rescue", "--new-ca", "--yes", code=1)
    assert "etcdpilot restore" in said.out + said.err
    assert not cluster.members() and open_kinds(cluster) == ["restore", "rescue"]
    cluster.run("restore", "--yes")
    cluster.run("pki", "rescue", "--new-ca", "--yes")
    assert open_kinds(cluster) == []
    assert "from the beginning" in cluster.run("kv", "get", "kept").out
    cluster.check_health()


@only_long
def test_an_interrupted_restore_is_continued_also_after_a_complete_one(cluster: Cluster):
    cluster.run("restore", "--yes")
    assert cluster.run_and_kill("after:4", "restore", "s.db", "--yes").code == KILLED
    assert "restored and verified" in cluster.run("restore", "--yes").out
    assert open_kinds(cluster) == [] and cluster.members()


def test_an_outdated_record_of_a_restore_undoes_no_later_write(cluster: Cluster):
    """As on the first machine, after another one has finished the restore from an export."""
    record = cluster.state / "operations.json"
    unfinished = record.read_bytes()
    cluster.run("restore", "--yes")
    cluster.add(1)
    cluster.run("kv", "put", "later", "after the restore")
    (cluster.state / "restore.json").unlink()
    record.write_bytes(unfinished)
    cluster.run("restore", "--yes")
    assert "after the restore" in cluster.run("kv", "get", "later").out
    assert open_kinds(cluster) == [] and len(cluster.members()) == 2
