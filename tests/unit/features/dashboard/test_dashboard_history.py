"""What the dashboard remembers, and how charts show it."""

from __future__ import annotations

import json
import math
import resource
import signal
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import replace
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from etcdpilot.features.dashboard import history as module
from etcdpilot.features.dashboard.charts import (
    dots_of,
    path_of,
    period_between,
    time_ticks,
    value_ticks,
)
from etcdpilot.features.dashboard.history import (
    DAY,
    MOST_BYTES,
    MOST_EVENTS,
    MeasuredValues,
    StoredHistory,
)
from etcdpilot.features.dashboard.history_recorder import HistoryWriter
from etcdpilot.features.dashboard.noticed_changes import (
    Happening,
    RecordedStatus,
    happened,
    status_to_record,
)
from etcdpilot.features.dashboard.pages.backup_page import grouped
from etcdpilot.model.reports.evidence import Histogram
from etcdpilot.model.state.membership import Quorum
from etcdpilot.workflows.live.rates import p99
from lab.support.samples.dashboard_history import fill_history
from tests.unit.features.dashboard.sample_dashboard import NAMES, status

NOW = 1_800_000_000
WELL, ONE_DOWN = status_to_record(status()), status_to_record(status(("etcd-2",)))


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "history" / "prod.sqlite"


def story(history: StoredHistory) -> list[str]:
    return [each.what for each in reversed(history.events(0, math.inf))]


def told(*statuses: RecordedStatus) -> list[str]:
    return [each.what for pair in pairwise(statuses) for each in happened(*pair, 0)]


# Events


def test_the_last_status_of_an_earlier_release_is_read(path: Path) -> None:
    members = [
        {"is": "MemberSight", "name": name, "state": "voting", "id": f"{n}", "version": "3.6.18"}
        for n, name in enumerate(NAMES, 1)
    ]
    fields = {"quorum": "holds", "leader": "etcd-0", "members": members, "alarms": []}
    earlier = json.dumps({"is": "ClusterSight", **fields, "problem": ""})
    StoredHistory(path).record(NOW, WELL)
    with closing(sqlite3.connect(path)) as db:
        assert db.execute("UPDATE sight SET content = ?", (earlier,)).rowcount == 1
        db.commit()
    restarted = StoredHistory(path)
    restarted.record(NOW + 1, ONE_DOWN)
    assert story(restarted) == ["The history begins", "etcd-2 is down"]


def test_an_incident_is_told_in_plain_sentences() -> None:
    lost = status(("etcd-0", "etcd-1"), None)
    survivor = replace(lost.members[2], state="no leader")
    lost = replace(lost, members=(*lost.members[:2], survivor), quorum=Quorum(3, 0, leaderless=1))
    assert told(
        WELL, status_to_record(status(("etcd-0",), "etcd-1")), status_to_record(lost), WELL
    ) == [
        "etcd-0 is down",
        "etcd-1 is the leader, after etcd-0",
        "etcd-1 is down",
        "etcd-2 runs without a leader",
        f"The quorum is lost: {lost.quorum.counted}",
        "etcd-0, etcd-1 and etcd-2 are back up",
        "etcd-0 is the leader",
        f"The quorum is back: {Quorum(3, 3).counted}",
    ]


def test_a_replacement_and_an_upgrade_of_a_member_that_was_down_are_events() -> None:
    def with_last(**fields: object) -> RecordedStatus:
        return replace(WELL, members=(*WELL.members[:2], replace(WELL.members[2], **fields)))

    gone = replace(WELL, members=WELL.members[:2])
    assert told(WELL, gone, with_last(state="learning"), WELL, with_last(version="3.7.0")) == [
        "etcd-2 left the cluster",
        "etcd-2 runs as a learner",
        "etcd-2 was promoted to a voter",
        "etcd-2 runs etcd 3.7.0, after 3.6.18",
    ]


def test_members_are_not_said_to_have_joined_because_the_first_look_has_failed() -> None:
    assert told(RecordedStatus(problem="No answer."), WELL) == ["The cluster can be checked again"]


