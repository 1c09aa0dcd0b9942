"""The commands about DNS: print the records that a cluster needs, and check them on the hosts."""

from __future__ import annotations

import asyncio
import json
import sys
from typing import TYPE_CHECKING

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.groups import Verbs
from etcdpilot.console.selecting.invocation import FILE, OUTPUT, Invocation, shared
from etcdpilot.console.text import clean
from etcdpilot.model.units import plural
from etcdpilot.rendering import dns_records

if TYPE_CHECKING:
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.reports.dns_answers import NamesObservation


@click.group(cls=Verbs)
def dns() -> None:
    """Print and check the SRV records for a bootstrap through DNS."""


@dns.command("records")
@shared(FILE, OUTPUT)
@click.option("--domain", help="DNS domain.  [default: the one in the cluster file]")
@click.option(
    "--format",
    "kind",
    type=click.Choice(["bind", "dnsmasq", "json"]),
    default="bind",
    show_default=True,
    help="Format of the records.",
)
def print_records(call: Invocation, domain: str | None, kind: str) -> None:
    """Print the SRV records for members and for clients, and the address records of the members."""
    from etcdpilot.workflows.doctor.dns_check import domain_of

    chosen = call.select_cluster()
    domain_name = domain_of(chosen.wanted, domain)
    found = dns_records.records(chosen.wanted, domain_name.domain, domain_name.name)
    if call.wants_json or kind == "json":
        click.echo(json.dumps(dns_records.document(found), indent=2))
    elif kind == "bind":
        click.echo(dns_records.bind_zone(found, domain_name.domain), nl=False)
    else:
        click.echo(dns_records.dnsmasq_lines(found, domain_name.domain), nl=False)


@dns.command()
@shared(FILE, OUTPUT)
@click.option("--domain", help="DNS domain.  [default: the one in the cluster file]")
def check(call: Invocation, domain: str | None) -> None:
    """Compare the records that the cluster needs with those that the hosts' resolvers return. Exits
    with 1 if something is wrong."""
    from etcdpilot.workflows.doctor.dns_check import check_records

    chosen = call.select_cluster()
    observed, found = asyncio.run(check_records(chosen, domain))
    lines = [clean(f"{each}. {each.why}" if each.why else f"{each}") for each in found]
    result = plural(len(found), "problem") if found else "correct"
    asked = ", ".join(observed.resolvers) or "the resolver of this machine"
    lines.append(
        f"{len(observed.targets)} records of members below {observed.domain}, according to {asked}: {result}"
    )
    call.print_report(findings_document(observed, found), "\n".join(lines))
    sys.exit(1 if found else 0)


def findings_document(observed: NamesObservation, found: tuple[Finding, ...]) -> dict[str, object]:
    return {
        "domain": observed.domain,
        "resolvers": list(observed.resolvers),
        "otherwise": [
            fields_of(each, "resolver", "members", "lacks", "adds") for each in observed.otherwise
        ],
        "targets": [
            {"url": each.url, "addresses": list(each.addresses)} for each in observed.targets
        ],
        "findings": [fields_of(each, "rule", "severity", "where", "what", "why") for each in found],
    }
