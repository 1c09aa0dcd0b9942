"""Compares the start of the executable with that of an installed wheel.

    python -m bench.executable [--rounds 21] [--dist DIR]

The directory form may take 1.3 times as long. Without --dist, `make dist` builds all first.
"""

from __future__ import annotations

import socket
import sys
from functools import partial
from pathlib import Path

from bench.budgets import Budget
from bench.harness import SOURCE, Report, command_line, in_turns, run, scratch, seconds

BUDGET = Budget(1.3, "the same modules, plus unpacking them", "start as a directory")


def install(dist: Path, folder: Path) -> dict[str, Path]:
    (archive,) = dist.glob("*-linux-*.tar.gz")
    run(["tar", "-C", folder, "-xf", archive])
    run([sys.executable, "-m", "venv", folder / "venv"])
    run([folder / "venv/bin/pip", "install", "--compile", *dist.glob("*.whl")])
    return {
        "wheel": folder / "venv/bin/etcdpilot",
        "directory": folder / "etcdpilot/etcdpilot",
        "one file": dist / archive.name.removesuffix(".tar.gz"),
    }


def main() -> int:
    parser = command_line(__doc__, rounds=21)
    parser.add_argument("--dist", type=Path, help="a directory that `make dist` has filled")
    options = parser.parse_args()
    if options.dist is None:
        run(["make", "dist"], cwd=SOURCE.parent)
    report = Report()
    with scratch() as folder, socket.socket() as closed:
        programs = install((options.dist or SOURCE.parent / "dist").resolve(), folder)
        closed.bind(("127.0.0.1", 0))
        doctor = ["doctor", "--endpoints", f"http://127.0.0.1:{closed.getsockname()[1]}"]
        for words, code in ((["version"], 0), (doctor, 1)):
            start = partial(seconds, cwd=folder, code=code)
            ways = {form: partial(start, [path, *words]) for form, path in programs.items()}
            times = in_turns(options.rounds, ways, warm_up=True)
            for form, budget in (("directory", BUDGET), ("one file", None)):
                work = f"{words[0]}, {form}"
                report.ratio(work, times[form], times["wheel"], "a wheel", budget, paired=True)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
