"""Measures a rolling restart of three local members during 200 writes a second, and compares it
with a script.

    python -m bench.rolling [--rounds 3]

The script sends SIGTERM to one member after the other, starts it again and waits until it is
healthy. It does not move the leader, and does not check the other members.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Callable

from bench.harness import Report, command_line, in_turns, run, until_it_succeeds
from bench.local_cluster import etcdpilot_command
from bench.writing import Noticed, beside_a_writer, report_rolling
from etcdpilot.testing.local_cluster import LocalCluster


def main() -> int:
    options = command_line(__doc__, rounds=3).parse_args()
    with LocalCluster(timers="default") as cluster:
        restart = etcdpilot_command(cluster, "restart", "--yes")
        ways = {
            "ours": lambda: measure(cluster, lambda: run(restart)),
            "script": lambda: measure(cluster, lambda: by_script(cluster)),
        }
        runs = in_turns(options.rounds, ways)
    report = Report()
    report_rolling(report, "local restart", runs["ours"], runs["script"])
    return report.exit_code


def by_script(cluster: LocalCluster) -> None:
    for member in cluster.members:
        asyncio.run(cluster._host(member.name).restart(""))
        environment = cluster.environment | {"ETCDCTL_ENDPOINTS": member.client_url}
        until_it_succeeds([cluster.etcdctl, "endpoint", "health"], env=environment)


def measure(cluster: LocalCluster, change: Callable[[], object]) -> Noticed:
    def term() -> int:
        return max(row.raft_term or 0 for row in cluster.status().members)

    return beside_a_writer(change, cluster.endpoints, cluster.directory, subprocess.Popen, term)


if __name__ == "__main__":
    sys.exit(main())