def test_an_alarm_is_not_said_to_be_cleared_because_it_cannot_be_asked_for() -> None:
    before = status_to_record(replace(status(), alarms=("NOSPACE of etcd-0",)))
    assert status_to_record(status(NAMES[1:], None), before).alarms == before.alarms


# The file


def test_events_and_readings_survive_a_restart_and_the_pause_is_named(path: Path) -> None:
    first = StoredHistory(path)
    first.record(NOW, WELL, [MeasuredValues(NOW, "etcd-0", fsync=0.002)])
    first.record(NOW + 1, ONE_DOWN)
    second = StoredHistory(path)
    second.record(NOW + 601, WELL)
    assert story(second) == [
        "The history begins",
        "etcd-2 is down",
        "No dashboard has watched for 10 min",
        "etcd-2 is back up",
    ]
    assert second.readings(NOW, NOW + 5, 5, NOW + 601) == [
        MeasuredValues(NOW, "etcd-0", fsync=0.002)
    ]
    assert path.stat().st_mode & 0o077 == 0 == path.parent.stat().st_mode & 0o077


async def test_a_slow_look_does_not_date_a_recovery_before_its_cause(path: Path) -> None:
    writer, now = HistoryWriter(StoredHistory(path)), time.time()
    writer.saw(status(NAMES[1:], None), now - 9)
    writer.did("keys", "the repair")
    writer.saw(status(), now - 5)
    await writer.flush()
    events = story(writer.history)
    assert events[-1].startswith("The quorum is back")
    assert events.index("the repair") == 1 + next(i for i, x in enumerate(events) if "lost" in x)


def test_two_dashboards_record_each_event_and_reading_once(path: Path) -> None:
    one, other = StoredHistory(path), StoredHistory(path)
    for at, history, recorded in (
        (0, one, WELL),
        (1, other, WELL),
        (5, one, ONE_DOWN),
        (6, other, WELL),  # it has not looked again yet
        (7, other, ONE_DOWN),
        (10, other, WELL),
        (11, one, ONE_DOWN),
        (12, one, WELL),
    ):
        history.record(NOW + at, recorded, [MeasuredValues(NOW + at, "etcd-0", requests=10)])
    assert (
        story(one) == story(other) == ["The history begins", "etcd-2 is down", "etcd-2 is back up"]
    )
    assert [each.requests for each in one.readings(NOW, NOW + 20, 5, NOW)] == [10, 10, 10]


def test_dashboards_that_write_at_once_lose_nothing(path: Path) -> None:
    histories = [StoredHistory(path) for _ in range(3)]

    def write(history: StoredHistory) -> None:
        for number in range(15):
            history.add(Happening(NOW + number, "keys", "A key was written"))

    with ThreadPoolExecutor(3) as threads:
        list(threads.map(write, histories))
    for each in histories:
        each.add()  # what had to wait for the lock
    assert len(story(StoredHistory(path))) == 45


def test_old_readings_are_thinned_out_without_losing_a_spike_and_go_after_30_days(
    path: Path,
) -> None:
    history = StoredHistory(path)
    values = [
        MeasuredValues(NOW + 5 * x, "a", fsync=0.9 if x == 7 else 0.001, cpu=x % 2)
        for x in range(360)
    ]
    history.record(NOW, WELL, values)
    for days, number in ((1, 15), (29, 1), (31, 0)):
        now = NOW + days * DAY
        history.record(now, None, [MeasuredValues(now, "a")])
        found = history.readings(NOW, NOW + 1800, 5, now)
        assert len(found) == number
        assert not found or (found[0].fsync, found[0].cpu) == (0.9, 0.5)
    assert story(history) == []


