"""Which events the kept copies show, and to which copy `undo` goes back."""

from copy import replace
from datetime import UTC, datetime, timedelta

import pytest

from etcdpilot.model.reports.undo_events import EventKind, events_of
from etcdpilot.model.reports.unused_data import SET_ASIDE, short_name
from etcdpilot.model.reports.way_back import as_events
from etcdpilot.model.state.restore_record import GivenUpCopy
from tests.unit.data_copies import changed
from tests.unit.kept_copies import kept_copy

NOON = datetime(2026, 3, 14, 12, tzinfo=UTC)


def kept(member, minute=0, revision=9, cluster_id="old", reason=SET_ASIDE, **changes):
    path, time = f"/data.aside-{minute}", NOON + timedelta(minutes=minute)
    copy = kept_copy(member, path, "", reason, time=time, revision=revision, cluster_id=cluster_id)
    return changed(copy, **changes)


def recorded(*sides):
    """Each side begins with its leader."""
    return as_events(
        [
            GivenUpCopy(
                x, "old", tuple(side), (x == side[0], 9), False, kept(x).name, NOON, "restore"
            )
            for side in sides
            for x in side
        ]
    )


@pytest.mark.parametrize(
    ("copies", "source"),
    [
        ([kept("a"), kept("b"), kept("c")], "b"),
        ([kept("a", revision=8), kept("c")], "c"),
        ([kept("b", problem="it is damaged"), kept("c")], "c"),
        ([kept("a", revision=8)], None),
        ([], None),
    ],
)
def test_another_copy_stands_in_only_if_it_has_the_same_writes(copies, source):
    (event,) = events_of(recorded("bac"), (), copies, "new")
    assert event.name == short_name(kept("b").name)
    assert (event.source and event.source.kept.member) == source
    assert bool(event.missing) is (source != "b")


def test_no_copy_of_another_side_stands_in():
    events = events_of(recorded("ab", "c"), (), [kept("a"), kept("b")], "new")
    assert {each.recorded[0].member: bool(each.source) for each in events} == {
        "a": True,
        "c": False,
    }


def test_a_copy_keeps_its_name_if_it_moves_with_its_directory():
    copy = kept("b")
    moved = copy.kept_at(replace(copy.kept, path="/other.aside-5/data.aside-0"))
    (event,) = events_of(recorded("b"), (), [moved], "new")
    assert event.source == moved and not event.missing


def test_copies_without_a_record_are_grouped_by_time_and_cluster():
    copies = [
        kept("a", -30),  # a rejoin before the restore
        kept("a"),
        kept("b", revision=10),
        kept("c", revision=1, cluster_id=""),  # it had lost its data
        kept("b", 1, cluster_id="new"),  # a rejoin after it
        kept("c", 2, reason="renamed or copied by hand"),
    ]
    after, restore, before = events_of((), (), copies, "new")
    assert (after.kind, before.kind) == (EventKind.REJOINED, EventKind.REJOINED)
    assert restore.kind is EventKind.REPLACED and restore.source == copies[2]
    assert restore.is_named(short_name(copies[1].name))  # as the other machine has printed it


def test_the_data_of_an_emptied_member_is_no_event_beside_a_recorded_one():
    assert len(events_of(recorded("a"), (), [kept("a"), kept("b", revision=1)], "new")) == 1
