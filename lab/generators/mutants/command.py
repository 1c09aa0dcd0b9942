"""Draws random mutants of the code that guards the data, and runs the nearest tests against each.

cosmic-ray makes the mutants, in a temporary copy. Mutants of type annotations and of message texts
(f-strings, and sums with a literal string) are not drawn. A mutant is killed if a test fails or
hangs, but not if the time runs out. The exit code is 1 if less than 90 % are killed, and 2 if a
test fails without a mutant. `make faults-mutants` installs what this needs.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
import time
import tomllib
from contextlib import chdir
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

import pytest

from lab.generators.mutants.sources import Mutant
from lab.generators.mutants.suite import PYTEST_OPTIONS, Suite
from lab.support.paths import ROOT

TARGETS = (
    "planning/repair/table.py",
    "planning/repair/source.py",
    "model/reports/clearance.py",
    "model/repair_picture.py",
    "workflows/change/gate.py",
    "workflows/repair/**/*.py",
    "planning/checks/*.py",
    "planning/commands/member_corrections.py",
    "planning/commands/kept_backups.py",
    "backups/stream/chain_retention.py",
)
NEAREST_TESTS = (
    "tests/unit/planning",
    "tests/unit/workflows",
    "tests/unit/backups",
    "tests/unit/model",
    "tests/unit/console/changing/test_repair_questions.py",
    "tests/unit/observing/test_containers.py",
    "tests/unit/hosts/test_unusual_hosts.py",
    "tests/scenarios",
    "tests/simulation",
)
LEAST_PERCENT = 90
CACHE = ROOT / "build" / "mutants"
EQUIVALENTS = Path(__file__).with_name("equivalents.toml")


def read_targets() -> dict[str, str]:
    sources = {}
    for pattern in TARGETS:
        paths = sorted(Path("src/etcdpilot").glob(pattern))
        if not paths:
            print(f"No file matches {pattern}.")
        sources |= {str(path): path.read_text() for path in paths}
    return sources


def why_equivalent(mutant: Mutant) -> str | None:
    table = tomllib.loads(EQUIVALENTS.read_text())
    for code, reason in table.get(mutant.file.removeprefix("src/etcdpilot/"), {}).items():
        if code in mutant.mutated and code not in mutant.original:
            return reason
    return None


@dataclass(eq=False)
class MutationRun:
    """Takes the place of pytest's loop over the collected tests."""

    options: argparse.Namespace

    def pytest_sessionstart(self) -> None:
        from hypothesis import Phase, settings

        settings.register_profile(
            "no shrinking", settings(), phases=[Phase.explicit, Phase.generate]
        )
        settings.load_profile("no shrinking")

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        from lab.generators.mutants.drawing import draw_mutants

        if session.testsfailed:
            pytest.exit("The tests cannot be collected.", 2)
        sources = read_targets()
        suite = Suite(session.items, sources)
        print(
            f"Finding the statements that each of {len(session.items)} tests executes.", flush=True
        )
        suite.load_coverage(CACHE)
        selected = {file: text for file, text in sources.items() if self.options.only in file}
        mutants = list(islice(draw_mutants(selected, self.options.seed), self.options.runs))
        if not mutants:
            pytest.exit("There are no mutants. Check --only and --runs.", 2)
        started = time.monotonic()
        killed = sum(self.try_mutant(suite, mutant) for mutant in mutants)
        percent, seconds = 100 * killed / len(mutants), time.monotonic() - started
        print(
            f"{killed} of {len(mutants)} mutants were killed in {seconds:.0f} s: {percent:.1f} %."
        )
        if percent < LEAST_PERCENT:
            pytest.exit(f"At least {LEAST_PERCENT} % must be killed.", 1)
        return True

    def try_mutant(self, suite: Suite, mutant: Mutant) -> bool:
        verdict = suite.judge(mutant, self.options.seconds)
        if not verdict.is_kill:
            reason = why_equivalent(mutant)
            note = f" It is equivalent: {reason}" if reason else ""
            print(f"SURVIVED: {verdict.outcome.value}.{note}\n{mutant.diff()}", flush=True)
        return verdict.is_kill


def command() -> int:
    parser = argparse.ArgumentParser(prog="lab/bin/mutants", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="selects the mutants (default: 1)")
    parser.add_argument("--runs", type=int, default=200, help="how many (default: 200)")
    parser.add_argument("--seconds", type=float, default=60, help="for each (default: 60)")
    parser.add_argument("--only", default="", metavar="TEXT", help="files with this in their path")
    parser.add_argument(
        "--tests", nargs="+", default=NEAREST_TESTS, metavar="PATH", help="instead of the nearest"
    )
    run = MutationRun(parser.parse_args())
    with tempfile.TemporaryDirectory(prefix="mutants-") as folder, chdir(folder):
        copy = Path.cwd()
        for name in ("src", "tests", "lab", "docs", "examples", "charts"):
            shutil.copytree(ROOT / name, copy / name)
        shutil.copy(ROOT / "pyproject.toml", copy)
        (copy / "tmp").mkdir()
        tempfile.tempdir = str(copy / "tmp")  # a test that is killed does not clean up
        sys.path.insert(0, str(copy / "src"))
        sys.dont_write_bytecode = False
        os.environ.update(PYTHONPATH=sys.path[0], TMPDIR=tempfile.tempdir)
        os.environ.update(ETCDPILOT_QUICK="1", ETCDPILOT_LONG="0", ETCDPILOT_FULL="0")
        return pytest.main([*PYTEST_OPTIONS, "--basetemp=tmp/fork", *run.options.tests], [run])
