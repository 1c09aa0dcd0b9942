"""Measures how long the comparison of keys holds up the question of `restore`, and its memory.

    python -m bench.loss_question [--mebibytes 64 256 2048] [--value-size 1000]

One member on this machine gets a backup, and then more keys. `restore` runs up to its question.
The delay is its time, less that of the same command once the member's data is gone and there is
nothing to compare. `backup diff --summary` is the command that the question prints if it gives up.

Middle sizes have the longest delay: a large comparison is not begun. 2048 MiB need 10 GB of disk.
"""

from __future__ import annotations

import json
import shutil
import sys
from functools import partial
from statistics import median

from bench.budgets import MB_PER_MIB, MEMORY, Budget
from bench.harness import ETCDPILOT, Report, command_line, cost, positive, release, run, scratch
from bench.large import OPTIONS, fill
from etcdpilot.etcd.sync_client import SyncClient
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.local.commands import Folder

DELAY = Budget(5, "a person waits for the question")
LATER_KEYS = 30
REFUSED = 3  # there is no terminal to answer on


def measure(cluster: LocalCluster, report: Report, mebibytes: int, rounds: int) -> None:
    folder = Folder.at(cluster.directory, ETCDPILOT_FILE=str(cluster.file))
    here = {"cwd": folder.path, "env": folder.environment}
    run([ETCDPILOT, "backup", "save"], **here)
    with SyncClient(cluster.endpoints, cluster.tls) as client:
        for number in range(LATER_KEYS):
            client.put(f"/later/{number}", "x")
    restore = [ETCDPILOT, "restore", "latest", "-o", "json"]
    ask = partial(cost, restore, code=REFUSED, **here)

    plan = json.loads(run(restore, code=REFUSED, **here).stdout.splitlines()[0])
    (comparison,) = plan["loss"]["comparisons"]
    if comparison["counts"] and comparison["counts"]["lost"] != LATER_KEYS:
        raise SystemExit(f"The question has wrong counts: {comparison}")
    questions = [ask() for _ in range(rounds)]
    printed = [ETCDPILOT, *comparison["compare"]["argv"][1:]]
    whole = cost(printed, **here)

    run([ETCDPILOT, "down", "--yes"], **here)
    for data in cluster.directory.glob("members/*/data/member"):
        shutil.rmtree(data)
    without = [ask() for _ in range(rounds)]

    work = f"question of restore, {mebibytes} MiB"
    report.detail(work, "counts the keys" if comparison["counts"] else "prints the command")
    delay = median(x.seconds for x in questions) - median(x.seconds for x in without)
    report.limit(f"{work}, delay", max(0.0, delay), DELAY, "s")
    peak, base = (max(x.mebibytes for x in each) * MB_PER_MIB for each in (questions, without))
    report.figure(f"{work}, memory with the verification of the backup", f"{peak:.0f} MB")
    report.limit(f"{work}, memory for comparing", max(0.0, peak - base), MEMORY, "MB")
    work = f"backup diff --summary, {mebibytes} MiB"
    report.figure(work, f"{whole.seconds:.3g} s")
    report.limit(f"{work}, memory", whole.mebibytes * MB_PER_MIB, MEMORY, "MB")


def main() -> int:
    parser = command_line(__doc__, rounds=1)
    parser.add_argument("--mebibytes", type=positive, nargs="+", default=[64, 256, 2048])
    parser.add_argument("--value-size", type=positive, default=1000, help="bytes")
    options, report = parser.parse_args(), Report()
    etcd = str(release().directory)
    for mebibytes in options.mebibytes:
        with (
            scratch() as folder,
            LocalCluster(members=1, etcd=etcd, directory=folder, options=OPTIONS) as cluster,
        ):
            fill(cluster, mebibytes, options.value_size)
            measure(cluster, report, mebibytes, options.rounds)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
