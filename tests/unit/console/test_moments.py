"""How users write a time, and what `doctor` makes of the recorder's note."""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from etcdpilot.diagnosing import backup_stream
from etcdpilot.model.moments import moment_of
from etcdpilot.model.reports.backups import Backups
from etcdpilot.model.reports.stream import Recording, StreamGap, in_utc

NOW = datetime(2026, 1, 31, 23, 30, tzinfo=UTC)
HOUR = timedelta(hours=1)


@pytest.fixture
def an_hour_east(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "minutes_ago"),
    [
        ("10m", 10),
        ("1h30m ago", 90),
        ("2026-01-31T23:00:00Z", 30),
        ("2026-01-31 23:00", 90),
        ("2026-01-31T18:00-05:00", 30),
        ("00:20", 10),
        ("23:25 UTC", 5),
        (in_utc(NOW), 0),
    ],
)
@pytest.mark.usefixtures("an_hour_east")
def test_a_time_without_a_zone_is_a_local_one(text: str, minutes_ago: int) -> None:
    assert moment_of(text, NOW).time == NOW - timedelta(minutes=minutes_ago)


@pytest.mark.parametrize(
    ("first", "again", "later", "has_begun", "repeats"),
    [
        ("10m", "10m", HOUR / 60, False, True),
        ("10m", "10m", 2 * HOUR, False, False),
        ("10m", "10m", 2 * HOUR, True, True),
        ("10m", "11m", HOUR / 60, True, False),
        ("latest", "latest", HOUR / 60, False, False),
        ("latest", "latest", HOUR / 60, True, True),
    ],
)
def test_the_same_words_mean_the_moment_of_an_interrupted_command(
    first: str, again: str, later: timedelta, has_begun: bool, repeats: bool
) -> None:
    earlier = moment_of(first, NOW)
    assert moment_of(again, NOW + later).repeats(earlier, has_begun=has_begun) is repeats


@pytest.mark.parametrize(
    "text", ["", "yesterday", "20260131", "25:00", "5M", "0001-01-01T00:00+05:00"]
)
def test_anything_else_is_no_time(text: str) -> None:
    with pytest.raises(ValueError):
        moment_of(text, NOW)


def gap_until(until: datetime) -> StreamGap:
    return StreamGap(5, 9, until - HOUR, until, "a compaction")


@pytest.mark.parametrize(
    ("noted", "expected"),
    [
        (None, []),
        (Recording(until=NOW), []),
        (Recording(), ["warning BAK-005"]),
        (Recording(until=NOW - HOUR), ["error BAK-005"]),
        (Recording(until=NOW, uncopied_since=NOW - HOUR), ["warning BAK-005"]),
        (Recording(until=NOW, gaps=(gap_until(NOW - HOUR),)), ["warning BAK-006"]),
        (Recording(until=NOW, gaps=(gap_until(NOW - 25 * HOUR),)), []),
    ],
)
def test_doctor_reports_a_silent_recorder_and_new_gaps(
    noted: Recording | None, expected: list[str]
) -> None:
    backups = Backups(None, None, None, recording=noted)
    evidence = SimpleNamespace(now=NOW, desired=SimpleNamespace(backups=backups))
    found = [each for rule in backup_stream.RULES for each in rule(evidence)]
    assert [f"{each.severity.value} {each.rule}" for each in found] == expected
