"""Measures commands on large databases: their time, their memory, and how long writes pause.

    python -m bench.large [--mebibytes 400 4096] [--value-size 7400] [--cold] [--etcd 3.6.18]
                          [--only backup repair restore] [--members 3] [--restored] [--timelines]

Three members on this machine, with etcd's default timers. Each member has a writer of its own, so
the pause of one member counts even if the others go on. `--cold` takes the databases out of the
page cache before each command (Linux 5.10, as root), as on hosts with little memory.

4096 MiB need about 45 GB of disk. From that size on, `kv ls` and the comparison of the members
have budgets in times of `etcdctl snapshot save`. Writes may pause for two seconds.
`restore` stops the cluster, so its pause has no limit. `repair` replaces a follower that has lost
its data, while the others get writes. Backups go to the members' disk.

`--restored` fills the members by restoring a generated snapshot, which is much quicker than writing
the keys. They then have no raft entries in their memory.

8192 MiB need about 40 GB for `--only backup repair`, and as much for `--only restore --members 1`.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import shutil
import sys
import threading
import time
from argparse import Namespace
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from pathlib import Path

from bench.budgets import MB_PER_MIB, MEMORY, Budget
from bench.harness import (
    ETCDPILOT,
    RELEASE,
    Cost,
    Report,
    Words,
    command_line,
    cost,
    release,
    run,
    scratch,
    spread,
)
from bench.local_cluster import etcdpilot_command
from bench.outage_timeline import SECONDS_TO_NOTICE, follow_successful
from etcdpilot.etcd.sync_client import SyncClient
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.continuation import write_extended
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.local.commands import Folder
from lab.support.local.snapshot_lab import fill_in_bulk

LONGEST_PAUSE = Budget(2, "no worse than a leader's crash", "pause of writes")
BUDGETS = {
    "kv ls": Budget(1.2, "one snapshot, plus printing"),
    "comparison": Budget(4, "three snapshots, plus comparing them"),
}
BUDGETS_FROM = 4096  # MiB
BETWEEN_WRITES = 0.02
AFTERMATH = 1.0  # seconds: etcd goes on with a request whose caller has ended
# Without `snapshot-count`, the members keep all that was loaded in their memory as raft entries.
OPTIONS = {"quota-backend-bytes": str(16 << 30), "snapshot-count": "1000"}
# etcd also keeps 5,000 entries for slow followers, which here is 3.7 GB in each member. Needs 3.6.
FEWER_ENTRIES = {"snapshot-catchup-entries": "1000"}
COMMANDS = {  # the title, and the arguments; the first one is the name for --only
    "status": ("status",),
    "doctor": ("doctor",),
    "comparison": ("doctor", "--compare-data"),
    "kv ls": ("kv", "ls", "/bulk"),
    "backup save": ("backup", "save"),
    "upkeep run, all tasks": ("upkeep", "run"),
    "repair of a lost member": ("repair", "--yes"),
    "restore": ("restore", "bench.db", "--yes"),
}
BESIDE_ETCDCTL = ("comparison", "kv ls", "backup save")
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
def writing(cluster: LocalCluster, endpoints: Sequence[str], pauses: list[float]) -> Iterator[None]:
    writers = [Writer(SyncClient((url,), cluster.tls)) for url in endpoints]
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


def generated_records(count: int, value_size: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield records as `fill` leaves them: random values, a hundred in each revision."""
    for number in range(count):
        revision = 2 + number // 100
        pair = KeyValue(b"/bulk/%016d" % number, os.urandom(value_size), revision, revision, 1, 0)
        yield record_name(revision, number % 100), record_value(pair)


def fill_by_restore(cluster: LocalCluster, mebibytes: int, value_size: int) -> None:
    empty, sample, full = (cluster.directory / f"{x}.db" for x in ("empty", "sample", "full"))
    only_one = cluster.environment | {"ETCDCTL_ENDPOINTS": cluster.endpoints[0]}
    run([cluster.etcdctl, "snapshot", "save", empty], env=only_one)
    sampled = 1 + 2**23 // (value_size + 100)
    write_extended(empty, sample, generated_records(sampled, value_size), {})
    count = sampled * mebibytes * 2**20 // (sample.stat().st_size - empty.stat().st_size)
    write_extended(empty, full, generated_records(count, value_size), {})
    run(etcdpilot_command(cluster, "restore", full, "--keep-revisions", "--yes"))
    full.unlink()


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


@dataclass(frozen=True)
class LargeRun:
    cost: Cost
    pause: float  # seconds


