"""Measures `doctor` for three members with TLS, without and with access to the hosts, and compares
it with `etcdctl endpoint status`.

    python -m bench.doctor [--rounds 21] [--etcd DIRECTORY]
"""

from __future__ import annotations

import sys

from bench.harness import Report, command_line, in_turns
from bench.local_cluster import Etcdctl, add_etcd_option, etcdpilot_seconds, running_cluster

BUDGETS = {"doctor --endpoints": 10, "doctor": 40}


def main() -> int:
    options = add_etcd_option(command_line(__doc__, rounds=21)).parse_args()
    with running_cluster(options.etcd) as folder:
        etcdctl = Etcdctl.of(folder)
        access = [
            f"--{name}={etcdctl.environment[f'ETCDCTL_{name.upper()}']}"
            for name in ("endpoints", "cacert", "cert", "key")
        ]
        ways = {
            "etcdctl": lambda: etcdctl.seconds("endpoint", "status"),
            "doctor --endpoints": lambda: etcdpilot_seconds(folder, "doctor", *access),
            "doctor": lambda: etcdpilot_seconds(folder, "doctor"),
        }
        times = in_turns(options.rounds, ways, warm_up=True)
    report = Report()
    for work, budget in BUDGETS.items():
        report.ratio(work, times[work], times["etcdctl"], "etcdctl endpoint status", budget)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
