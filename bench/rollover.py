"""Renews the certificates of three test hosts and rotates their CAs during 200 writes a second, and
measures what a writer and a watcher notice. Needs root on Linux, for the test hosts.

    python -m bench.rollover [--rounds 3]

The writer reads its certificates again when they change. Ten seconds without a change show which
pauses the machine itself causes.
"""

from __future__ import annotations

import sys
import time

from bench.harness import Report, command_line, in_turns, scratch, spread
from bench.writing import on_hosts, report_clients
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site


def main() -> int:
    options = command_line(__doc__, rounds=3).parse_args()
    with Lab.up(3, purpose="rollover") as lab, scratch() as folder:
        site = Site(lab, folder / "site").init()
        site.apply()
        ways = {
            "no change": lambda: on_hosts(site, lambda _: time.sleep(10)),
            "pki renew": lambda: on_hosts(site, renew),
            "pki rotate-ca": lambda: on_hosts(site, rotate),
        }
        runs = in_turns(options.rounds, ways)
    report = Report()
    pause = max(run.pause for run in runs.pop("no change"))
    report.figure("no change, longest pause", f"{pause:.0f} ms")
    for work, rounds in runs.items():
        report.figure(work, spread([run.seconds for run in rounds]))
        report_clients(report, work, rounds)
    return report.exit_code


def renew(site: Site) -> None:
    site.run("pki", "renew", "--yes")


def rotate(site: Site) -> None:
    site.run("pki", "rotate-ca", "--yes", "--again")


if __name__ == "__main__":
    sys.exit(main())
