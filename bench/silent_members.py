"""Measures `doctor` while one, two or all three members hang, or cannot be reached. The slowest
counts. Hosts have TLS, and the chart has a password. Needs root on Linux.

    python -m bench.silent_members [--rounds 1] [--only PLATFORM ...]
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager

from bench.budgets import Budget
from bench.harness import Report, command_line, run
from bench.outage_clusters import PLATFORMS, OutageCluster, platform
from bench.outage_timeline import MEMBERS, Timeline
from lab.hosts import why_not
from lab.support.frozen import frozen

LIMIT = Budget(10, "two timeouts of a client")
POD_LIMIT = Budget(15, "the same, plus port forwarding")
ELECTION_SECONDS = 3


@contextmanager
def unreachable(pid: int) -> Iterator[None]:
    """Drop all packets to the host, the container or the pod of a process."""
    nft = ["nsenter", "--net", "--target", str(pid), "nft"]
    run([*nft, "table inet cut { chain in { type filter hook input priority 0; policy drop; }; }"])
    try:
        yield
    finally:
        run([*nft, "delete table inet cut"])


def slowest(
    cluster: OutageCluster,
    fault: Callable[[int], AbstractContextManager[None]],
    commands: list[list[str]],
    report: Report,
) -> float:
    times = []
    with ExitStack() as faults:
        for count, pid in enumerate([cluster.pid(each) for each in MEMBERS], 1):
            faults.enter_context(fault(pid))
            time.sleep(ELECTION_SECONDS)
            for words in commands:
                timeline = Timeline().follow(words, **cluster.how)
                assert timeline.code and "Traceback" not in timeline.drawn(), timeline.drawn()
                report.detail(f"{' '.join(words[1:3])}, {count} of 3", f"{timeline.ended:.1f} s")
                times.append(timeline.ended)
    return max(times)


def main() -> int:
    parser = command_line(__doc__, rounds=1)
    parser.add_argument("--only", nargs="+", choices=PLATFORMS[1:], default=PLATFORMS[1:])
    options, report = parser.parse_args(), Report()
    if reason := why_not():
        report.figure("doctor in an outage", f"not measured: {reason}")
        return 0
    for name in options.only:
        more = {"has_tls": True} if name == "hosts" else {}
        with platform(name) as build, build(0, **more) as cluster:
            commands = [cluster.command("doctor")]
            if name == "hosts":
                commands.append([*commands[0], "--host", *(x.address for x in cluster.lab.hosts)])
            for word, fault in {"hung": frozen, "unreachable": unreachable}.items():
                took = slowest(cluster, fault, commands * options.rounds, report)
                limit = POD_LIMIT if name == "chart" else LIMIT
                report.limit(f"doctor, {name}, {word} members", took, limit, "s")
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
