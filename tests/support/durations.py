"""A plugin of pytest that records the time of each test file, and starts the slowest files first.

Runs with `--record-times` update `build/durations.tsv`. The order comes from the copy of that file
in tests/, so that it is the same on every machine. The columns are seconds: elapsed, on a
processor, and the rest, which a file has waited for something, or for a free processor.
"""

from __future__ import annotations

import fcntl
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import pytest

from lab.support.extent import LONG
from lab.support.paths import ROOT, TESTS
from tests.support.processor_time import ProcessorClock

KNOWN = TESTS / ("durations-long.tsv" if LONG else "durations.tsv")
MEASURED = ROOT / "build" / "durations.tsv"
PRINTED_FILES = 10


def parse_times(text: str) -> dict[str, float]:
    rows = (line.split("\t") for line in text.splitlines())
    return {file: float(seconds) for seconds, *_, file in rows}


def row(file: str, elapsed: float, processor: float) -> str:
    waiting = max(elapsed - processor, 0)
    return f"{elapsed:.1f}\t{processor:.1f}\t{waiting:.1f}\t{file}\n"


def updated_table(text: str, new_rows: Iterable[str]) -> str:
    """Replace the rows of the same files, and drop those of files that are gone."""
    rows = {line.split()[-1]: line for line in [*text.splitlines(keepends=True), *new_rows]}
    return "".join(rows[file] for file in sorted(rows) if Path(file).exists())


def file_name(test_id: str) -> str:
    return test_id.partition("::")[0]


def put_slowest_first(items: list[pytest.Item]) -> None:
    """Sort the files, so that no process begins a long one when the others are nearly done."""
    seconds = parse_times(KNOWN.read_text())
    items.sort(key=lambda item: item.path)  # workers may have collected in different orders
    items.sort(key=lambda item: -seconds.get(file_name(item.nodeid), 0))


class ProcessorTimes:
    """Adds `processor_seconds` to each report, in the process that runs the test."""

    def __init__(self) -> None:
        self.clock = ProcessorClock()
        self.last_reading = 0.0

    def pytest_runtest_logstart(self) -> None:
        self.last_reading = self.clock.seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        report = yield
        reading = self.clock.seconds()
        report.processor_seconds = reading - self.last_reading
        self.last_reading = reading
        return report


def processor_seconds(report: pytest.TestReport) -> float:
    return getattr(report, "processor_seconds", 0)  # a worker that has crashed reports none


class FileTimes:
    """Adds up the setup, the call and the teardown of the tests of each file."""

    def __init__(self) -> None:
        self.elapsed: Counter[str] = Counter()
        self.processor: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.elapsed[file_name(report.nodeid)] += report.duration
        self.processor[file_name(report.nodeid)] += processor_seconds(report)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        slowest_first = self.elapsed.most_common()
        rows = [row(file, elapsed, self.processor[file]) for file, elapsed in slowest_first]
        terminalreporter.section(f"slowest files; {MEASURED.relative_to(ROOT)} has all")
        terminalreporter.write("seconds\tCPU\twaiting\n" + "".join(rows[:PRINTED_FILES]))
        save(rows)


def save(rows: Iterable[str]) -> None:
    """Keep the times of other files, which another run may be saving at this moment."""
    MEASURED.parent.mkdir(exist_ok=True)
    with MEASURED.open("a+") as table:
        fcntl.flock(table, fcntl.LOCK_EX)
        table.seek(0)
        text = updated_table(table.read(), rows)
        table.truncate(0)
        table.write(text)
