"""`etcdpilot top`: rates between two samples, and the layout."""

from __future__ import annotations

import json
from contextlib import suppress
from copy import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.console.documents import dump
from etcdpilot.diagnosing.database.forecast import Forecast
from etcdpilot.features.dashboard.history import readings_between
from etcdpilot.features.top.command import activity, document_of
from etcdpilot.features.top.top_screen import frame
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.events import Done, Started
from etcdpilot.model.plans.plans import Plan, PlannedStep
from etcdpilot.model.reports.evidence import Histogram
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.runs import recorded
from etcdpilot.workflows.live.rates import TopScreen, view_of
from etcdpilot.workflows.live.sampler import MemberSample, PrefixWrites, TopSample, WriteCounter
from tests.unit.doctor_evidence import MIB, NOW, metrics, status

LATER = NOW + timedelta(seconds=10)
DISK = Histogram(((0.001, 900), (0.002, 1000), (0.004, 1000)))
BUSY = Histogram(((0.001, 900), (0.002, 1000), (0.004, 1100)))
WRITES = (PrefixWrites(b"/registry/pods/", 12.5, 2048), PrefixWrites(b"/registry/\xff/", 1, 10))


def sample(number: int, **changes: Any) -> MemberSample:
    found = metrics(number, **{"requests": (("Put", 100),), "wal_fsync": DISK, **changes})
    return MemberSample(f"m{number}", Known(status(number)), Known(0.003), Known(found))


def down(number: int) -> MemberSample:
    return MemberSample(f"m{number}", *(Unknown("Connection refused") for _ in range(3)))


def view(*members: MemberSample, **changes: Any) -> TopScreen:
    before = TopSample(NOW, tuple(sample(number) for number in (1, 2, 3)))
    now = {each.name: each for each in before.members} | {each.name: each for each in members}
    found = view_of("prod", before, TopSample(LATER, tuple(now.values())), WRITES, ())
    return replace(found, **changes)


def lines(shown: TopScreen, width: int = 80, height: int = 24) -> list[str]:
    return [line.plain for line in frame(shown, width, height)]


def test_rates_are_calculated_from_two_samples() -> None:
    busy = sample(2, requests=(("Put", 150), ("Range", 20)), processor=5.0, wal_fsync=BUSY)
    found = view(busy)
    assert found.requests == (("Put", 5.0), ("Range", 2.0))
    assert (found.members[1].requests, found.members[1].processor) == (7.0, 0.5)
    assert found.members[1].log == pytest.approx(0.00398)  # all new writes took 2 to 4 ms
    assert found.members[0].log is None  # no writes since the first sample


def test_the_dashboard_has_the_same_p99() -> None:
    busy = sample(1, wal_fsync=BUSY)
    [reading] = readings_between(TopSample(NOW, (sample(1),)), TopSample(LATER, (busy,)))
    assert reading.fsync and reading.fsync == view(busy).members[0].log


def test_a_restarted_member_has_no_rates_yet() -> None:
    restarted = sample(2, started=NOW.timestamp(), requests=(("Put", 3),))
    found = view(restarted)
    assert found.members[1].requests is None and found.requests == ()


def test_a_member_that_is_down_reduces_the_failure_tolerance() -> None:
    found = view(down(3))
    assert (found.quorum.voters, found.quorum.tolerance) == (3, 0)
    shown = lines(found)
    assert "one more failure stops writes" in shown[0]
    assert any(line.startswith("m3") and "Connection refused" in line for line in shown)


@pytest.mark.parametrize("width", [10, 40, 80, 100, 200])
@pytest.mark.parametrize("height", [1, 5, 8, 24, 60])
def test_the_output_fits_into_any_terminal(width: int, height: int) -> None:
    shown = lines(view(down(3), activity="restart m2"), width, height)
    assert len(shown) <= height and max(map(len, shown)) <= width


def test_a_small_terminal_shows_the_members_first() -> None:
    shown = lines(view(), 40, 6)
    assert [line[:2] for line in shown[2:5]] == ["m1", "m2", "m3"]


def test_control_characters_in_keys_are_not_printed() -> None:
    evil = replace(view(), writes=(PrefixWrites(b"/\x1b[2J/", 1, 1),))
    assert not any("\x1b" in line for line in lines(evil))


def test_writes_are_grouped_by_the_first_two_parts_of_their_keys() -> None:
    counter, now = WriteCounter(0), 100.0
    for number in range(20):
        counter.add(b"/registry/pods/default/%d" % number, 100, now - 5)
    counter.add(b"/registry/leases/a", 10, now - 5)
    counter.add(b"/old/a/b", 10, now - 60)
    assert counter.busiest(now)[0] == PrefixWrites(b"/registry/pods/", 2.0, 200.0)


def test_the_growth_of_the_database_is_shown() -> None:
    grown = view(forecast=Forecast(MIB / 3600, 3 * 3600, 2.5))
    assert lines(grown)[-1].endswith("full in 2 days; grew 1.0 MiB an hour for 3 hours")
    assert lines(view())[-1].endswith("not enough data yet")


def test_the_json_of_a_database_that_does_not_grow_is_valid() -> None:
    def refuse(constant: str) -> None:
        raise AssertionError(f"{constant} is not JSON")

    shown = json.loads(dump(document_of(view())), parse_constant=refuse)
    assert shown["days_until_full"] is None


RESTART = RestartMember("m2", "it was requested")
PLAN = Plan("prod", Membership(), (PlannedStep(RESTART, Membership(), Membership()),))


def test_current_and_last_changes_are_shown(tmp_path: Path) -> None:
    state = StateFolder(tmp_path / "state")
    state.store.make()
    assert activity(state, NOW) == ""
    with recorded(state, "restart", lambda: NOW) as record:
        record.begin(PLAN)
        record.note(Started(1, RESTART))
        assert activity(state, LATER).startswith("restart, step 1 of 1: restart m2, for 10 s (")
        record.note(Done(1, RESTART, 3.0))
    assert activity(state, LATER).startswith("nothing now. Last: restart, 10 s ago (")


def test_an_interrupted_change_is_shown(tmp_path: Path) -> None:
    state = StateFolder(tmp_path / "state")
    state.store.make()
    with suppress(KeyboardInterrupt), recorded(state, "upgrade 3.6", lambda: NOW) as record:
        record.begin(PLAN)
        raise KeyboardInterrupt
    assert (
        activity(state, LATER)
        == "upgrade 3.6 was interrupted 10 s ago. To finish it, run it again."
    )


def test_watchers_and_their_streams_are_shown() -> None:
    found = view(sample(2, watchers=900, watch_streams=3, slow_watchers=2))
    assert "Watchers: 900 on 3 streams, 2 slow" in lines(found)
    assert document_of(found)["members"][1]["watchers"] == 900
