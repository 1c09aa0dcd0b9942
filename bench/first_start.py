"""Measures `make up` on a fresh clone with empty caches.

    python -m bench.first_start [--rounds 3] [--download]

It downloads its Python packages. It unpacks etcd from an archive on this machine, unless
--download lets it get etcd as a user does. Only committed changes count.
"""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from bench.harness import (
    RELEASE,
    SOURCE,
    Report,
    command_line,
    plain_environment,
    release,
    run,
    scratch,
    seconds,
    spread,
)

DIRECTORIES = ("XDG_CACHE_HOME", "XDG_STATE_HOME", "PIP_CACHE_DIR", "UV_CACHE_DIR")


@dataclass(frozen=True)
class Times:
    elapsed: float
    processor: float


def processor_seconds() -> float:
    times = os.times()
    return times.children_user + times.children_system


def first_start(variables: dict[str, str]) -> Times:
    with scratch() as folder:
        clone = folder / "clone"
        run(["git", "clone", "--shared", SOURCE.parent, clone])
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
        runs = [first_start(variables) for _ in range(options.rounds)]
    report = Report()
    report.figure("make up", spread([each.elapsed for each in runs]))
    report.figure("its processor time", spread([each.processor for each in runs]))
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
