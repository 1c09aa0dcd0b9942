"""Measures the commands that only read, and compares them with etcdctl. `bench.start` has
their budgets.

    python -m bench.reading [--rounds 21] [--etcd DIRECTORY]

All commands ask the same local cluster of three members with TLS. At the end, one member is
suspended. `--help` is compared with a Python that does nothing.
"""

from __future__ import annotations

import os
import signal
import sys
from functools import partial

from bench.budgets import Budget
from bench.harness import Report, command_line, in_turns, seconds
from bench.local_cluster import Etcdctl, add_etcd_option, etcdpilot_seconds, running_cluster
from lab.support.local.commands import Folder

HELP = Budget(10, "needs only Python and click")
HANGING = Budget(0.2, "one election timeout; etcdctl waits five")
STATUS = "endpoint status --cluster"
# The arguments of etcdpilot, and those of etcdctl.
COMMANDS = (
    ("status", STATUS),
    ("kv get /bench/key", "get /bench/key"),
    ("plan", STATUS),
)


def main() -> int:
    options = add_etcd_option(command_line(__doc__, rounds=21)).parse_args()
    report = Report()
    with running_cluster(options.etcd) as folder:
        etcdctl = Etcdctl.of(folder)
        folder.run("kv", "put", "/bench/key", "value")
        measure_help(report, folder, options.rounds)
        for ours, theirs in COMMANDS:
            ways = {
                "ours": partial(etcdpilot_seconds, folder, *ours.split()),
                "theirs": partial(etcdctl.seconds, *theirs.split()),
            }
            times = in_turns(options.rounds, ways, warm_up=True)
            command = theirs.rpartition(" ")[0]  # without its key or its option
            report.ratio(ours, times["ours"], times["theirs"], f"etcdctl {command}")
        measure_hanging(report, folder, etcdctl, min(options.rounds, 3))
    return report.exit_code


def measure_help(report: Report, folder: Folder, rounds: int) -> None:
    ways = {
        "help": lambda: etcdpilot_seconds(folder, "--help"),
        "python": lambda: seconds([sys.executable, "-c", "pass"]),
    }
    times = in_turns(rounds, ways, warm_up=True)
    report.ratio("--help", times["help"], times["python"], "python -c pass", HELP)


def measure_hanging(report: Report, folder: Folder, etcdctl: Etcdctl, rounds: int) -> None:
    """A follower hangs, so that no election disturbs the rounds."""
    rows = folder.run("status", "-o", "json").document["members"]
    follower = next(row["name"] for row in rows if not row["is_leader"])
    os.kill(folder.members()[follower], signal.SIGSTOP)
    ways = {
        "ours": lambda: etcdpilot_seconds(folder, "status", code=1),
        "theirs": lambda: etcdctl.seconds("endpoint", "status", code=1),
    }
    times = in_turns(rounds, ways)
    work = "status while a member hangs"
    report.ratio(work, times["ours"], times["theirs"], "etcdctl endpoint status", HANGING)


if __name__ == "__main__":
    sys.exit(main())
