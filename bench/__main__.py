"""Measures the headline rows, and writes them into docs/reference/speeds.md and the README.

    python -m bench [NAME ...] [--all] [--again] [--options='--rounds 1'] [--list] [--pages]

NAME is a job, such as emergencies.hosts-nospace, or a benchmark. A benchmark stands for its
headline jobs. It runs whole if it has none, or with --all.

Each result is kept in build/bench, and shown in results.md there. A job is skipped if it has one
for the same code and options, so the same command continues after an interruption. A job that
failed or began on a busy machine does not count. The pages are written when each headline job has
a result for the present code, without --options.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from bench.harness import MISSED, ROWS_VARIABLE, SOURCE, Row, run, scratch
from bench.headlines import JOBS, Job
from bench.pages import pages
from bench.published import FILE, Published
from bench.results import Result, load, this_machine, write_atomically
from bench.table import results_table

ROOT = SOURCE.parent
BUSY_CORES = 0.3
SECONDS_TO_SETTLE = 30
SECONDS_TO_CLEAN_UP = 60
PATIENCE_FACTOR = 6  # a headline job is ended after so many times its expected duration


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="default: all headline jobs")
    parser.add_argument("--all", action="store_true", help="run whole benchmarks; default: each")
    parser.add_argument("--again", action="store_true", help="also those that have a result")
    parser.add_argument("--options", type=str.strip, default="", help="for each benchmark")
    parser.add_argument("--list", action="store_true", help="only print the jobs")
    parser.add_argument("--pages", action="store_true", help=f"only write the pages from {FILE}")
    given = parser.parse_args(arguments)
    if unknown := [name for name in given.names if name not in job_names()]:
        parser.error(f"no benchmark {unknown[0]}. There are: {' '.join(job_names())}")
    jobs = selected_jobs(given.names, whole=given.all)
    if given.list:
        for job in jobs:
            expected = f"{job.seconds} s" if job.seconds else ""
            print(f"{job.name:37}{expected:>6}  python -m bench.{job.benchmark} {job.arguments}")
        return 0
    if given.pages:
        write_pages(Published.read(ROOT))
        return 0
    return run_jobs(jobs, given.options, again=given.again)


def run_jobs(jobs: Sequence[Job], more_options: str, *, again: bool) -> int:
    for job in jobs:
        options, file = f"{job.arguments} {more_options}".strip(), result_file(job.name)
        if again or not is_current(load(file), options):
            measure(job, options).save(file)
        else:
            print(f"== {job.name}: already measured", flush=True)
        results = {name: load(result_file(name)) for name in job_names()}
        write_atomically(ROOT / "build/bench/results.md", results_table(results))
    if any(job.headlines for job in jobs):
        publish()
    problems = [f"{job.name}: {each}" for job in jobs for each in problems_of(job.name)]
    print("\n".join(problems) or "All budgets are kept.")
    return 1 if problems else 0


def selected_jobs(names: Sequence[str], *, whole: bool) -> list[Job]:
    """Return the jobs in the order of the names. By default, the cheapest headlines come first."""
    cheapest_first = sorted(JOBS, key=lambda job: job.seconds)
    if not names:
        return [Job(name) for name in benchmarks()] if whole else cheapest_first
    jobs = []
    for name in names:
        named = [job for job in JOBS if job.name == name]
        parts = [] if whole else [job for job in cheapest_first if job.benchmark == name]
        jobs += named or parts or [Job(name)]
    return jobs


def job_names() -> list[str]:
    return sorted([*benchmarks(), *(job.name for job in JOBS)])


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
    paths = [ROOT / name for name in sorted(names.splitlines()) if name != FILE]
    return hashlib.sha256(b"".join(x.read_bytes() for x in paths if x.is_file())).hexdigest()


def measure(job: Job, options: str) -> Result:
    commit, code = git("rev-parse", "--short=8", "HEAD"), code_digest()
    if git("status", "--porcelain", "src"):
        commit += " with changes"
    os.sync()
    was_idle = any(busy_cores() < BUSY_CORES for _ in range(SECONDS_TO_SETTLE))
    print(
        f"== {job.name}{'' if was_idle else ': the machine is busy, so this will not count'}",
        flush=True,
    )
    is_headline = bool(job.headlines) and options == job.arguments
    patience = job.seconds * PATIENCE_FACTOR if is_headline else None
    began = time.monotonic()
    with scratch() as folder:
        lines = folder / "rows"
        lines.touch()
        command = [sys.executable, "-m", f"bench.{job.benchmark}", *shlex.split(options)]
        exit_code = call(command, {ROWS_VARIABLE: str(lines)}, patience)
        rows = [Row.from_json(json.loads(each)) for each in lines.read_text().splitlines()]
    print(f"== {job.name} took {time.monotonic() - began:.0f} s", flush=True)
    has_rows = all(each.find(rows) for each in job.headlines) if is_headline else bool(rows)
    is_complete = exit_code in (0, MISSED) and has_rows
    return Result(this_machine(), commit, code, options, is_complete, was_idle, rows)


def call(command: Sequence[str], variables: dict[str, str], seconds: float | None) -> int:
    """Return the exit code. After `seconds`, interrupt the command, so that it removes its lab."""
    with subprocess.Popen(command, cwd=ROOT, env=os.environ | variables) as process:
        with suppress(subprocess.TimeoutExpired):
            return process.wait(seconds)
        print(f"== no result after {seconds} s", flush=True)
        process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            process.wait(SECONDS_TO_CLEAN_UP)
        process.kill()
    return 1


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
    """The manual shows one run, so it changes only when all its rows are measured."""
    results = {job.name: load(result_file(job.name)) for job in JOBS}
    if lacking := [job.name for job in JOBS if not is_current(results[job.name], job.arguments)]:
        print(f"The manual keeps its figures until these are measured: {' '.join(lacking)}")
        return
    published = Published.of(results)
    published.write(ROOT)
    write_pages(published)


def write_pages(published: Published) -> None:
    for name, text in pages(ROOT, published).items():
        write_atomically(ROOT / name, text)


def problems_of(name: str) -> list[str]:
    result = load(result_file(name))
    if result.flaw:
        return [f"not measured: {result.flaw}"]
    return [f"over its budget: {row.work}" for row in result.rows if row.is_missed]


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
