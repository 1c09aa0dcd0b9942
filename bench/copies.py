"""Measures what the comparison of copies costs: its memory, and the time of changes that need none.

    python -m bench.copies [--rounds 9] [--mebibytes 4096] [--value-size 7400]

A rolling restart and an `apply` without changes run in turns with the last release that had no
gate, from the git history. Then a member of a large database is stopped, and started again: that
compares its raft log with the leader's. 4096 MiB need about 14 GB of disk.
"""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path

from bench.budgets import MB_PER_MIB, MEMORY, SAME_WORK, Budget
from bench.harness import (
    Report,
    command_line,
    cost,
    in_turns,
    plain_environment,
    run,
    scratch,
    seconds,
    sources,
)
from bench.large import OPTIONS, fill
from bench.local_cluster import etcdpilot_command
from etcdpilot.testing.local_cluster import LocalCluster

WITHOUT_GATE = "26f8b04f"
UNDECIDED = Budget(0, "each wastes disk space")


def compare_releases(report: Report, folder: Path, rounds: int) -> None:
    programs = sources(WITHOUT_GATE, folder / "released")
    with LocalCluster(timers="default") as cluster:
        for work, times in (("apply", 3 * rounds), ("restart", rounds)):
            command = etcdpilot_command(cluster, work, "--yes")
            ways = {
                name: partial(seconds, command, env=plain_environment() | variables)
                for name, variables in programs.items()
            }
            took = in_turns(times, ways, warm_up=True)
            report.ratio(
                work,
                took["ours"],
                took["released"],
                f"commit {WITHOUT_GATE}",
                SAME_WORK,
                paired=True,
            )


def compare_large_copies(report: Report, folder: Path, mebibytes: int, value_size: int) -> None:
    with LocalCluster(directory=folder / "large", timers="default", options=OPTIONS) as cluster:
        fill(cluster, mebibytes, value_size)
        name = cluster.members[-1].name
        run(etcdpilot_command(cluster, "member", "stop", name, "--yes"))
        for words in (("doctor",), ("member", "start", name, "--yes")):
            spent = cost(etcdpilot_command(cluster, *words), code=None if len(words) == 1 else 0)
            what = f"{' '.join(words[:2])} at {mebibytes} MiB, {spent.seconds:.3g} s, memory"
            report.limit(what, spent.mebibytes * MB_PER_MIB, MEMORY, "MB")
        copies = list(cluster.directory.glob("members/*/data/member.kept-*"))
        report.limit("copies kept without need", len(copies), UNDECIDED)


def main() -> int:
    parser = command_line(__doc__, rounds=9)
    parser.add_argument("--mebibytes", type=int, default=4096)
    parser.add_argument("--value-size", type=int, default=7400, help="bytes")
    options, report = parser.parse_args(), Report()
    with scratch() as folder:
        compare_releases(report, folder, options.rounds)
        compare_large_copies(report, folder, options.mebibytes, options.value_size)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
