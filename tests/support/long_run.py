"""Runs all tests in their long form, and prints one summary. This is `make test-long`."""

from __future__ import annotations

import argparse
import math
import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

import pytest

from lab.support.paths import TESTS
from tests.support.durations import parse_times, row, updated_table
from tests.support.long_results import FAILED, NOT_RUN, SKIPPED, Outcome, Results, append

LOG = Path("build/long-tests.jsonl")
KNOWN_TIMES = TESTS / "durations-long.tsv"
MEASURED_TIMES = Path("build/durations-long.tsv")
UNFINISHED = 3  # the exit code if nothing has failed, but tests are left


@dataclass(frozen=True)
class Part:
    """Tests that one call of pytest can run. The Makefile says why they are separate."""

    name: str
    folders: tuple[str, ...]
    processes: int
    guessed_seconds: float  # of a test function, in a file whose time was not measured
    niceness: int = 0


ON_KUBERNETES = (
    Part("pods", ("tests/kubernetes/pods/",), 1, 120),
    Part("kubeadm", ("tests/kubernetes/",), 1, 120),
)
# These never wait, so they fill the gaps in which the others do.
WITHOUT_ETCD = (
    Part("unit", ("tests/unit/", "tests/scenarios/"), 2, 0.5, niceness=7),
    Part("simulation", ("tests/simulation/",), 2, 10, niceness=7),
)
WITH_ETCD = (
    Part("hosts", ("tests/hosts/",), 3, 80),
    Part("local", ("tests/",), 3, 30),
)
GROUPS = (ON_KUBERNETES, WITHOUT_ETCD, WITH_ETCD)
# A file belongs to the first part that has its folder.
PARTS = tuple(chain(*GROUPS))


def main(arguments: Sequence[str]) -> int:
    options = parse_options(arguments)
    LOG.parent.mkdir(exist_ok=True)
    if not options.continues:
        LOG.unlink(missing_ok=True)
    extent = {"ETCDPILOT_SEED": str(options.seed), "ETCDPILOT_FULL": str(int(options.full))}
    earlier = Results.read(LOG)
    if earlier.extent not in ({}, extent):
        sys.exit(f"{LOG} is of a run with {earlier.extent}. Use those, or leave out CONTINUE.")
    append(LOG, extent=extent)
    began = time.monotonic()
    files = [file for file in options.files if not earlier.has_passed(file)]
    broken_parts = LongRun(files, began + 60 * options.minutes, extent).run()
    results = Results.read(LOG)
    if not options.full:
        save_times(results)
    print(f"\nThe long tests, after {(time.monotonic() - began) / 60:.0f} minutes of this run:")
    return summarize(results, options.files, broken_parts)


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    names = ", ".join(part.name for part in PARTS)
    parser.add_argument("only", nargs="*", default=["tests"], help=f"files, folders, or {names}")
    parser.add_argument("--share", type=parse_share, default=(1, 1), help="such as 2/20")
    parser.add_argument("--minutes", type=float, default=math.inf, help="begin no test later")
    parser.add_argument(
        "--continue", dest="continues", action="store_true", help="leave out what has passed"
    )
    parser.add_argument(
        "--seed", type=int, default=1, help="chooses releases, layouts and kill points"
    )
    parser.add_argument("--full", action="store_true", help="run all of them")
    options = parser.parse_args(arguments)
    files = set()
    for selection in options.only:
        if not (selected := files_of(selection)):
            parser.error(f"{selection} has no tests. Name a file, a folder, or one of {names}")
        files.update(selected)
    options.files = []
    for parts in GROUPS:  # each share has some of each, to run side by side
        of_parts = sorted(file for file in files if part_of(file) in parts)
        options.files += share_of(expected_seconds(of_parts), *options.share)
    return options


def parse_share(text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"{text} is no share. The second of twenty is 2/20")
    return int(match[1]), int(match[2])


def files_of(selection: str) -> list[str]:
    files = []
    for path in Path("tests").rglob("test_*.py"):
        if path.parts[1] in ("packaging", "checks"):  # of `make release` and `make check`
            continue
        if path.is_relative_to(selection) or part_of(path.as_posix()).name == selection:
            files.append(path.as_posix())
    return files


def part_of(file: str) -> Part:
    return next(part for part in PARTS if file.startswith(part.folders))