def run_beside_writers(
    cluster: LocalCluster, words: Words, endpoints: Sequence[str], options: Namespace, **env: str
) -> LargeRun:
    folder = Folder.at(cluster.directory, ETCDPILOT_FILE=str(cluster.file), **env)
    if options.cold:
        leave_page_cache(cluster)
    os.sync()
    pauses: list[float] = []
    start = partial(follow_successful, draws=True) if options.timelines else run
    with writing(cluster, endpoints, pauses):
        spent = cost(words, start=start, cwd=folder.path, env=folder.environment)
    forget_results(cluster.directory)
    return LargeRun(spent, max(pauses))


def save_with_etcdctl(cluster: LocalCluster, options: Namespace) -> LargeRun:
    only_one = cluster.environment | {"ETCDCTL_ENDPOINTS": cluster.endpoints[0]}
    words = [cluster.etcdctl, "snapshot", "save", "bench.db"]
    return run_beside_writers(cluster, words, cluster.endpoints, options, **only_one)


def lose_follower(cluster: LocalCluster) -> list[str]:
    """Kill a follower, and delete its data. Returns the endpoints of the others."""
    name = next(row.name for row in cluster.status().members if not row.is_leader)
    cluster.kill(name)
    shutil.rmtree(Path(cluster.wanted.member(name).paths.data, "member"))
    time.sleep(SECONDS_TO_NOTICE)
    return [member.client_url for member in cluster.members if member.name != name]


def measure(cluster: LocalCluster, report: Report, mebibytes: int, options: Namespace) -> None:
    titles = [title for title, words in COMMANDS.items() if words[0] in options.only]
    by_etcdctl = None
    if set(titles) & {*BESIDE_ETCDCTL, "restore"}:
        by_etcdctl = save_with_etcdctl(cluster, options)
    if "restore" not in titles:
        (cluster.directory / "bench.db").unlink(missing_ok=True)
    for title in titles:
        words, runs = COMMANDS[title], []
        for _ in range(options.rounds):
            endpoints = lose_follower(cluster) if words[0] == "repair" else cluster.endpoints
            runs.append(run_beside_writers(cluster, [ETCDPILOT, *words], endpoints, options))
        report_command(report, title, mebibytes, runs, by_etcdctl)


def report_command(
    report: Report, title: str, mebibytes: int, runs: list[LargeRun], by_etcdctl: LargeRun | None
) -> None:
    what, times = f"{title}, {mebibytes} MiB", [each.cost.seconds for each in runs]
    memory, pause = max(each.cost.mebibytes for each in runs), max(each.pause for each in runs)
    their_pause = ""
    if title in BESIDE_ETCDCTL:
        budget = BUDGETS.get(title) if mebibytes >= BUDGETS_FROM else None
        report.ratio(what, times, [by_etcdctl.cost.seconds], "etcdctl snapshot save", budget)
        their_pause = f"etcdctl snapshot save: {by_etcdctl.pause:.3g} s"
    else:
        report.figure(what, spread(times))
    report.figure(what, f"memory {memory:.0f} MiB")
    if title == "restore":
        report.figure(what, f"pause {pause:.3g} s")
    else:
        report.limit(f"{what}, pause", pause, LONGEST_PAUSE, "s", beside=their_pause)
    if title in BUDGETS:
        report.limit(f"{what}, memory", memory * MB_PER_MIB, MEMORY, "MB")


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
    names = [words[0] for words in COMMANDS.values()]
    parser.add_argument("--only", nargs="+", choices=names, default=names)
    parser.add_argument("--members", type=int, choices=(1, 3), default=3)
    parser.add_argument("--timelines", action="store_true", help="draw each run")
    parser.add_argument("--restored", action="store_true", help="fill by a restore")
    parser.add_argument("--cold", action="store_true")
    parser.add_argument("--etcd", default=RELEASE, help=f"default: {RELEASE}")
    options, report = parser.parse_args(), Report()
    if options.members == 1 and "repair" in options.only:
        parser.error("repair needs three members; select other commands with --only")
    etcd = release(options.etcd)
    for mebibytes in options.mebibytes:
        settings = OPTIONS | FEWER_ENTRIES if mebibytes > BUDGETS_FROM else OPTIONS
        with (
            scratch() as folder,
            LocalCluster(
                members=options.members,
                etcd=str(etcd.directory),
                directory=folder,
                timers="default",
                options=settings,
            ) as cluster,
        ):
            filling = fill_by_restore if options.restored else fill
            filling(cluster, mebibytes, options.value_size)
            report.detail("database", f"{mebibytes} MiB, etcd {etcd}")
            measure(cluster, report, mebibytes, options)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
