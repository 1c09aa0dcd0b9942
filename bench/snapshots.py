"""Measures the time and the memory of `backup save` and `backup verify`.

    python -m bench.snapshots [--rounds 5] [--keys 100000] [--size 5000] [--plain]

The cluster uses mutual TLS, unless `--plain` is given. `backup save`, which also verifies the
snapshot, is compared with `etcdctl snapshot save`, which does not. `backup verify` is compared with
`etcdutl snapshot status`, which checks no checksum, and with `sha256sum`, which checks nothing
else.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

from bench.budgets import Budget
from bench.harness import ETCDPILOT, Cost, Report, Words, command_line, cost, in_turns, scratch
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from lab.support.local.raw_etcd import Binaries, RawCluster, found_binaries
from lab.support.local.snapshot_lab import fill_in_bulk

SAVE = Budget(1.3, "the same stream through Python, and its checks")
VERIFY = Budget(1.4, "the same pages, plus a SHA-256")
MEMORY = Budget(
    150, "Python and buffers, never the snapshot", "memory"
)  # MiB, for a snapshot of any size
STATUS = "etcdutl snapshot status"
TLS_FILES = {"cacert": "ca.pem", "cert": "client.pem", "key": "client-key.pem"}


def main() -> int:
    parser = command_line(__doc__, rounds=5)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--size", type=int, default=5_000)
    parser.add_argument("--plain", action="store_true", help="without TLS")
    options = parser.parse_args()
    report, binaries = Report(), found_binaries()[-1]

    async def measure(folder: Path) -> None:
        quota, tls = ("--quota-backend-bytes=8589934592",), not options.plain
        async with RawCluster(binaries, folder / "etcd", members=1, tls=tls, extra=quota) as etcd:
            files = {name: etcd.folder / file for name, file in TLS_FILES.items() if tls}
            credentials = Tls.from_files(*files.values()) if tls else None
            async with CoreClient(etcd.endpoints, credentials, timeout=30) as client:
                await fill(client, options.keys, options.size)
            access = [f"--endpoints={etcd.endpoints[0]}"]
            access += [f"--{name}={path}" for name, path in files.items()]
            saved = compare_saving(report, binaries, access, folder, options.rounds)
        compare_verifying(report, binaries, saved, options.rounds)

    with scratch() as folder:
        asyncio.run(measure(folder))
    return report.exit_code


async def fill(client: CoreClient, keys: int, size: int) -> None:
    """With a compaction and with keys that were overwritten."""
    await fill_in_bulk(client, keys, size)
    await client.kv.compact((await client.kv.put("/last", "1")).header.revision // 2)
    await fill_in_bulk(client, keys // 20, size, seed=2)


def compare_saving(
    report: Report, binaries: Binaries, access: Words, folder: Path, rounds: int
) -> Path:
    """Returns the file that etcdpilot has saved."""

    def save(name: str, *words: str | Path) -> Cost:
        for earlier in folder.glob(f"{name}.*"):
            earlier.unlink()
        return cost([*words, folder / f"{name}.db", *access], cwd=folder)

    ways = {
        "ours": lambda: save("ours", ETCDPILOT, "backup", "save"),
        "theirs": lambda: save("theirs", binaries.etcdctl, "snapshot", "save"),
    }
    runs, saved = in_turns(rounds, ways), folder / "ours.db"
    report.figure("snapshot", f"{saved.stat().st_size / 2**20:.0f} MiB, etcd {binaries}")
    ours, theirs = ([run.seconds for run in runs[name]] for name in ways)
    report.ratio("backup save", ours, theirs, "etcdctl snapshot save", SAVE)
    report.limit("backup save, memory", max(run.mebibytes for run in runs["ours"]), MEMORY, "MiB")
    return saved


def compare_verifying(report: Report, binaries: Binaries, saved: Path, rounds: int) -> None:
    ways = {
        "ours": lambda: cost([ETCDPILOT, "backup", "verify", saved], cwd=saved.parent),
        "sha256sum": lambda: cost(["sha256sum", saved]),
        STATUS: lambda: cost([binaries.etcdutl or binaries.etcdctl, "snapshot", "status", saved]),
    }
    runs = in_turns(rounds, ways)
    ours = runs.pop("ours")
    for name, theirs in runs.items():
        times = ([run.seconds for run in each] for each in (ours, theirs))
        report.ratio("backup verify", *times, name, VERIFY if name == STATUS else None)
    report.limit("backup verify, memory", max(run.mebibytes for run in ours), MEMORY, "MiB")


if __name__ == "__main__":
    sys.exit(main())
