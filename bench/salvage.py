"""Measures the time and the memory of `recover data PATH`.

    python -m bench.salvage [--rounds 3] [--mebibytes 2048] [--size 2000]

A real etcd is filled and killed. Its data directory is salvaged as it is, and then with bad pages:
new leaves that the WAL repairs, and also both meta pages and old leaves, which it cannot. Each is
compared with `backup verify` of the sound snapshot.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from pathlib import Path

from bench.budgets import Budget
from bench.harness import ETCDPILOT, Cost, Report, command_line, cost, in_turns, run, scratch
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.salvage.database import root_at
from etcdpilot.libs.salvage.pages import DamagedFile, PlacedLeaf
from lab.support.local.raw_etcd import Binaries, RawCluster, found_binaries
from lab.support.local.snapshot_lab import fill_in_bulk

BUDGET = Budget(10, "also decodes and rewrites each key", "recover data")
MEMORY = Budget(190, "a tenth of a 2 GB host", "memory")  # MiB, which is 200 MB
FLAGS = ("--quota-backend-bytes=8589934592", "--snapshot-count=200")
BATCH = 5000
WAL_FILES = 5  # etcd keeps so many
PAGE = 4096


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--mebibytes", type=int, default=2048)
    parser.add_argument("--size", type=int, default=2000, help="of a value")
    options = parser.parse_args()
    report, binaries = Report(), found_binaries()[-1]
    with scratch() as folder:
        keys = asyncio.run(fill(binaries, folder, options.mebibytes << 20, options.size))
        size = (folder / "sound.db").stat().st_size
        report.figure("database", f"{size / 2**20:.0f} MiB, {keys} keys, etcd {binaries}")
        measure(report, folder, keys, options.rounds)
    return report.exit_code


async def fill(binaries: Binaries, folder: Path, wanted: int, size: int) -> int:
    """Leaves data/ and sound.db in the folder. Returns the number of keys."""
    async with RawCluster(binaries, folder / "etcd", members=1, tls=False, extra=FLAGS) as etcd:
        async with CoreClient(etcd.endpoints, timeout=120) as client:
            member, batches = client.at(etcd.endpoints[0]), 0
            while (await member.maintenance.status()).db_size < wanted:
                prefix = f"/registry/pods/namespace-{batches * 7919 % 10007:05}/name-of-a-pod-"
                await fill_in_bulk(client, BATCH, size, prefix=prefix, seed=batches)
                batches += 1
            await client.kv.compact((await client.kv.put("/last", "1")).header.revision // 2)
            save = [
                binaries.etcdctl,
                "snapshot",
                "save",
                folder / "sound.db",
                "--command-timeout=1h",
            ]
            await asyncio.to_thread(run, [*save, f"--endpoints={etcd.endpoints[0]}"])
        etcd.members["a"].kill()
        (etcd.folder / "a.etcd").rename(folder / "data")
    for old in sorted((folder / "data/member/wal").glob("*.wal"))[:-WAL_FILES]:
        old.unlink()  # as etcd does every 30 s
    return batches * BATCH + 1


def measure(report: Report, folder: Path, keys: int, rounds: int) -> None:
    database = folder / "data/member/snap/db"
    leaves = leaves_of(database)
    stages = {
        "sound": [],
        "10 new leaves": leaves[-len(leaves) // 50 :: len(leaves) // 500][:10],
        "and the meta pages and 10 old leaves": [0, 1, *leaves[:: len(leaves) // 25][:10]],
    }
    for name, pages in stages.items():
        with database.open("r+b") as file:
            for page in pages:
                os.pwrite(file.fileno(), bytes(PAGE), page * PAGE)
        compare(report, folder, name, rounds)
        found = json.loads((folder / "result.json").read_text())
        report.detail(f"{name}, keys", str(found["keys"]))
        is_repairable = 0 not in pages
        assert found["complete"] == is_repairable and keys - found["keys"]["certain"] <= (
            0 if is_repairable else 200
        )


def compare(report: Report, folder: Path, name: str, rounds: int) -> None:
    def salvage() -> Cost:
        for earlier in folder.glob("out.db*"):
            earlier.unlink()
        words = [ETCDPILOT, "recover", "data", "data", "--out", "out.db", "-o", "json"]
        return cost(["sh", "-c", 'exec "$@" > result.json', "sh", *words], cwd=folder, code=None)

    ways = {
        "ours": salvage,
        "verify": lambda: cost([ETCDPILOT, "backup", "verify", "./sound.db"], cwd=folder),
    }
    runs = in_turns(rounds, ways)
    ours, verify = ([each.seconds for each in runs[way]] for way in ways)
    report.ratio(f"recover data, {name}", ours, verify, "backup verify", BUDGET)
    report.limit(f"{name}, memory", max(each.mebibytes for each in runs["ours"]), MEMORY, "MiB")


def leaves_of(database: Path) -> list[int]:
    """Those of the keys, the oldest first."""
    file = DamagedFile(database)
    root = root_at(file, max(filter(None, file.metas), key=lambda each: each.transaction).root)
    assert root is not None
    pages = [
        x.number for x in file.bucket_leaves(root.buckets[b"key"]) if isinstance(x, PlacedLeaf)
    ]
    file.close()
    return pages


if __name__ == "__main__":
    sys.exit(main())
