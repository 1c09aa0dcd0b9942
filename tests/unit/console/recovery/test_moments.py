"""How users write a time, and what `doctor` makes of the recorder's note."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path
from types import SimpleNamespace

import pytest

import etcdpilot
from etcdpilot.console.documents import dump
from etcdpilot.diagnosing.database import backup_rules
from etcdpilot.features.operator.requests import read_request
from etcdpilot.model.moments import moment_of
from etcdpilot.model.reports.known_backups import Backups
from etcdpilot.model.reports.recording_notes import Recording, StreamGap
from etcdpilot.model.units import time_text

NOW = datetime(2026, 1, 31, 23, 30, tzinfo=UTC)
HOUR = timedelta(hours=1)
BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
ZONES = ("UTC0", BERLIN, "CST6", "CST-8", "NPT-5:45")


@pytest.fixture
def an_hour_east(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with monkeypatch.context() as patch:
        patch.setenv("TZ", BERLIN)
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
        ("0:20", 10),
        ("yesterday 23:30", 60),
        ("2026-02-01", 30),
        ("2026-01-31T23Z", 30),
        ("20260131T2300", 90),
        ("2026-01-31 23:00 CET", 90),
        ("2026-01-31 23:00:00.000000000 +0000 UTC", 30),
        ("prod/20260131T230000Z-1234-0a1b2c3d", 30),
        ("prod-state-destroyed-20260131t230000z", 30),
        ("23:25 UTC", 5),
        (time_text(NOW), 0),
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


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("2026-10-25 02:30", r"twice.*\+0200 or \+0100"),
        ("2026-03-29 02:30", "does not exist"),
        ("2026-01-31 14:05 CST", "not the local zone"),
        ("2:05 pm", "PM"),
        ("2026-10-25_14-05", "not a time"),
        ("2026-10-25 14.05", "not a time"),
        ("2026-10-25 14:05.30", "not a time"),
    ],
)
@pytest.mark.usefixtures("an_hour_east")
def test_a_time_that_could_be_misread_is_refused(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        moment_of(text, NOW)


@pytest.mark.usefixtures("an_hour_east")
def test_a_printed_time_means_the_same_moment_in_every_zone() -> None:
    repeated = datetime(2026, 10, 25, 0, 30, 7, tzinfo=UTC)
    for at, printed_in, read_in in product((NOW, repeated, repeated + HOUR), ZONES, ZONES):
        os.environ["TZ"] = printed_in
        time.tzset()
        texts = (time_text(at), time_text(at, local=True), json.loads(dump({"at": at}))["at"])
        os.environ["TZ"] = read_in
        time.tzset()
        for text in texts:
            assert moment_of(text, NOW).time == at
            assert read_request(f"restore --at '{text}' --lost a").moment.time == at


def test_only_one_function_writes_a_time_of_day_that_does_not_end_with_z() -> None:
    clock = re.compile(r"%H[:.-]?%M(?!:?%S(?:\.%f)?(?:\}|\}\.\{[^}]*\})?[Zz])|\.(?:c|asc)time\(")
    package = Path(etcdpilot.__file__).parent
    writers = {x.name for x in package.rglob("*.py") if clock.search(x.read_text())}
    assert writers == {"units.py", "charts.py"}, "use time_text; only axes have bare times"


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
    evidence = SimpleNamespace(now=NOW, backups=backups)
    found = [each for rule in backup_rules.RECORDING_RULES for each in rule(evidence)]
    assert [f"{each.severity.value} {each.rule}" for each in found] == expected
