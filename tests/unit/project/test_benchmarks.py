"""Benchmarks start the real program, and fail if a result is over its budget."""

from __future__ import annotations

import re
import sys

import pytest

from bench.budgets import Budget
from bench.harness import MISSED, Report, cost, in_turns, run
from lab.support.paths import ROOT

MODULES = sorted((ROOT / "bench").glob("*.py"))

# `Folder.run` and `Site.run` both end in `forking.run`. A forked command has etcdpilot's modules
# before its first line runs.
AFTER_ALL_IMPORTS = """
import importlib, os, sys
from pathlib import Path
from lab.support import forking

for name in sys.argv[2:]:
    importlib.import_module(name)
done = forking.run([sys.executable, "-m", "probe"], cwd=Path(sys.argv[1]), env=os.environ)
print(done.stdout, end="")
"""


def is_forked_after_importing(folder, *modules):
    (folder / "probe.py").write_text("import sys; print('etcdpilot' in sys.modules)")
    said = run([sys.executable, "-c", AFTER_ALL_IMPORTS, folder, *modules], cwd=ROOT).stdout
    return {b"True\n": True, b"False\n": False}[said]


def test_the_helpers_of_tests_start_a_new_process_for_benchmarks(tmp_path):
    assert not is_forked_after_importing(tmp_path, *(f"bench.{path.stem}" for path in MODULES))


def test_the_same_helpers_fork_for_tests(tmp_path):
    assert is_forked_after_importing(tmp_path, "tests.conftest")


def test_no_benchmark_can_turn_forking_on_while_it_runs():
    files = [path for folder in ("lab", "tests") for path in (ROOT / folder).rglob("*.py")]
    callers = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for path in files
        if re.search(r"^ *forking\.allow\(\)", path.read_text(), re.MULTILINE)
    }
    commands = {
        "lab.generators.faults.command",
        "lab.generators.broken.jobs",
        "lab.generators.sequences.command",
    }
    assert callers == {"tests.conftest", "lab.generators.stores.command", *commands}
    for path in MODULES:
        assert not re.search(r"forking|lab\.generators", path.read_text()), path


def test_ways_take_turns_and_the_warm_up_does_not_count():
    calls = []

    def way(name):
        return lambda: calls.append(name) or len(calls)

    assert in_turns(2, {"a": way("a"), "b": way("b")}, warm_up=True) == {"a": [3, 6], "b": [4, 5]}


@pytest.mark.parametrize(("budget", "code"), [(1.5, 0), (1.4, MISSED), (None, 0)])
def test_a_ratio_is_our_median_over_that_of_the_alternative(budget, code, capsys):
    report = Report()
    report.ratio("work", [3, 90, 1], [2, 2, 0.1], "a script", budget and Budget(budget, "a reason"))
    assert report.exit_code == code
    assert "= 1.5 × a script" in capsys.readouterr().out


def test_one_missed_limit_fails_the_benchmark():
    report = Report()
    report.limit("pause", 101, Budget(100, "a reason"), "ms")
    report.limit("memory", 10, Budget(100, "a reason"), "MiB")
    assert (report.exit_code, report.missed) == (MISSED, ["pause"])


def test_a_command_that_fails_is_not_measured():
    with pytest.raises(ChildProcessError, match="ended with 3"):
        cost([sys.executable, "-c", "raise SystemExit(3)"])


def test_memory_is_that_of_the_command_and_not_of_the_benchmark():
    ballast = b"x" * (100 << 20)
    small = cost([sys.executable, "-c", "pass"])
    large = cost([sys.executable, "-c", f"b'x' * {len(ballast)}"])
    assert small.mebibytes < 100 < large.mebibytes
