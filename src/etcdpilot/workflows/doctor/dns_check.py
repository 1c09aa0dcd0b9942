"""Looks for the DNS records that a cluster needs, with the resolvers of its hosts."""

from __future__ import annotations

from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.dns_answers import NamesObservation
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Dns
from etcdpilot.observing.dns_lookups import look_at_names
from etcdpilot.planning.checks.dns_checks import name_findings, peers_in_dns
from etcdpilot.workflows.change import planning_input

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster import Cluster


async def check_records(
    chosen: Cluster, domain: str | None
) -> tuple[NamesObservation, tuple[Finding, ...]]:
    """Look up the cluster's DNS discovery records from its hosts. Return them, and the findings.

    `domain` takes the place of the one in the cluster file. The findings also name the SANs that
    discovery needs, and that the installed certificates lack.
    """

    wanted = replace(chosen.wanted, bootstrap=domain_of(chosen.wanted, domain))
    async with replace(chosen, wanted=wanted).open() as context:
        observed = await look_at_names(context.wanted, context.hosts)
        return observed, (
            *name_findings(context.wanted, observed),
            *await planning_input.certificate_name_findings(context),
        )


async def wait_for(chosen: Cluster, spec: ClusterSpec, name: str, seconds: float) -> None:
    """Wait until the hosts of the present members find the SRV record of the new member `name`.

    `spec` is the cluster with that member. All hosts that answer must see the same records. Raises
    Refused after `seconds`.
    """

    alone = replace(spec, members=(spec.member(name),))
    async with chosen.open() as context:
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
                    code="DNS-001",
                )
            await context.clock.sleep(0.5)


def domain_of(wanted: ClusterSpec, domain: str | None) -> Dns:
    """Return the DNS discovery settings for `domain`, or without one, those of the cluster file.

    Raises SpecError if neither names a domain.
    """
    if domain:
        return Dns(domain, "")
    if isinstance(wanted.bootstrap, Dns):
        return wanted.bootstrap
    raise SpecError(
        "No DNS domain is set in the cluster file.",
        remedy="Add it:\n    bootstrap: {dns: {domain: example.com}}\nor pass --domain example.com.",
    )
