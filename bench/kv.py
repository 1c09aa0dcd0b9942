"""Measures `kv export` and `kv import`, and compares them with etcdctl.

    python -m bench.kv [--rounds 3]

etcdctl cannot import keys. So it gets transactions of 128 writes each, as a user's script would
send them.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

from bench.harness import ETCDPILOT, Report, command_line, in_turns, run, scratch, seconds
from lab.support.local.raw_etcd import RawCluster, found_binaries

KEYS, SIZE, IN_ONE = 20_000, 100, 128


def main() -> int:
    options = command_line(__doc__, rounds=3).parse_args()
    report, binaries = Report(), found_binaries()[-1]
    report.figure("keys", f"{KEYS:,} of {SIZE} bytes, etcd {binaries}")

    async def measure(folder: Path) -> None:
        async with RawCluster(binaries, folder / "etcd", members=1, tls=False) as cluster:
            compare(report, binaries.etcdctl, cluster.endpoints[0], folder, options.rounds)

    with scratch() as folder:
        asyncio.run(measure(folder))
    return report.exit_code


def compare(report: Report, program: Path, url: str, folder: Path, rounds: int) -> None:
    etcdctl, file = [program, f"--endpoints={url}"], folder / "export"
    export = [ETCDPILOT, "kv", "export", "/", f"--endpoints={url}"]

    def by_script() -> float:
        run([*etcdctl, "del", "--prefix", "/"])
        return sum(seconds([*etcdctl, "txn"], stdin=script) for script in transactions())

    def by_import() -> float:
        run([*etcdctl, "del", "--prefix", "/"])
        return seconds([ETCDPILOT, "kv", "import", file, f"--endpoints={url}"], cwd=folder)

    by_script()
    file.write_bytes(run(export, cwd=folder).stdout)
    reading = {
        "ours": lambda: seconds(export, cwd=folder),
        "theirs": lambda: seconds([*etcdctl, "get", "--prefix", "/"]),
    }
    times = in_turns(rounds, reading)
    report.ratio("kv export", times["ours"], times["theirs"], "etcdctl get --prefix")
    times = in_turns(rounds, {"ours": by_import, "theirs": by_script})
    report.ratio("kv import", times["ours"], times["theirs"], "etcdctl txn")


def transactions() -> list[bytes]:
    """Input for `etcdctl txn`: comparisons, an empty line, what to do if they hold, an empty line,
    what to do otherwise."""
    puts = [f"put /k/{number:06d} {'x' * SIZE}" for number in range(KEYS)]
    return [
        ("\n" + "\n".join(puts[at : at + IN_ONE]) + "\n\n\n").encode()
        for at in range(0, KEYS, IN_ONE)
    ]


if __name__ == "__main__":
    sys.exit(main())
