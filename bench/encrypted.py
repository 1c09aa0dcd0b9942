"""Measures the time and the memory of an encrypted, compressed, signed and verified backup.

    python -m bench.encrypted [--rounds 5] [--mebibytes 400]

`backup save` into a directory is compared with `etcdctl snapshot save`, over mutual TLS. The values
are random, which is the worst case: compression leaves nothing less to encrypt and to write.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import sys
from pathlib import Path

from bench.budgets import Budget
from bench.harness import ETCDPILOT, Cost, Report, command_line, cost, in_turns, scratch
from bench.snapshots import MEMORY, TLS_FILES
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.support.local.raw_etcd import Binaries, RawCluster, found_binaries
from lab.support.local.snapshot_lab import fill_in_bulk

SAVE = Budget(1 / 0.6, "a third more each for compression and encryption")
VALUE, KEYS_PER_MEBIBYTE = 5_000, 170  # in etcd's file, with its partly filled pages


def main() -> int:
    parser = command_line(__doc__, rounds=5)
    parser.add_argument("--mebibytes", type=int, default=400)
    options = parser.parse_args()
    report, binaries = Report(), found_binaries()[-1]

    async def measure(folder: Path) -> None:
        quota = ("--quota-backend-bytes=8589934592",)
        async with RawCluster(binaries, folder / "etcd", members=1, tls=True, extra=quota) as etcd:
            files = {name: etcd.folder / file for name, file in TLS_FILES.items()}
            async with CoreClient(
                etcd.endpoints, Tls.from_files(*files.values()), timeout=60
            ) as client:
                await fill_in_bulk(client, options.mebibytes * KEYS_PER_MEBIBYTE, VALUE)
            write_cluster_file(folder, etcd.endpoints[0], files)
            access = [f"--endpoints={etcd.endpoints[0]}", *(f"--{x}={y}" for x, y in files.items())]
            compare_saving(report, binaries, access, folder, options.rounds)
        verified = cost([ETCDPILOT, "backup", "verify", "latest"], cwd=folder)
        report.figure("encrypted backup verify", f"{verified.seconds:.1f} s")
        report.limit("encrypted backup verify, memory", verified.mebibytes, MEMORY, "MiB")

    with scratch() as folder:
        asyncio.run(measure(folder))
    return report.exit_code


def write_cluster_file(folder: Path, endpoint: str, files: dict[str, Path]) -> None:
    files["key"].chmod(0o600)
    document = {
        "name": "bench",
        "hosts": {"kind": "external"},
        "access": {"endpoints": [endpoint], **{name: str(path) for name, path in files.items()}},
        "backup": {"store": str(folder / "store"), "encrypt-to": [public_key_of(new_identity())]},
    }
    (folder / "cluster.yaml").write_text(json.dumps(document))


def compare_saving(
    report: Report, binaries: Binaries, access: list[str], folder: Path, rounds: int
) -> None:
    plain, sizes = folder / "theirs.db", []

    def ours() -> Cost:
        shutil.rmtree(folder / "store", ignore_errors=True)
        return cost([ETCDPILOT, "backup", "save"], cwd=folder)

    def theirs() -> Cost:
        took = cost([binaries.etcdctl, "snapshot", "save", plain, *access], cwd=folder)
        sizes.append(plain.stat().st_size)
        plain.unlink()
        return took

    runs = in_turns(rounds, {"ours": ours, "theirs": theirs})
    (stored,) = folder.glob("store/bench/*.db.zst.age")
    mebibytes = (f"{size / 2**20:.0f} MiB" for size in (sizes[-1], stored.stat().st_size))
    report.figure("snapshot", f"{', stored as '.join(mebibytes)}, etcd {binaries}")
    times = ([run.seconds for run in runs[name]] for name in ("ours", "theirs"))
    report.ratio("encrypted backup save", *times, "etcdctl snapshot save", SAVE)
    most = max(run.mebibytes for run in runs["ours"])
    report.limit("encrypted backup save, memory", most, MEMORY, "MiB")


if __name__ == "__main__":
    sys.exit(main())
