"""A plugin of pytest that records the time of each test file, and starts the slowest files first.

Runs with `--record-times` update `build/durations.tsv`, and `make durations` takes its rows into
the record in tests/. Only the record decides, so that every machine does the same. The columns are
seconds: elapsed, on a processor, and the rest, which a file has waited for something, or for a free
processor.
"""

from __future__ import annotations

import fcntl
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from lab.support.extent import LONG
from lab.support.paths import ROOT, TESTS
from tests.support.processor_time import ProcessorClock

RECORD = TESTS / "durations.tsv"
KNOWN = TESTS / "durations-long.tsv" if LONG else RECORD
MEASURED = ROOT / "build" / "durations.tsv"
PRINTED_FILES = 10


def parse_times(text: str) -> dict[str, float]:
    rows = (line.split("\t") for line in text.splitlines())
    return {file: float(seconds) for seconds, *_, file in rows}


def parse_processor_times(text: str) -> dict[str, float]:
    """Where the kernel has hidden a processor time, the elapsed time stands in for it."""
    rows = (line.split("\t") for line in text.splitlines())
    return {file: float(elapsed if used == "nan" else used) for elapsed, used, _, file in rows}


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
    """Adds up the setup, the call and the teardown of the tests of each file.

    `is_saved` leaves out the files of which this run has only a sample."""

    def __init__(self, is_saved: Callable[[str], bool]) -> None:
        self.is_saved = is_saved
        self.elapsed: Counter[str] = Counter()
        self.processor: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.elapsed[file_name(report.nodeid)] += report.duration
        self.processor[file_name(report.nodeid)] += processor_seconds(report)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        slowest_first = self.elapsed.most_common()
        rows = {file: row(file, elapsed, self.processor[file]) for file, elapsed in slowest_first}
        terminalreporter.section(f"slowest files; {MEASURED.relative_to(ROOT)} has all")
        printed = list(rows.values())[:PRINTED_FILES]
        terminalreporter.write("seconds\tCPU\twaiting\n" + "".join(printed))
        save(line for file, line in rows.items() if self.is_saved(file))


def save(rows: Iterable[str]) -> None:
    """Keep the times of other files, which another run may be saving at this moment."""
    MEASURED.parent.mkdir(exist_ok=True)
    with MEASURED.open("a+") as table:
        fcntl.flock(table, fcntl.LOCK_EX)
        table.seek(0)
        text = updated_table(table.read(), rows)
        table.truncate(0)
        table.write(text)


def renew_record() -> None:
    measured = MEASURED.read_text().splitlines(keepends=True)
    RECORD.write_text(updated_table(RECORD.read_text(), measured))
    print(f"renewed {len(measured)} rows of {RECORD.relative_to(ROOT)}")


if __name__ == "__main__":
    renew_record()