def test_30_days_of_seven_members_stay_far_below_the_limit(path: Path) -> None:
    fill_history(path, [f"etcd-{x}.example.com" for x in range(7)], NOW, MOST_EVENTS + 50)
    history = StoredHistory(path)
    assert (
        path.stat().st_size < MOST_BYTES / 2 and len(history.events(0, NOW, 10**6)) == MOST_EVENTS
    )
    for seconds in (900, 6 * 3600, DAY, 7 * DAY, 30 * DAY):
        period = period_between(NOW - seconds, NOW - 1, NOW, 180)
        found = history.readings(period.begin, period.end - 1, period.width, NOW)
        assert 7 * (period.points - 2) <= len(found) <= 7 * period.points <= 7 * 182, seconds


def test_a_file_at_its_limit_loses_its_oldest_readings(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "MOST_BYTES", 100_000)
    history = StoredHistory(path)
    for at in range(NOW, NOW + 300, 5):
        history.record(at, WELL, [MeasuredValues(at, f"etcd-{x}", *[0.5] * 10) for x in range(30)])
    times = {each.at for each in StoredHistory(path).readings(NOW, NOW + 300, 5, NOW)}
    assert path.stat().st_size <= 100_000 and history.trouble == ""
    assert NOW + 295 in times and NOW not in times and story(history) == ["The history begins"]


@pytest.mark.parametrize("damage", ["no database", "cut off", "pages overwritten", "other tables"])
@pytest.mark.parametrize("first", ["read", "write"])
def test_a_damaged_file_is_renamed_and_the_history_begins_anew(
    path: Path, damage: str, first: str
) -> None:
    StoredHistory(path).record(
        NOW, WELL, [MeasuredValues(NOW + 5 * x, "a", size=1) for x in range(900)]
    )
    whole = path.read_bytes()
    if damage == "other tables":
        with closing(sqlite3.connect(path)) as db:
            db.execute("DROP TABLE events")
    else:
        overwritten = whole[:4096] + b"\xa5" * (len(whole) - 4096)
        path.write_bytes(
            {"no database": b"x" * 999, "cut off": whole[:6000]}.get(damage, overwritten)
        )
    damaged, history = path.read_bytes(), StoredHistory(path)
    assert first == "write" or story(history) == []
    history.record(NOW + 10, ONE_DOWN, [MeasuredValues(NOW + 10, "a")])
    (aside,) = path.parent.glob("*.damaged-*")
    assert aside.read_bytes() == damaged and history.trouble == ""
    events = story(StoredHistory(path))
    assert "etcd-2 is down" in events and any(str(aside) in each for each in events)


def test_a_file_of_the_first_format_keeps_its_readings_and_takes_failed_requests(path: Path):
    StoredHistory(path).record(NOW, WELL, [MeasuredValues(NOW, "a", size=7)])
    with closing(sqlite3.connect(path)) as db:
        db.executescript("ALTER TABLE readings DROP COLUMN failed; PRAGMA user_version = 1")
    StoredHistory(path).record(NOW + 10, WELL, [MeasuredValues(NOW + 10, "a", failed=2)])
    readings = StoredHistory(path).readings(NOW - 10, NOW + 20, 5, NOW + 20)
    assert [(each.size, each.failed) for each in readings] == [(7, None), (None, 2)]


def test_a_file_of_a_later_format_is_left_alone(path: Path) -> None:
    StoredHistory(path).record(NOW, WELL)
    with closing(sqlite3.connect(path)) as db:
        db.execute("PRAGMA user_version = 3")
    before, history = path.read_bytes(), StoredHistory(path)
    history.record(NOW + 1, ONE_DOWN)
    assert "format 3" in history.trouble and "etcd-2 is down" in story(history)
    assert path.read_bytes() == before and len(list(path.parent.iterdir())) == 1