def expected_seconds(files: Sequence[str]) -> dict[str, float]:
    """Estimate what each file adds to the duration of a run."""
    known = parse_times(KNOWN_TIMES.read_text())
    seconds = {}
    for file in files:
        part = part_of(file)
        guess = part.guessed_seconds * Path(file).read_text().count("def test_")
        seconds[file] = max(known.get(file, guess), 1) / part.processes
    return seconds


def share_of(seconds: Mapping[str, float], number: int, shares: int) -> list[str]:
    """Cut the files into shares of about the same duration, and return one.

    Neighbours stay together, so that a share starts few parts."""
    share_seconds = sum(seconds.values()) / shares
    files, elapsed = [], 0.0
    for file, duration in seconds.items():
        if (elapsed + duration / 2) // share_seconds == number - 1:
            files.append(file)
        elapsed += duration
    return files


@dataclass
class LongRun:
    files: Sequence[str]
    deadline: float
    extent: dict[str, str]

    def run(self) -> list[str]:
        """Run the groups side by side. Name the parts that fail."""
        # pytest gets Ctrl-C too, and needs time to remove its hosts and clusters.
        former_handler = signal.signal(signal.SIGINT, self.begin_no_more)
        try:
            with ThreadPoolExecutor() as pool:
                return list(chain(*pool.map(self.run_in_order, GROUPS)))
        finally:
            signal.signal(signal.SIGINT, former_handler)

    def begin_no_more(self, *_signal: object) -> None:
        self.deadline = 0

    def run_in_order(self, parts: Sequence[Part]) -> list[str]:
        broken_parts = []
        for part in parts:
            files = [file for file in self.files if part_of(file) is part]
            if files and time.monotonic() < self.deadline and not self.run_part(part, files):
                broken_parts.append(part.name)
        return broken_parts

    def run_part(self, part: Part, files: Sequence[str]) -> bool:
        """Run the files, and tell whether pytest ended without a failure."""
        print(f"== {part.name}", flush=True)
        command = ["nice", "-n", str(part.niceness), sys.executable, "-m", "pytest", "-q"]
        command += [f"--timeout={2400 if part.niceness else 1800}"]
        command += ["-p", "tests.support.long_results", f"--results={LOG.absolute()}"]
        command += [f"--deadline={self.deadline}", "--continue-on-collection-errors"]
        processes = min(part.processes, len(files))
        if processes > 1:
            command += ["-n", str(processes), "--dist=loadfile", "--no-loadscope-reorder"]
        environment = os.environ | self.extent | {"ETCDPILOT_LONG": "1", "ETCDPILOT_QUICK": "0"}
        code = subprocess.call([*command, *files], env=environment)
        if code == pytest.ExitCode.INTERRUPTED:
            return time.monotonic() > self.deadline
        return code in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)


def save_times(results: Results) -> None:
    rows = []
    for file in filter(results.has_ended_well, results.tests):
        outcomes = results.of_file(file).values()
        elapsed = sum(outcome.seconds for outcome in outcomes)
        rows.append(row(file, elapsed, sum(outcome.processor_seconds for outcome in outcomes)))
    MEASURED_TIMES.write_text(updated_table(KNOWN_TIMES.read_text(), rows))


def summarize(results: Results, files: Sequence[str], broken_parts: Sequence[str]) -> int:
    """Print the failures, the reasons of skips and the counts. Return the exit code."""
    outcomes: dict[str, Outcome] = {}
    for file in sorted(files):
        outcomes |= results.of_file(file)
    skips: Counter[str] = Counter()
    for test, outcome in outcomes.items():
        if outcome.verdict == FAILED:
            print(f"FAILED {test}")
        if outcome.verdict == SKIPPED:
            skips[outcome.reason] += 1
    for reason, number in skips.most_common():
        print(f"{number:>5} skipped: {reason}")
    counts = Counter(outcome.verdict for outcome in outcomes.values())
    print(", ".join(f"{counts[verdict]} {verdict}" for verdict in sorted(counts)) or "No test ran.")
    unread_files = [file for file in files if file not in results.tests]
    if unread_files:
        print(f"Files not begun: {len(unread_files)}")
    if broken_parts:
        print(f"Failed parts: {', '.join(broken_parts)}")
    has_failed = counts[FAILED] or broken_parts
    if not (has_failed or counts[NOT_RUN] or unread_files):
        return 0
    print("To run only what has not passed, repeat the command with CONTINUE=yes.")
    return 1 if has_failed else UNFINISHED


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
