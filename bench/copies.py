"""Measures the memory that the comparison of copies costs.

    python -m bench.copies [--rounds 1] [--mebibytes 4096] [--value-size 7400]

A member of a large database is stopped, and started again: that compares its raft log with the
leader's. 4096 MiB need about 14 GB of disk.
"""

from __future__ import annotations

import sys
from pathlib import Path

from bench.budgets import MB_PER_MIB, MEMORY, Budget
from bench.harness import (
    Report,
    command_line,
    cost,
    run,
    scratch,
)
from bench.large import OPTIONS, fill
from bench.local_cluster import etcdpilot_command
from etcdpilot.testing.local_cluster import LocalCluster

UNDECIDED = Budget(0, "each wastes disk space")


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
    parser = command_line(__doc__, rounds=1)
    parser.add_argument("--mebibytes", type=int, default=4096)
    parser.add_argument("--value-size", type=int, default=7400, help="bytes")
    options, report = parser.parse_args(), Report()
    for _ in range(options.rounds):
        with scratch() as folder:
            compare_large_copies(report, folder, options.mebibytes, options.value_size)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