def test_while_the_disk_is_full_the_history_is_kept_in_memory_and_written_later(path: Path) -> None:
    history = StoredHistory(path)
    history.record(NOW, WELL, [MeasuredValues(NOW, "a")])
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    handler = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        history.record(NOW + 5, ONE_DOWN, [MeasuredValues(NOW + 5, "a")])
        meanwhile = story(history), history.trouble, history.readings(NOW, NOW + 9, 5, NOW)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        signal.signal(signal.SIGXFSZ, handler)
    assert meanwhile[0] == ["The history begins", "etcd-2 is down"]
    assert f"{path} cannot be written" in meanwhile[1] and len(meanwhile[2]) == 2
    history.record(NOW + 10, WELL)
    assert story(history) == story(StoredHistory(path)) == [*meanwhile[0], "etcd-2 is back up"]
    assert history.trouble == "" and len(history.readings(NOW, NOW + 9, 5, NOW)) == 2


def test_a_directory_that_cannot_be_made_does_not_stop_the_dashboard(path: Path) -> None:
    path.parent.write_text("a file")
    history = StoredHistory(path)
    history.record(NOW, ONE_DOWN)
    assert history.trouble and "etcd-2 is down" in story(history)


def test_the_forecast_has_the_same_sizes_after_a_restart(path: Path) -> None:
    now = time.time()
    StoredHistory(path).record(
        now, WELL, [MeasuredValues(now - x, "a", size=9e6 - x) for x in range(0, 3600, 5)]
    )
    writer = HistoryWriter(StoredHistory(path))
    writer.read_sizes(now)
    assert len(writer.sizes) >= 30 and writer.sizes[-1][1] == 9e6


def test_the_revision_of_a_time_is_never_one_that_was_seen_later(path: Path) -> None:
    history = StoredHistory(path)
    history.record(NOW, WELL, [MeasuredValues(NOW + x, "a", revision=x) for x in range(4, 60, 5)])
    assert history.revision_before(NOW + 23) == (NOW + 20, 19)
    assert history.revision_before(NOW + 3) is None is history.revision_before(NOW + DAY)


# Charts


@given(st.floats(0, 1e12), st.sampled_from(["seconds", "bytes", "rate", "cores"]))
def test_the_ticks_of_values_are_few_and_round(highest: float, unit: str) -> None:
    ticks = value_ticks(highest, unit)
    assert 2 <= len(ticks) <= 5 and ticks[-1][0] >= highest * (1 - 1e-6)
    digits = {text.split()[0].replace(",", "").replace(".", "").strip("0") for _, text in ticks}
    assert digits <= {"", "1", "15", "2", "3", "4", "5", "6", "8"}


@pytest.mark.parametrize("zone", ["UTC", "IST-5:30"])
def test_the_ticks_of_times_are_round_on_the_local_clock(zone: str) -> None:
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", zone)
            time.tzset()
            ticks = list(time_ticks(period_between(NOW - 5 * 3600 - 77, NOW - 77, NOW, 120)))
    finally:
        time.tzset()
    assert len(ticks) >= 5 and all(text.endswith(":00") for _, text in ticks)


def test_a_curve_is_broken_where_a_member_did_not_answer() -> None:
    period = period_between(NOW - 600, NOW, NOW, 10)
    assert path_of([1, 1, None, None, 1, 1], 2, period).count("M") == 2
    assert dots_of(path_of([1, 1, None, None, 1], 2, period)) == "M900 500h.1"


def test_a_p99_is_interpolated_within_its_bucket() -> None:
    assert p99(Histogram(((0.001, 98), (0.002, 100), (math.inf, 100)))) == pytest.approx(0.0015)
    assert p99(Histogram(((8.0, 0), (math.inf, 5)))) == 8.0
    assert p99(Histogram(((0.001, 0), (math.inf, 0)))) is None


# Changes since a backup


@given(st.sets(st.lists(st.sampled_from([b"/", b"a", b"b"]), min_size=1, max_size=7).map(b"".join)))
@example({b"/", b"a/", b"/a"})
def test_each_changed_key_is_in_one_group_whose_prefix_it_has(keys: set[bytes]) -> None:
    groups = grouped([(key, "deleted") for key in keys])
    assert sorted(key for own in groups.values() for key, _ in own) == sorted(keys)
    assert all(key.startswith(prefix) for prefix, own in groups.items() for key, _ in own)
