"""The commands about DNS: print the records that a cluster needs, and check them on the hosts."""

from __future__ import annotations

import asyncio
import json
import sys
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import Verbs
from etcdpilot.console.selecting import select_cluster, with_file, with_output
from etcdpilot.console.text import clean, plural
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.cluster import ClusterSpec, Dns
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.console.selecting import SelectedCluster
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.names import NamesObservation


@click.group(cls=Verbs)
def dns() -> None:
    """Print and check the SRV records for a bootstrap through DNS."""


@dns.command("records")
@with_file
@with_output
@click.option("--domain", default=None, help="DNS domain.  [default: the one in the cluster file]")
@click.option(
    "--format",
    "kind",
    type=click.Choice(["bind", "dnsmasq", "json"]),
    default="bind",
    show_default=True,
    help="Format of the records.",
)
def print_records(
    file: str | None, state: str | None, output: str, domain: str | None, kind: str
) -> None:
    """Print the SRV records for members and for clients, and the address records of the members."""
    from etcdpilot.rendering import dns_records

    chosen = select_cluster(file, state)
    domain_name = domain_of(chosen.wanted, domain)
    found = dns_records.records(chosen.wanted, domain_name.domain, domain_name.name)
    if output == "json" or kind == "json":
        click.echo(json.dumps(dns_records.document(found), indent=2))
    elif kind == "bind":
        click.echo(dns_records.bind_zone(found, domain_name.domain), nl=False)
    else:
        click.echo(dns_records.dnsmasq_lines(found, domain_name.domain), nl=False)


@dns.command()
@with_file
@with_output
@click.option("--domain", default=None, help="DNS domain.  [default: the one in the cluster file]")
def check(file: str | None, state: str | None, output: str, domain: str | None) -> None:
    """Compare the records that the cluster needs with those that the hosts' resolvers return. Exits
    with 1 if something is wrong."""
    chosen = select_cluster(file, state)
    observed, found = asyncio.run(check_records(chosen, domain))
    if output == "json":
        click.echo(json.dumps(findings_document(observed, found), indent=2))
    else:
        for each in found:
            click.echo(clean(f"{each}. {each.why}" if each.why else f"{each}"))
        asked = ", ".join(observed.resolvers) or "the resolver of this machine"
        click.echo(
            f"{len(observed.targets)} records of members below {observed.domain}, according to {asked}: {result_text(found)}"
        )
    sys.exit(1 if found else 0)


def result_text(found: tuple[Finding, ...]) -> str:
    return f"{plural(len(found), 'problem')}" if found else "correct"


def findings_document(observed: NamesObservation, found: tuple[Finding, ...]) -> dict[str, object]:
    return {
        "domain": observed.domain,
        "resolvers": list(observed.resolvers),
        "otherwise": [
            {
                "resolver": each.resolver,
                "members": each.members,
                "lacks": each.lacks,
                "adds": each.adds,
            }
            for each in observed.otherwise
        ],
        "targets": [
            {"url": each.url, "addresses": list(each.addresses)} for each in observed.targets
        ],
        "findings": [
            {
                "rule": each.rule,
                "severity": each.severity.value,
                "where": each.where,
                "what": each.what,
                "why": each.why,
            }
            for each in found
        ],
    }


async def check_records(
    chosen: SelectedCluster, domain: str | None
) -> tuple[NamesObservation, tuple[Finding, ...]]:
    from dataclasses import replace

    from etcdpilot.observing.names import look_at_names
    from etcdpilot.planning.names import name_findings
    from etcdpilot.workflows import opening

    wanted = replace(chosen.wanted, bootstrap=domain_of(chosen.wanted, domain))
    async with opening.open_cluster(wanted, chosen.state, chosen.warnings) as context:
        observed = await look_at_names(context.wanted, context.hosts)
        return observed, (
            *name_findings(context.wanted, observed),
            *await opening.certificate_name_findings(context),
        )


def print_new_records(chosen: SelectedCluster, after: str, name: str, seconds: float) -> None:
    """Print the DNS records that a new member needs, and wait up to `seconds` for them. Raises
    Refused if they do not appear.

    The member can join without its SRV record, because it gets the member list from the cluster.
    But names in its URLs must resolve, and clients that find the cluster through DNS need the
    record.
    """
    from dataclasses import replace

    from etcdpilot.clusterfile.load import load
    from etcdpilot.rendering import dns_records

    spec = load(after, str(chosen.file), str(chosen.file.parent.absolute())).spec
    domain = domain_of(spec, None)
    found = dns_records.records(
        replace(spec, members=(spec.member(name),)), domain.domain, domain.name
    )
    click.echo(f"Create these DNS records for {name}:", err=True)
    click.echo(dns_records.bind_zone(found, domain.domain), nl=False, err=True)
    if seconds > 0:
        asyncio.run(wait_for(chosen, spec, name, seconds))


async def wait_for(chosen: SelectedCluster, spec: ClusterSpec, name: str, seconds: float) -> None:
    from dataclasses import replace

    from etcdpilot.model.errors import Refused
    from etcdpilot.observing.names import look_at_names
    from etcdpilot.planning.names import peers_in_dns
    from etcdpilot.workflows import opening

    alone = replace(spec, members=(spec.member(name),))
    async with opening.open_cluster(chosen.wanted, chosen.state, chosen.warnings) as context:
        began = context.clock.monotonic()
        # Ask the hosts of the other members: they must find the new one, and the name of its own
        # host may not resolve yet.
        while True:
            observed = await look_at_names(alone, context.hosts, context.wanted.members)
            if name in peers_in_dns(alone, observed) and all(
                each.silent for each in observed.otherwise
            ):
                return
            if context.clock.monotonic() - began > seconds:
                raise Refused(
                    f"The DNS records of {name} did not appear within {seconds:.0f} s.",
                    why="The resolvers that the members' hosts use do not return them.",
                    remedy=Remedy(
                        "Run the same command again when they are there. To see what is missing:",
                        Command("dns check"),
                    ),
                )
            await context.clock.sleep(0.5)


def domain_of(wanted: ClusterSpec, domain: str | None) -> Dns:
    """The domain of the command line, else of the cluster file. Raises SpecError without either."""
    if domain:
        return Dns(domain, "")
    if isinstance(wanted.bootstrap, Dns):
        return wanted.bootstrap
    raise SpecError(
        "No DNS domain is set in the cluster file.",
        remedy="Add it:\n    bootstrap: {dns: {domain: example.com}}\nor pass --domain example.com.",
    )
