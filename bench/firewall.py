"""Measures how soon the first `apply` names the ports that the hosts' firewalls drop. Needs root on
Linux, for the test hosts. It is compared with the first `apply` on open hosts.

    python -m bench.firewall [--rounds 3]
"""

from __future__ import annotations

import sys
from functools import partial

from bench.budgets import Budget
from bench.harness import RELEASE, Report, command_line, in_turns, scratch, timed
from lab.hosts import Lab
from lab.hosts.company_servers import DROP, close_with_nftables, own_firewalls
from lab.hosts.installations.own_cluster import Site

NAMED_IN_TIME = Budget(15, "two probes that time out, and the search for a route")


def main() -> int:
    options, report = command_line(__doc__, rounds=3).parse_args(), Report()
    with Lab.up(3, purpose="bench") as lab:
        ways = {"closed": partial(refusal, lab), "open": partial(build, lab)}
        runs = in_turns(options.rounds, ways)
    report.ratio("refusal behind a firewall", runs["closed"], runs["open"], "a first apply", None)
    report.limit("refusal behind a firewall, longest", max(runs["closed"]), NAMED_IN_TIME, "s")
    return report.exit_code


def refusal(lab: Lab) -> float:
    lab.clean(3)
    with scratch() as folder, own_firewalls(lab):
        site = Site(lab, folder).init(etcd=RELEASE, bare=True)
        for host in lab.hosts:
            close_with_nftables(host, DROP)
        return timed(partial(require_named_ports, site))


def require_named_ports(site: Site) -> None:
    assert "ports 2379 and 2380" in site.apply(code=3)


def build(lab: Lab) -> float:
    lab.clean(3)
    with scratch() as folder:
        return timed(Site(lab, folder).init(etcd=RELEASE, bare=True).apply)


if __name__ == "__main__":
    sys.exit(main())
