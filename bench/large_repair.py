"""Measures `repair` of a large database: beside an expert's script, and beside a tenth of the data.

A lost member counts until all are healthy, and a lost majority until the first write. For that, a
second script also raises the revision. Memory is that of etcdpilot's own process.

The floor of a lost member is the script, while curl fetches a snapshot from each voter and saves
one of them. It has the transfers that `repair` needs, but diagnoses, checks and compares nothing.
`member replace` has the same floor.

    python -m bench.large_repair [--rounds 3] [--mebibytes 2048] [--faults FAULT ...] [--timelines]

Three members on this machine. 2048 MiB need about 25 GB of disk and 12 GB of memory. For more, and
for the pause of writes, see `python -m bench.large --only repair`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from bench.budgets import LINEAR, MEMORY, OVER_SCRIPT, Budget
from bench.emergencies import SCRIPT, SILENCE, outage
from bench.harness import Report, command_line, positive
from bench.outage_clusters import FAULTS, LOST_MAJORITY, OutageCluster, local_members
from bench.outage_timeline import Timeline
from etcdpilot.etcd.sync_client import SyncClient

LOSSES = ("lost-member", "lost-majority")
OVER_FLOOR = Budget(1.3, "the transfers, plus a third for diagnosing and comparing")


@contextmanager
def filled_cluster(mebibytes: int) -> Iterator[OutageCluster]:
    with local_members(16 << 30) as cluster:
        cluster.fill()
        with SyncClient(cluster.urls, timeout=120) as client:
            for number in range(mebibytes * 2):
                client.put(f"/large/{number}", os.urandom(2**19), repeat=True)
        yield cluster


def transfers(cluster: OutageCluster) -> list[str]:
    """Return the scripts that fetch both snapshots. Five zero bytes are an empty gRPC request."""
    fetch = (
        "head -c 5 /dev/zero | curl -sf --noproxy '*' --http2-prior-knowledge --data-binary @-"
        " -H 'content-type: application/grpc' {}/etcdserverpb.Maintenance/Snapshot"
    )
    first, second = map(fetch.format, cluster.urls[:2])
    return [f"{first} >/dev/null", f"{second} >floor.db; test -s floor.db; sync floor.db"]


def measure(report: Report, fault: str, mebibytes: int, rounds: int, *, draws: bool) -> None:
    small, large, script, raising, floor, replaced = [], [], [], [], [], []
    is_rebuild = fault == LOST_MAJORITY
    for _ in range(rounds):
        with filled_cluster(mebibytes // 10) as cluster:
            small.append(outage(cluster, fault))
        with filled_cluster(mebibytes) as cluster:
            large.append(outage(cluster, fault))
            script.append(outage(cluster, fault, by_hand=True))
            if is_rebuild:
                raising.append(outage(cluster, fault, by_hand=True, raises=True))
            else:
                floor.append(outage(cluster, fault, by_hand=True, beside=transfers(cluster)))
                replaced.append(outage(cluster, fault, command=("member", "replace", "etcd-2")))
        if draws:
            print(f"repair:\n{large[-1].drawn()}\nscript:\n{script[-1].drawn()}")

    def seconds(runs: list[Timeline]) -> list[float]:
        return [each.first_write if is_rebuild else each.healthy for each in runs]

    work, times = f"repair, {fault}, {mebibytes} MiB", seconds(large)
    report.ratio(work, times, seconds(script), SCRIPT, OVER_SCRIPT if is_rebuild else None)
    if is_rebuild:
        report.ratio(work, times, seconds(raising), "a script that raises the revision")
    else:
        report.ratio(work, times, seconds(floor), "the floor", OVER_FLOOR)
        replace = f"member replace, {mebibytes} MiB"
        report.ratio(replace, seconds(replaced), seconds(floor), "the floor", OVER_FLOOR)
        report.ratio(f"the floor, {fault}", seconds(floor), seconds(script), SCRIPT)
    report.ratio(work, times, seconds(small), "a tenth of the data", LINEAR)
    report.limit(f"{work}, memory", max(x.megabytes for x in small + large), MEMORY, "MB")
    report.limit(f"{work}, silence", max(x.longest_silence for x in large), SILENCE, "s")


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--mebibytes", type=positive, default=2048, help="of the larger database")
    parser.add_argument("--faults", nargs="+", choices=LOSSES, default=LOSSES)
    parser.add_argument("--timelines", action="store_true", help="draw each large run")
    options, report = parser.parse_args(), Report()
    for name in options.faults:
        measure(report, FAULTS[name], options.mebibytes, options.rounds, draws=options.timelines)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
