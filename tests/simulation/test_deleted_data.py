"""A member that runs on deleted files keeps its database open."""

from lab.generators.simulate.world.api import EtcdApi
from lab.generators.simulate.world.calls import refusal
from tests.simulation.story_steps import must


def test_no_maintenance_closes_a_deleted_database(begin):
    user = begin()
    before = list(user.world.processes)
    for process in before:
        process.has_deleted_data = True
    for command in ("defrag --all", "restart", "member stop etcd-1", "down"):
        assert "lose its data" in must(user, command, 3)
    assert user.world.processes == before


def test_a_defragmentation_fails_with_the_error_of_the_member(begin, monkeypatch):
    def fail(*_):
        raise refusal("UNKNOWN", "open db.tmp.1: no such file or directory", "")

    user = begin()
    monkeypatch.setattr(EtcdApi, "defragment", fail)
    said = must(user, "defrag --all", 6)
    assert "was not defragmented" in said and "db.tmp.1" in said
