"""Checks the hosts of new members before anything is installed, and names all problems at once.

`check hosts` runs the same checks, and adds measurements. What the observation of a host shows
already, such as missing tools or a port in use, is refused by the planner.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from copy import replace
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.diagnosing.new_hosts import precondition_findings
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import (
    FOREIGN_ADDRESS,
    MEMBERS_WOULD_DISTRUST,
    NEEDED_HOST_UNREACHABLE,
)
from etcdpilot.model.findings import Finding
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.finding_groups import folded, merged
from etcdpilot.model.reports.host_checks import HERE, HostConditions, Link
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.steps.step_facts import DataEffect, Trait, affected, hosts_with_trait
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.observing import new_hosts
from etcdpilot.observing.dns_lookups import host_of
from etcdpilot.observing.probes import open_ports
from etcdpilot.platforms.platform_registry import platform_of

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext


class CheckedHosts(Struct, frozen=True):
    findings: tuple[Finding, ...]
    links: tuple[Link, ...]


async def check_preconditions(
    new: Sequence[MemberSpec],
    peers: Sequence[MemberSpec],
    context: ClusterContext,
    conditions: Sequence[HostConditions],
    *,
    from_here: bool = False,
) -> CheckedHosts:
    """Probe the ports between the `new` members and their `peers`, and judge all that is known.

    `from_here` adds the peer ports as this machine sees them, which only diagnoses need.
    """
    hosts, names = context.hosts, [member.name for member in new]
    async with new_hosts.listening((*new, *peers), conditions, hosts) as accepting:
        links, _ = await asyncio.gather(
            new_hosts.probe_links(new, peers, accepting, hosts), hosts.routes.try_all(names)
        )
        tunnels = [each for each in hosts.routes.needed if each.member in names]
        routed = {each.member for each in tunnels}
        direct = [member for member in new if from_here and member.name not in routed]
        links += tuple(await asyncio.gather(*(link_from_here(x, accepting) for x in direct)))
    firewalls = await new_hosts.read_firewalls(
        links, (*context.wanted.members, *new, *peers), hosts
    )
    peer_ports = {each.name: open_ports.peer_port(each) for each in (*new, *peers)}
    findings = precondition_findings.findings(conditions, links, firewalls, peer_ports, tunnels)
    return CheckedHosts(findings, links)


async def link_from_here(target: MemberSpec, accepting: new_hosts.Accepting) -> Link:
    ports = await open_ports.probed(open_ports.from_here, target, accepting)
    return Link(HERE, target.name, host_of(target), blocked=ports.blocked)


async def with_preconditions(plan: Plan, context: ClusterContext) -> Plan:
    """Refuse the plan if a host could not run its new member, or could not enter its directories.

    Only members that are new, or that vote and stay, count as peers.
    """
    wanted = context.wanted
    if wanted.abilities.follows_manager:
        return plan
    steps = plan.bare_steps
    joining = joining_members(plan, context)
    restored = affected(steps, DataEffect.RESTORES)
    examined = joining | restored | with_new_unit(steps, wanted)
    if not examined:
        return plan

    voting = [x for x in wanted.members if plan.start.is_voting(x.name)]
    named = [x for x in wanted.members if x.name in joining | restored or x in voting]
    members = [each for each in wanted.members if each.name in examined]
    conditions = await new_hosts.read_conditions(members, named, context.hosts)
    joining |= {each.name for each in conditions if each.name in restored and not each.has_unit}
    of_new = [each for each in conditions if each.name in joining]
    findings = precondition_findings.of_directories(
        [x for x in conditions if x.name not in joining]
    )
    if of_new:
        new = [each for each in members if any(x.name == each.name for x in of_new)]
        peers = [each for each in voting if each.name not in joining]
        findings += (await check_preconditions(new, peers, context, of_new)).findings

    refusals, warnings = without_consequences(plan.refusals, findings), list(plan.warnings)
    for group in folded(findings):
        refusal = as_refusal(group.alike, joining)
        if group.alike[0].severity.is_bad:
            refusals.append(refusal)
        else:
            warnings.append(Remedy(f"{refusal.what} {refusal.why}", refusal.remedy))
    return replace(plan, refusals=tuple(refusals), warnings=tuple(warnings))


def without_consequences(refusals: Sequence[Refusal], findings: Sequence[Finding]) -> list[Refusal]:
    """Leave out that a certificate lacks a member's real address, if its own one is wrong."""
    misplaced = {(each.where,) for each in findings if each.rule == FOREIGN_ADDRESS}
    return [
        each
        for each in refusals
        if not (each.code == MEMBERS_WOULD_DISTRUST and each.members in misplaced)
    ]


def joining_members(plan: Plan, context: ClusterContext) -> set[str]:
    """Name the members that start for the first time, or would if no host had been refused."""
    steps, names = plan.bare_steps, set(context.wanted.names)
    refused = {name for each in plan.refusals for name in each.members}
    if context.identity.formed:
        absent = {x for x in names if plan.start.is_absent(x)}
        if not steps and plan.start.states and refused & absent:
            return absent
        return names & affected(steps, DataEffect.ADMITS)
    if not steps and (refused or any(x.code == NEEDED_HOST_UNREACHABLE for x in plan.refusals)):
        return names
    return names & hosts_with_trait(steps, Trait.STARTS)


def with_new_unit(steps: Sequence[Step], wanted: ClusterSpec) -> set[str]:
    """Name the members whose unit these steps write."""
    names = set()
    for step in steps:
        if not isinstance(step, WriteFiles):
            continue
        for name, files in step.files:
            unit = platform_of(wanted).unit_file(wanted.machine(name))
            if any(file.path == unit for file in files):
                names.add(name)
    return names & wanted.names


def as_refusal(alike: Sequence[Finding], joining: set[str]) -> Refusal:
    """Say once what is wrong on several hosts, with each distinct remedy."""
    finding = merged(alike)
    what = finding.what if "\n" in finding.what else f"{finding.where}: {finding.what}"
    remedy = Remedy(*dict.fromkeys(each.remedy for each in alike))
    members = joining.intersection(each.where for each in alike) or joining
    return Refusal(what, finding.why, remedy, finding.rule, members=tuple(sorted(members)))
