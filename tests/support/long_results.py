"""Keeps the outcome of each long test, so that a run can be continued and has one summary.

As a plugin of pytest, it records the outcomes, leaves out the tests that have passed, and begins no
test after the deadline.
"""

from __future__ import annotations

import json
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic

import pytest

from tests.support.durations import ProcessorTimes, file_name, processor_seconds

PASSED, FAILED, SKIPPED, EXPECTED_FAILURE = "passed", "failed", "skipped", "failed as expected"
NOT_RUN = "not run"


@dataclass
class Outcome:
    verdict: str = NOT_RUN
    seconds: float = 0
    processor_seconds: float = 0
    reason: str = ""


@dataclass
class Results:
    """The tests that each file had when it was last collected, and their last outcomes."""

    tests: dict[str, list[str]] = field(default_factory=dict)
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    extent: dict[str, str] = field(default_factory=dict)  # the variables that chose the variants

    @classmethod
    def read(cls, log: Path) -> Results:
        results = cls()
        # Another part may be in the middle of the last line.
        lines = log.read_text().split("\n")[:-1] if log.exists() else []
        for entry in map(json.loads, lines):
            if "extent" in entry:
                results.extent = entry["extent"]
            elif "file" in entry:
                results.tests[entry["file"]] = entry["tests"]
            else:
                results.outcomes[entry["test"]] = Outcome(**entry["outcome"])
        return results

    def outcome(self, test: str) -> Outcome:
        return self.outcomes.get(test, Outcome())

    def of_file(self, file: str) -> dict[str, Outcome]:
        return {test: self.outcome(test) for test in self.tests.get(file, [])}

    def has_passed(self, file: str) -> bool:
        return {outcome.verdict for outcome in self.of_file(file).values()} == {PASSED}

    def has_ended_well(self, file: str) -> bool:
        """Like `has_passed`, but some tests may be skipped, such as those of another release."""
        verdicts = {outcome.verdict for outcome in self.of_file(file).values()}
        return PASSED in verdicts and not verdicts & {FAILED, NOT_RUN}


def append(log: Path, **entry: object) -> None:
    with log.open("ab", buffering=0) as file:
        file.write(json.dumps(entry).encode() + b"\n")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--results", type=Path, help="The log of outcomes.")
    parser.addoption("--deadline", type=float, help="Begin no test after this monotonic time.")


def pytest_sessionstart(session: pytest.Session) -> None:
    session.config.pluginmanager.register(Recorder(session))
    if not session.config.getoption("numprocesses"):
        session.config.pluginmanager.register(ProcessorTimes())


class Recorder:
    def __init__(self, session: pytest.Session) -> None:
        self.session = session
        self.log: Path = session.config.getoption("--results")
        self.deadline: float = session.config.getoption("--deadline")
        self.is_worker = hasattr(session.config, "workerinput")
        self.running: dict[str, Outcome] = defaultdict(lambda: Outcome(PASSED))

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Count a file that cannot be imported, or is skipped as a whole, as one test."""
        if not report.passed:
            outcome = Outcome(report.outcome, reason=reason_of(report))
            append(self.log, file=report.nodeid, tests=[report.nodeid])
            append(self.log, test=report.nodeid, outcome=vars(outcome))

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        tests = defaultdict(list)
        for item in items:
            tests[file_name(item.nodeid)].append(item.nodeid)
        for file in tests:
            append(self.log, file=file, tests=tests[file])
        earlier = Results.read(self.log)
        items[:] = [item for item in items if earlier.outcome(item.nodeid).verdict != PASSED]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        # A fixture that outlives its test may simulate the time of day.
        if report.when == "teardown" and monotonic() > self.deadline:
            self.session.shouldstop = "the time is up"
        if self.is_worker:
            return
        outcome = self.running[report.nodeid]
        outcome.seconds += report.duration
        outcome.processor_seconds += processor_seconds(report)
        if not report.passed and outcome.verdict != FAILED:
            outcome.verdict = EXPECTED_FAILURE if hasattr(report, "wasxfail") else report.outcome
            outcome.reason = reason_of(report)
        # A test whose process has crashed has no teardown.
        if report.failed or report.when == "teardown":
            append(self.log, test=report.nodeid, outcome=vars(outcome))


def reason_of(report: pytest.TestReport | pytest.CollectReport) -> str:
    if isinstance(report.longrepr, tuple):
        return report.longrepr[2].removeprefix("Skipped: ")
    return str(report.longrepr)
