"""Measures commands on large databases: their time, their memory, and how long writes pause.

    python -m bench.large [--mebibytes 400 4096] [--value-size 7400] [--cold] [--etcd 3.6.16]
                          [--only kv health]

Three members on this machine, with etcd's default timers. Each member has a writer of its own, so
the pause of one member counts even if the others go on. `--cold` takes the databases out of the
page cache before each command (Linux 5.10, as root), as on hosts with little memory.

4096 MiB need about 45 GB of disk. From that size on, `kv ls` and the comparison of the members
(`health`) have budgets in times of `etcdctl snapshot save`. Writes may pause for two seconds.
`restore` stops the cluster, so its pause has no limit.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import shutil
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path

from bench.budgets import MB_PER_MIB, MEMORY, Budget
from bench.harness import ETCDPILOT, RELEASE, Report, command_line, cost, release, scratch, seconds
from etcdpilot.etcd.sync_client import SyncClient
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.local.commands import Folder
from lab.support.local.snapshot_lab import fill_in_bulk

LONGEST_PAUSE = Budget(2, "no worse than a leader's crash", "pause of writes")
BUDGETS = {
    "kv ls": Budget(1.2, "one snapshot, plus printing"),
    "health": Budget(4, "three snapshots, plus comparing them"),
}
BUDGETS_FROM = 4096  # MiB
BETWEEN_WRITES = 0.02
AFTERMATH = 1.0  # seconds: etcd goes on with a request whose caller has ended
# Without `snapshot-count`, the members keep all that was loaded in their memory as raft entries.
OPTIONS = {"quota-backend-bytes": str(16 << 30), "snapshot-count": "1000"}
PROCESS_MADVISE, MADV_PAGEOUT = 440, 21


class Writer(threading.Thread):
    """Writes through one member, and records when each write was acknowledged."""

    def __init__(self, client: SyncClient) -> None:
        super().__init__(daemon=True)
        self.client, self.stopping = client, threading.Event()
        self.times = [time.monotonic()]

    def run(self) -> None:
        while not self.stopping.wait(BETWEEN_WRITES):
            with suppress(EtcdpilotError):
                self.client.put(f"/writer/{self.name}", "x")
                self.times.append(time.monotonic())

    def longest_pause(self) -> float:
        ended = time.monotonic()
        self.stopping.set()
        self.join()
        return max(later - earlier for earlier, later in pairwise(sorted([*self.times, ended])))


@contextmanager
def writing(cluster: LocalCluster, pauses: list[float]) -> Iterator[None]:
    writers = [Writer(SyncClient((url,), cluster.tls)) for url in cluster.endpoints]
    for writer in writers:
        writer.start()
    try:
        yield
        time.sleep(AFTERMATH)
    finally:
        pauses.extend(writer.longest_pause() for writer in writers)
        for writer in writers:
            writer.client.close()


def fill(cluster: LocalCluster, mebibytes: int, value_size: int) -> None:
    async def put() -> None:
        async with cluster.client(timeout=120) as client:
            batch, keys = max(100, 20 * 2**20 // value_size // 100 * 100), 0
            while (await client.maintenance.status()).db_size < mebibytes * 2**20:
                await fill_in_bulk(client, batch, value_size, prefix=f"/bulk/{keys:08}-", seed=keys)
                keys += batch

    asyncio.run(put())


def leave_page_cache(cluster: LocalCluster) -> None:
    """etcd maps its database, and mapped pages leave the cache only through the process."""
    os.sync()
    libc = ctypes.CDLL(None, use_errno=True)
    for pid in Folder.at(cluster.directory).members().values():
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            if line.endswith("/member/snap/db"):
                start, end = (int(each, 16) for each in line.split()[0].split("-"))
                process = os.pidfd_open(pid)
                for part in range(start, end, 1 << 30):
                    area = (ctypes.c_size_t * 2)(part, min(1 << 30, end - part))
                    if libc.syscall(PROCESS_MADVISE, process, area, 1, MADV_PAGEOUT, 0) < 0:
                        raise OSError(ctypes.get_errno(), "--cold does not work on this machine")
                os.close(process)
    for path in cluster.directory.glob("members/*/data/member/snap/db"):
        with path.open("rb") as file:  # the pages that etcd has only written
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(
    cluster: LocalCluster,
    report: Report,
    mebibytes: int,
    *,
    rounds: int,
    cold: bool,
    only: list[str] | None,
) -> None:
    folder = Folder.at(cluster.directory, ETCDPILOT_FILE=str(cluster.file))
    snapshot = cluster.directory / "bench.db"

    def one(title: str, *words: str, limited: bool = True) -> list[float]:
        if only and words[0] not in only:
            return []
        costs, pauses = [], list[float]()
        for _ in range(rounds):
            if cold:
                leave_page_cache(cluster)
            os.sync()
            with writing(cluster, pauses):
                costs.append(cost([ETCDPILOT, *words], cwd=folder.path, env=folder.environment))
            forget_results(cluster.directory)
        took, memory = max(each.seconds for each in costs), max(each.mebibytes for each in costs)
        what = f"{title}, {mebibytes} MiB"
        report.figure(what, f"{took:.3g} s")
        report.figure(what, f"memory {memory:.0f} MiB")
        if limited:
            report.limit(f"{what}, pause", max(pauses), LONGEST_PAUSE, "s")
        else:
            report.figure(what, f"pause {max(pauses):.3g} s")
        if title in BUDGETS:
            report.limit(f"{what}, memory", memory * MB_PER_MIB, MEMORY, "MB")
        return [each.seconds for each in costs]

    one("status", "status")
    one("doctor", "doctor")
    times = {
        "health": one("health", "health"),
        "kv ls": one("kv ls", "kv", "ls", "/bulk"),
        "backup save": one("backup save", "backup", "save"),
    }
    one("upkeep run, all tasks", "upkeep", "run")
    if only and "restore" not in only and not any(times.values()):
        return
    if cold:
        leave_page_cache(cluster)
    only_one = cluster.environment | {"ETCDCTL_ENDPOINTS": cluster.endpoints[0]}
    with writing(cluster, []):
        by_etcdctl = seconds([cluster.etcdctl, "snapshot", "save", snapshot], env=only_one)
    for work in filter(times.get, times):
        budget = BUDGETS.get(work) if mebibytes >= BUDGETS_FROM else None
        report.ratio(
            f"{work}, {mebibytes} MiB", times[work], [by_etcdctl], "etcdctl snapshot save", budget
        )
    one("restore", "restore", str(snapshot), "--yes", limited=False)


def forget_results(state: Path) -> None:
    """Free the disk, and make every task of `upkeep run` due again."""
    for path in (state / "backups", *state.glob("members/*/data.aside-*")):
        shutil.rmtree(path, ignore_errors=True)
    for name in ("upkeep.json", "last-backup.json"):
        (state / name).unlink(missing_ok=True)


def main() -> int:
    parser = command_line(__doc__, rounds=1)
    parser.add_argument("--mebibytes", type=int, nargs="+", default=[400, 4096])
    parser.add_argument("--value-size", type=int, default=7400, help="bytes")
    parser.add_argument("--only", nargs="+", metavar="COMMAND", help="such as: health upkeep")
    parser.add_argument("--cold", action="store_true")
    parser.add_argument("--etcd", default=RELEASE, help=f"default: {RELEASE}")
    options, report = parser.parse_args(), Report()
    etcd = release(options.etcd)
    for mebibytes in options.mebibytes:
        with (
            scratch() as folder,
            LocalCluster(
                etcd=str(etcd.directory), directory=folder, timers="default", options=OPTIONS
            ) as cluster,
        ):
            fill(cluster, mebibytes, options.value_size)
            report.detail("database", f"{mebibytes} MiB, etcd {etcd}")
            measure(
                cluster,
                report,
                mebibytes,
                rounds=options.rounds,
                cold=options.cold,
                only=options.only,
            )
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
