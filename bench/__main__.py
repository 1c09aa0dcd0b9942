"""Runs the benchmarks, and writes their figures into docs/guide/speeds.md and the README.

    python -m bench [NAME ...] [--again] [--options='--rounds 1']

Each result is kept in build/bench. A benchmark is skipped if it has one for the same code and
options, so the same command continues after an interruption. Those that are not named keep their
last results. Nothing is published from a benchmark that failed, or that began on a busy machine.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import shlex
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from bench.harness import MISSED, ROWS_VARIABLE, SOURCE, Row, run, scratch
from bench.results import Result, load, this_machine
from bench.table import headlines, speeds_table, write_into

ROOT = SOURCE.parent
BUSY_CORES = 0.3
SECONDS_TO_SETTLE = 10


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="default: all")
    parser.add_argument("--again", action="store_true", help="also those that have a result")
    parser.add_argument("--options", type=str.strip, default="", help="for each benchmark")
    given, known = parser.parse_args(arguments), benchmarks()
    if unknown := [name for name in given.names if name not in known]:
        parser.error(f"no benchmark {unknown[0]}. There are: {' '.join(known)}")
    names = given.names or known
    for name in names:
        if given.again or not is_current(load(result_file(name)), given.options):
            measure(name, given.options).save(result_file(name))
        else:
            print(f"== {name}: already measured", flush=True)
        publish()
    problems = [f"{name}: {each}" for name in names for each in problems_of(name)]
    print("\n".join(problems) or "All budgets are kept.")
    return 1 if problems else 0


def benchmarks() -> list[str]:
    modules = sorted(ROOT.glob("bench/[a-z]*.py"))
    return [path.stem for path in modules if "command_line(__doc__" in path.read_text()]


def result_file(name: str) -> Path:
    (ROOT / "build/bench").mkdir(parents=True, exist_ok=True)
    return ROOT / f"build/bench/{name}.json"


def is_current(result: Result | None, options: str) -> bool:
    if result is None or result.flaw:
        return False
    return (result.code, result.options) == (code_digest(), options)


def git(*words: str) -> str:
    return run(["git", *words], cwd=ROOT).stdout.decode().strip()


def code_digest() -> str:
    names = git("ls-files", "--cached", "--others", "--exclude-standard", "src", "bench")
    paths = [ROOT / name for name in sorted(names.splitlines())]
    return hashlib.sha256(b"".join(x.read_bytes() for x in paths if x.is_file())).hexdigest()


def measure(name: str, options: str) -> Result:
    commit, code = git("rev-parse", "--short=8", "HEAD"), code_digest()
    if git("status", "--porcelain", "src"):
        commit += " with changes"
    was_idle = any(busy_cores() < BUSY_CORES for _ in range(SECONDS_TO_SETTLE))
    print(
        f"== {name}{'' if was_idle else ': the machine is busy, so this will not count'}",
        flush=True,
    )
    with scratch() as folder:
        lines = folder / "rows"
        lines.touch()
        command = [sys.executable, "-m", f"bench.{name}", *shlex.split(options)]
        exit_code = subprocess.call(command, cwd=ROOT, env=os.environ | {ROWS_VARIABLE: str(lines)})
        rows = [Row.from_json(json.loads(each)) for each in lines.read_text().splitlines()]
    is_complete = exit_code in (0, MISSED) and bool(rows)
    return Result(this_machine(), commit, code, options, is_complete, was_idle, rows)


def busy_cores() -> float:
    """Measure how many cores work during the next second. Only Linux tells; elsewhere it is 0."""
    counters = Path("/proc/stat")
    if not counters.exists():
        return 0

    def ticks() -> int:
        return sum(map(int, counters.read_text().split()[1:4]))  # user, nice, system

    before = ticks()
    time.sleep(1)
    return (ticks() - before) / os.sysconf("SC_CLK_TCK")


def publish() -> None:
    results = {name: load(result_file(name)) for name in benchmarks()}
    if any(each and not each.flaw for each in results.values()):
        write_into(ROOT / "docs/guide/speeds.md", speeds_table(results))
        write_into(ROOT / "README.md", headlines(results))


def problems_of(name: str) -> list[str]:
    result = load(result_file(name))
    if result.flaw:
        return [f"not measured: {result.flaw}"]
    return [f"over its budget: {row.work}" for row in result.rows if row.is_missed]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
