"""Which of the recorded events belong to a cluster, and what they are called."""

from datetime import UTC, datetime

import pytest

from etcdpilot.console.recovery.undo_event_output import is_of_directories, summary_of
from etcdpilot.model.reports.undo_events import events_of
from etcdpilot.model.state.restore_record import GivenUpCopy
from tests.unit.kept_copies import kept_copy


def event_with(name):
    copy = GivenUpCopy("m", name=name, noted_at=datetime.now(UTC), command="repair", event="a")
    return events_of([copy], [], [], "")[0]


def test_an_event_of_another_cluster_on_the_same_host_is_left_out():
    event = event_with("m:/volumes/staging/member.aside-1")
    assert is_of_directories(event, ("/volumes/staging",))
    assert not is_of_directories(event, ("/volumes/prod",))


def test_data_that_was_only_saved_is_not_called_replaced():
    assert "replaced" in summary_of(event_with("m:/data/member.aside-1"))
    assert "replaced" not in summary_of(event_with("/state/set-aside/m.aside-1.db"))


@pytest.mark.parametrize(("revision", "used"), [(9, "b"), (8, "a")])
def test_a_damaged_best_copy_is_salvaged_unless_another_has_its_writes(revision, used):
    now = datetime.now(UTC)
    kept = [kept_copy("a", "/old", problem="damaged"), kept_copy("b", "/old", revision=revision)]
    ranks = zip(kept, ((1, 9), (0, revision)), strict=True)
    recorded = [GivenUpCopy(x.kept.member, rank=y, name=x.name, noted_at=now) for x, y in ranks]
    (event,) = events_of(recorded, [], kept, "")
    assert event.source.kept.member == used
