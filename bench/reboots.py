"""Reboots three test hosts in turn, between `member stop` and `member start`, during 200 writes a
second. Needs root on Linux, for the test hosts.

    python -m bench.reboots [--rounds 3]
"""

from __future__ import annotations

import sys

from bench.harness import Report, command_line, scratch
from bench.writing import on_hosts, report_clients
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site
from lab.hosts.site import Site as LabSite


def reboot_in_turn(site: LabSite) -> None:
    for number, host in enumerate(site.lab.hosts):
        site.run("member", "stop", f"etcd-{number}", "--yes")
        host.reboot()
        assert host.show("etcd", "ActiveState") == "inactive"
        site.run("member", "start", f"etcd-{number}", "--yes")


def main() -> int:
    options = command_line(__doc__, rounds=3).parse_args()
    report = Report()
    with Lab.up(3, purpose="reboots") as lab, scratch() as folder:
        site = Site(lab, folder).init()
        site.apply()
        runs = [on_hosts(site, reboot_in_turn) for _ in range(options.rounds)]
    report_clients(report, "three reboots", runs)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
