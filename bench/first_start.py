"""Measures `make up` on a fresh clone with empty caches, beside a commit that installed all tools.

    python -m bench.first_start [--rounds 3] [--download]

Both download their Python packages. They unpack etcd from an archive on this machine, unless
--download lets them get it as a user does. Only committed changes count.
"""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench.budgets import Budget
from bench.harness import (
    RELEASE,
    SOURCE,
    Report,
    command_line,
    in_turns,
    plain_environment,
    release,
    run,
    scratch,
    seconds,
)

WITH_ALL_TOOLS = "26f8b04f"
BUDGET = Budget(0.6, "installs no development tools")
DIRECTORIES = ("XDG_CACHE_HOME", "XDG_STATE_HOME", "PIP_CACHE_DIR", "UV_CACHE_DIR")


@dataclass(frozen=True)
class Times:
    elapsed: float
    processor: float


def processor_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system


def first_start(commit: str, variables: dict[str, str]) -> Times:
    with scratch() as folder:
        clone = folder / "clone"
        run(["git", "clone", "--shared", "--no-checkout", SOURCE.parent, clone])
        run(["git", "checkout", commit], cwd=clone)
        env = plain_environment() | variables | {name: str(folder / name) for name in DIRECTORIES}
        before = processor_seconds()
        try:
            elapsed = seconds(["make", "up", f"PYTHON={sys.executable}"], cwd=clone, env=env)
            return Times(elapsed, processor_seconds() - before)
        finally:
            run(["make", "down"], cwd=clone, env=env, code=None)


def write_archive(folder: Path) -> Path:
    archive, programs = folder / f"etcd-v{RELEASE}.tar.gz", release().directory
    run(["tar", "-C", programs.parent, "-czf", archive, programs.name])
    return archive


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--download", action="store_true", help="also download etcd")
    options = parser.parse_args()
    with scratch() as folder:
        variables = {} if options.download else {"ETCDPILOT_ARCHIVE": str(write_archive(folder))}
        ways = {each: partial(first_start, each, variables) for each in ("HEAD", WITH_ALL_TOOLS)}
        ours, theirs = in_turns(options.rounds, ways).values()
    report, alternative = Report(), f"commit {WITH_ALL_TOOLS}"
    elapsed = [[each.elapsed for each in side] for side in (ours, theirs)]
    processor = [[each.processor for each in side] for side in (ours, theirs)]
    report.ratio("make up", *elapsed, alternative, BUDGET)
    report.ratio("its processor time", *processor, alternative)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
