"""A plugin of pytest that records the time of each test file, and starts the slowest files first.

Runs with `--record-times` update `build/durations.tsv`. The order comes from the copy of that file
in this folder, so that it is the same on every machine.
"""

from __future__ import annotations

import fcntl
from collections import Counter

import pytest

from lab.support.paths import ROOT, TESTS

KNOWN = TESTS / "durations.tsv"
MEASURED = ROOT / "build" / "durations.tsv"
PRINTED_FILES = 10


def parse_times(text: str) -> dict[str, float]:
    rows = (line.split("\t") for line in text.splitlines())
    return {file: float(seconds) for seconds, file in rows}


def file_name(test_id: str) -> str:
    return test_id.partition("::")[0]


def put_slowest_first(items: list[pytest.Item]) -> None:
    """Sort the files, so that no process begins a long one when the others are nearly done."""
    seconds = parse_times(KNOWN.read_text())
    items.sort(key=lambda item: item.path)  # workers may have collected in different orders
    items.sort(key=lambda item: -seconds.get(file_name(item.nodeid), 0))


class FileTimes:
    """Adds up the setup, the call and the teardown of the tests of each file."""

    def __init__(self) -> None:
        self.seconds: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.seconds[file_name(report.nodeid)] += report.duration

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        terminalreporter.section(f"slowest files; {MEASURED.relative_to(ROOT)} has all")
        for file, seconds in self.seconds.most_common(PRINTED_FILES):
            terminalreporter.line(f"{seconds:5.0f} s  {file}")
        self.save()

    def save(self) -> None:
        """Keep the times of other files, which another run may be saving at this moment."""
        MEASURED.parent.mkdir(exist_ok=True)
        with MEASURED.open("a+") as table:
            fcntl.flock(table, fcntl.LOCK_EX)
            table.seek(0)
            times = parse_times(table.read()) | dict(self.seconds)
            table.truncate(0)
            for file in sorted(times):
                if (ROOT / file).exists():
                    table.write(f"{times[file]:.1f}\t{file}\n")
