"""Probes members from the other hosts before they count as lost.

If only this machine cannot reach them, a recovery would start a second cluster beside theirs.
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.observing.probes.from_hosts import look_from
from etcdpilot.state.restores import begun, unfinished
from etcdpilot.workflows.context.cluster_context import ClusterContext


async def require_lost(context: ClusterContext, lost: Collection[str]) -> tuple[str, ...]:
    """Raise Refused if a member that was declared lost still answers another host.

    Returns a warning for the plan if that could not be ruled out.
    """
    restore = unfinished(context.state)
    if restore and restore.started:
        lost = set(lost) - set(restore.lost)  # the new cluster is in use without them already
    probes = await probe_lost_members(context, lost)
    if probes.alive:  # their hosts may have come back since the last login
        await context.hosts.probe_lost()
        for name in probes.alive:
            context.hosts.try_again(name)
        probes = await probe_lost_members(context, lost)
    if probes.alive:
        raise probes.refusal(await ways_forward(context))
    return (probes.caution,) if probes.caution else ()


async def probe_lost_members(context: ClusterContext, lost: Collection[str]) -> LostMemberProbes:
    """Probe the peer URLs of the lost members from each host that is reachable.

    Members whose own hosts answer are left out: a plan sees and stops them.
    """
    wanted = context.wanted
    if not lost or not wanted.abilities.has_shell:
        return LostMemberProbes(unprobed=tuple(sorted(lost)))
    reached = await reached_members(context)
    shells = {}
    urls_in_use: set[str] = set()
    for member in reached:
        shells[member.host] = driver_of(wanted, member.name, context.hosts).run_script
        urls_in_use.update(member.advertise_peer_urls)
    urls_to_probe = {}
    for member in wanted.machines:
        if member.name in lost and member not in reached:
            urls_to_probe[member.name] = set(member.advertise_peer_urls) - urls_in_use
    return await look_from(shells, urls_to_probe)


async def reached_members(context: ClusterContext) -> list[MemberSpec]:
    """Return the present and former members whose hosts this machine can reach."""

    async def if_reached(member: MemberSpec) -> MemberSpec | None:
        """Return the member if its host can be reached, and otherwise None."""
        with suppress(HostFailed):
            await context.hosts.reach(member.name)
            return member
        return None

    members = context.wanted.machines
    return list(filter(None, await asyncio.gather(*map(if_reached, members))))


async def ways_forward(context: ClusterContext) -> Remedy:
    """Build the advice for a refused recovery: start stopped members, and restore the network.

    A stopped member is started by hand, because the lock needs most hosts. That is advised only for
    enabled members with this cluster's data, and not under kubeadm or during a restore.
    """
    wanted = context.wanted
    lines: list[str | Command] = []
    may_start = not (wanted.abilities.follows_manager or begun(context.state))
    candidates = await reached_members(context) if may_start else []
    for member in candidates:
        host = await driver_of(wanted, member.name, context.hosts).inspect()
        has_data = host.data.has_member and host.data.cluster_id == context.identity.cluster_id
        is_kept_down = not host.is_enabled or member.name not in wanted.names
        if has_data and not (host.runs or is_kept_down):
            lines.append(f"{member.name} is only stopped. Start it on {member.host}:")
            lines.append(Command.shell("systemctl start --no-block {}", member.service.unit))
    access = "Restore the network or SSH from this machine, or use one that reaches all hosts:"
    return Remedy(*lines, access, Command("doctor"))
