"""Which members a recovery counts as damaged."""

from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.workflows.backup.survivors import SurvivorCollector


def test_a_damaged_copy_of_a_running_member_does_not_make_it_damaged() -> None:
    found = SurvivorCollector(("a",), ("b",), *[None] * 5, RevisionFloor())
    for name in "ab":
        found.note_damage(name, ("a page is torn",))
    assert list(found.damage) == ["b"]
