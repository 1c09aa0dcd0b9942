"""Measures `backup stream`, and compares a rebuild with a replay through etcd.

    python -m bench.stream [--revisions 200000]

The recorder compresses, encrypts and signs, and reaches etcd with TLS. The replay sends one
transaction for each revision to an etcd without fsync, as other tools do. It is also the oracle:
both must give the same keys.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from bench.budgets import MB_PER_MIB, Budget
from bench.encrypted import write_cluster_file
from bench.harness import (
    ETCDPILOT,
    Report,
    command_line,
    cost,
    plain_environment,
    positive,
    run,
    scratch,
)
from bench.snapshots import TLS_FILES
from etcdpilot.etcd.api.txn import Put
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from lab.support.local.raw_etcd import RawCluster, found_binaries, kill_with_parent
from lab.support.local.snapshot_lab import fill_in_bulk

DELAY = Budget(5, "a disaster loses only seconds")
PROCESSOR = Budget(0.5, "2,000 writes a second on one core", "processor time")
MEMORY = Budget(100, "fits a sidecar of 128 MiB", "memory")
REBUILD = Budget(1 / 50, "an hour's replay in about a minute")
KEYS, WRITERS, PROBES, BASES = 5000, 16, 10, 4
STEADY, STEADY_RATE = 3000, 300  # events that come one by one, which costs most
RECORDER = (*kill_with_parent(), ETCDPILOT, "backup", "stream")
NO_FSYNC = "--unsafe-no-fsync"


def main() -> int:
    parser = command_line(__doc__, rounds=1)
    parser.add_argument("--revisions", type=positive, default=200_000, help="default: 200000")
    options = parser.parse_args()
    report = Report()

    async def measure(folder: Path) -> None:
        async with without_fsync(folder / "etcd", tls=True) as etcd:
            files = {name: etcd.folder / file for name, file in TLS_FILES.items()}
            write_cluster_file(folder, etcd.endpoints[0], files)
            tls = Tls.from_files(*files.values())
            async with CoreClient(etcd.endpoints, tls, timeout=120) as client:
                await measure_recorder(report, client, folder, options.revisions)
                await measure_rebuild(report, client, folder, options.revisions, options.rounds)
                await measure_new_bases(report, client, folder)

    with scratch() as folder:
        asyncio.run(measure(folder))
    return report.exit_code


def without_fsync(folder: Path, *, tls: bool) -> RawCluster:
    return RawCluster(found_binaries()[-1], folder, members=1, tls=tls, extra=(NO_FSYNC,))


def change(number: int) -> Put:
    return Put(f"/k/{number % KEYS:05d}", f"{number:032d}")


async def measure_recorder(report: Report, client: CoreClient, folder: Path, total: int) -> None:
    async def write(numbers: range, pause: float = 0) -> None:
        for number in numbers:
            await client.kv.put(change(number).key, change(number).value)
            await asyncio.sleep(pause)

    async def delay_of_a_write() -> float:
        revision = (await client.kv.put("/probe", "")).header.revision
        began = time.monotonic()
        while newest_revision(folder / "store") < revision:
            assert recorder.poll() is None and time.monotonic() < began + 120
            await asyncio.sleep(0.02)
        return time.monotonic() - began

    async def probe() -> list[float]:
        return [await delay_of_a_write() for _ in range(PROBES)]

    steady = min(STEADY, total // 2)
    with subprocess.Popen(
        RECORDER, cwd=folder, env=plain_environment(), stdout=subprocess.DEVNULL
    ) as recorder:
        try:
            await delay_of_a_write()
            start = processor_seconds(recorder.pid)
            await write(range(steady), 1 / STEADY_RATE)
            middle = processor_seconds(recorder.pid)
            writers = (write(range(steady + each, total, WRITERS)) for each in range(WRITERS))
            delays, *_ = await asyncio.gather(probe(), *writers)
            delays.append(await delay_of_a_write())
            end, peak = processor_seconds(recorder.pid), peak_mebibytes(recorder.pid)
        finally:
            recorder.send_signal(signal.SIGTERM)
    report.limit("a write is in the store after", max(delays), DELAY, "s")
    report.limit(
        "recorder, one write at a time", 1000 * (middle - start) / steady, PROCESSOR, "ms per event"
    )
    report.limit(
        f"recorder, {WRITERS} writers",
        1000 * (end - middle) / (total - steady),
        PROCESSOR,
        "ms per event",
    )
    report.limit("memory of the recorder", peak * MB_PER_MIB, MEMORY, "MB")


async def measure_rebuild(
    report: Report, client: CoreClient, folder: Path, total: int, rounds: int
) -> None:
    """The command also starts, checks the base and the hash, and reads a key from the result."""
    words = [ETCDPILOT, "kv", "get", "--at", "latest"]
    costs = [cost([*words, "/probe"], cwd=folder) for _ in range(rounds)]
    rebuilt = run([*words, "/", "--prefix", "-o", "json"], cwd=folder)
    report.detail("the rebuild", " ".join(rebuilt.stderr.decode().split()))
    last = (await client.kv.range("/")).header.revision
    changes = []
    async with client.watch("/", prefix=True, start_revision=2) as events:
        async for event in events:
            changes.append(Put(event.kv.key, event.kv.value))
            if event.revision == last:
                break
    target = without_fsync(folder / "replay", tls=False)
    async with target, CoreClient(target.endpoints, timeout=120) as replaying:
        await replaying.kv.get("/")
        began = time.perf_counter()
        for each in changes:
            await replaying.kv.txn((), [each])
        replay = time.perf_counter() - began
        replayed = [
            (x.key.decode(), x.value.decode(), x.mod_revision, x.version)
            async for x in replaying.kv.scan()
        ]
    fields = ("key_text", "value_text", "mod_revision", "version")
    assert [tuple(map(each.get, fields)) for each in json.loads(rebuilt.stdout)["kvs"]] == replayed
    ours = [each.seconds for each in costs]
    report.ratio(f"rebuild of {total:,} revisions", ours, [replay], "a replay", REBUILD)
    report.limit(
        "memory of the rebuild", max(x.mebibytes for x in costs) * MB_PER_MIB, MEMORY, "MB"
    )


async def measure_new_bases(report: Report, client: CoreClient, folder: Path) -> None:
    """The worst case for memory. Each new role brings a base, whose buffers must not add up."""
    await fill_in_bulk(client, 8000, 5000)
    with subprocess.Popen(
        RECORDER, cwd=folder, env=plain_environment(), stdout=subprocess.PIPE
    ) as recorder:
        assert recorder.stdout is not None
        try:
            for number in range(BASES):
                await client.auth.add_role(f"role-{number}")
                next(line for line in recorder.stdout if b"as a new base" in line)
            peak = peak_mebibytes(recorder.pid)
        finally:
            recorder.kill()
    report.limit(f"recorder, {BASES} bases and 40 MB to catch up", peak * MB_PER_MIB, MEMORY, "MB")


def newest_revision(store: Path) -> int:
    newest = max(store.glob("*.stream/*/*.seg"), default=None)
    if newest is None:
        return 0
    with newest.open("rb") as file:
        return int(json.loads(file.readline())["last"])


def processor_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_mebibytes(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


if __name__ == "__main__":
    sys.exit(main())
