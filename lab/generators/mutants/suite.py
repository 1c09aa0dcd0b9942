"""Runs collected tests against mutants. The working directory is a copy of the project.

Imports take longer than most tests. So a mutant of a function is planted in a fork of the process
that has collected them. Only a mutant outside of functions needs a new interpreter.
"""

from __future__ import annotations

import gc
import hashlib
import json
import subprocess
import sys
import time
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from importlib import import_module
from itertools import groupby
from pathlib import Path
from pkgutil import walk_packages
from types import FunctionType

import pytest
from _pytest.runner import runtestprotocol

from lab.generators.mutants.forks import Outcome, Verdict, await_verdict, forked
from lab.generators.mutants.sources import PROBE, Mutant, replace_code, with_probes

PYTEST_OPTIONS = ("-qq", "--tb=native", "--assert=plain", "-p", "no:cacheprovider")


def import_functions(files: Iterable[str]) -> dict[str, list[FunctionType]]:
    """Import all of etcdpilot, and return the functions of each of these files."""
    package = import_module("etcdpilot")
    assert Path(package.__file__).is_relative_to(Path.cwd()), "this is not the copy"
    for module in walk_packages(package.__path__, "etcdpilot."):
        if not module.name.endswith("__main__"):
            import_module(module.name)
    gc.unfreeze()
    functions = [each for each in gc.get_objects() if type(each) is FunctionType]
    gc.freeze()
    return {file: [x for x in functions if x.__code__.co_filename.endswith(file)] for file in files}


def run_test(item: pytest.Item) -> str:
    """Run a test with fixtures of its own, and return its failure, if any."""
    with warnings.catch_warnings(record=True):  # as in pytest, they stay out of stderr
        reports = runtestprotocol(item, log=False)
    return "".join(f"{item.nodeid}\n{each.longreprtext}" for each in reports if each.failed)


class Suite:
    def __init__(self, items: Sequence[pytest.Item], sources: Mapping[str, str]) -> None:
        self.items = {item.nodeid: item for item in items}
        self.sources = sources
        self.functions = import_functions(sources)
        self.seconds: dict[str, float] = {}
        self.executing: dict[str, set[str]] = {}  # tests, by FILE:LINE and by FILE
        self.confirmed: set[str] = set()

    def load_coverage(self, cache: Path) -> None:
        """Run each test file without a mutant, unless it has passed with the same src before."""
        code = b"".join(path.read_bytes() for path in sorted(Path("src").rglob("*.py")))
        common = hashlib.sha256(code + " ".join(self.sources).encode()).digest()
        cache.mkdir(parents=True, exist_ok=True)
        for path, items in groupby(self.items.values(), lambda item: item.path):
            tests = [item.nodeid for item in items]
            record = cache / f"{hashlib.sha256(common + path.read_bytes()).hexdigest()}.json"
            coverage = json.loads(record.read_text()) if record.exists() else {}
            if list(coverage) != tests:
                coverage = self.measure(tests)
                record.write_text(json.dumps(coverage))
            for test, (seconds, statements) in coverage.items():
                self.seconds[test] = seconds
                for place in {*statements, *(each.partition(":")[0] for each in statements)}:
                    self.executing.setdefault(place, set()).add(test)

    def measure(self, tests: Sequence[str]) -> dict[str, tuple[float, list[str]]]:
        """Return the duration of each test, and the statements that it executes."""

        def run() -> Iterator[tuple[str, float, list[str]]]:
            executed: set[str] = set()
            for file, source in self.sources.items():
                replace_code(self.functions[file], with_probes(file, source))
                for function in self.functions[file]:
                    function.__globals__[PROBE] = executed
            for test in tests:
                executed.clear()
                started = time.monotonic()
                yield run_test(self.items[test]), time.monotonic() - started, sorted(executed)

        coverage = {}
        with forked(run) as results:
            for test in tests:
                failure, seconds, statements = results.recv()
                if failure:
                    pytest.exit(f"This test fails without a mutant: {failure}", 2)
                coverage[test] = seconds, statements
        return coverage

    def judge(self, mutant: Mutant, seconds: float) -> Verdict:
        place = f"{mutant.file}:{mutant.statement}" if mutant.statement else mutant.file
        tests = sorted(self.executing.get(place, ()), key=self.seconds.get)
        run = self.run_in_fork if mutant.statement else self.run_in_interpreter
        verdict = run(mutant, tests, seconds)
        if verdict.is_kill and verdict.test not in self.confirmed:
            # The test may depend on other tests, or on code of tests that is newer than the cache.
            unmutated = Mutant(mutant.file, mutant.original, mutant.original, mutant.statement)
            if run(unmutated, verdict.test.splitlines(), 600).outcome is not Outcome.PASSED:
                pytest.exit(f"This does not pass without a mutant: {verdict.test}", 2)
            self.confirmed.add(verdict.test)
        return verdict

    def run_in_fork(self, mutant: Mutant, tests: Sequence[str], seconds: float) -> Verdict:
        def run() -> Iterator[str]:
            replace_code(self.functions[mutant.file], mutant.mutated)
            return (run_test(self.items[test]) for test in tests)

        with forked(run) as failures:
            return await_verdict(failures, {test: self.seconds[test] for test in tests}, seconds)

    def run_in_interpreter(self, mutant: Mutant, tests: Sequence[str], seconds: float) -> Verdict:
        """Start pytest for ever more tests, because it imports all their files first."""
        batches = [each for each in (tests[:1], tests[1:101], tests[101:]) if each]

        def run() -> Iterator[int]:
            for batch in batches:
                command = [sys.executable, "-B", "-m", "pytest", "-x", *PYTEST_OPTIONS, *batch]
                yield subprocess.run(
                    [*command, "--basetemp=tmp/new"], capture_output=True
                ).returncode

        Path(mutant.file).write_text(mutant.mutated)
        try:
            with forked(run) as failures:
                # The time for the imports is not known, so no delay counts as a hang.
                return await_verdict(failures, {"\n".join(x): seconds for x in batches}, seconds)
        finally:
            Path(mutant.file).write_text(mutant.original)
