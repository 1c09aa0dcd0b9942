"""The probes of the hosts, containers and pods on which somebody else's members were found."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.observing.installed.host_views",
    "etcdpilot.observing.probes.from_hosts",
]

import asyncio
from collections.abc import Iterator
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import metrics_of, standing
from etcdpilot.diagnosing.thresholds import LAST_HOUR
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.addresses import THIS_MACHINE
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    MemberEvidence,
)
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.observing.installed.host_views import with_host_view
from etcdpilot.observing.installed.local_consumers import (
    files_here,
    files_on,
    is_here,
    with_consumers,
)
from etcdpilot.observing.installed.moved_nodes import moved_nodes
from etcdpilot.observing.probes.from_hosts import look_from
from etcdpilot.observing.probes.http_pages import options_in
from etcdpilot.observing.starts.engine_memory_kills import memory_kills

if TYPE_CHECKING:
    from etcdpilot.workflows.doctor.look import Look


async def host_views(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add to each member what its host shows: its disks, its next start, and other data."""
    has_shell = look.access.pods is None
    views = (with_host_view(member, has_shell=has_shell) for member in evidence.installed)
    return replace(evidence, installed=tuple(await asyncio.gather(*views)))


async def unread_hosts(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Let the hosts that were read probe the peers whose hosts were not.

    Each result comes with the peer's NAME=URL of `initial-cluster`. A host that is off takes
    seconds.
    """
    access = look.access
    evidence = replace(
        evidence, unread_hosts=dict(access.unread_hosts), lookalikes=access.lookalikes
    )
    if not access.unread_hosts:
        return evidence
    shells = {member.machine.name: member.machine.run for member in access.installed}
    read_names = {member.name for member in access.installed}
    unread = {}
    for member in access.installed:
        for peer in member.options.get("initial-cluster", "").split(","):
            name, _, url = peer.partition("=")
            if name and name not in read_names:
                unread[peer] = {name: [url]}
    probes = await asyncio.gather(*(look_from(shells, urls) for urls in unread.values()))
    return replace(evidence, lost_probes=tuple(zip(unread, probes, strict=True)))


async def machines(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add the free disk space of the members, and the clients that files name.

    These come from the remote hosts, or from this machine if there are none.
    """
    hosts = {x.machine.name: x.machine for x in evidence.installed if x.machine.is_remote}
    if hosts:
        free_bytes = ((member.name, member.seen.free_bytes) for member in evidence.installed)
        room = tuple((name, free) for name, free in free_bytes if free is not None)
        texts = {name: files_on(machine) for name, machine in hosts.items()}
        return replace(with_consumers(evidence, texts), room=room)
    local_members = members_here(evidence)
    evidence = with_consumers(evidence, {THIS_MACHINE: dict(files_here())})
    probes = evidence.probes if local_members else ()  # else they are of another etcd
    return replace(evidence, room=tuple(free_space_here(local_members)), probes=probes)


async def pods(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask Kubernetes for the pods that were selected. If a member fails, all logs are read."""
    if look.access.pods is None:
        return evidence
    has_failure = not all(standing(member, evidence).works for member in evidence.members)
    return replace(evidence, pods=await look.access.pods(has_failure))


async def kills_for_memory(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask the container engines whether members were killed for lack of memory.

    Members that are known to have run for an hour are left out.
    """
    since = evidence.now.timestamp() - LAST_HOUR
    stable = {name for name, metrics in metrics_of(evidence).items() if metrics.started < since}
    requests = []
    for member in evidence.installed:
        engine = member.engine or member.seen.container
        if engine and engine.unit and member.name not in stable:
            requests.append(memory_kills(member, engine))
    return replace(evidence, memory_kills=tuple(filter(None, await asyncio.gather(*requests))))


async def moved_kubeadm_nodes(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    if not isinstance(evidence.manager, Kubeadm):
        return evidence
    return replace(evidence, moved_nodes=await moved_nodes(evidence.installed))


def members_here(evidence: ClusterEvidence) -> list[MemberEvidence]:
    """Return the members whose URL is an address of this machine, and no balancer or tunnel."""
    entrances = {each.url for each in evidence.entrances}  # they may lead to another machine
    return [
        member
        for member in evidence.members
        if member.url.startswith("http") and is_here(Endpoint.parse(member.url).host)
        if member.url not in entrances
    ]


def free_space_here(members: list[MemberEvidence]) -> Iterator[tuple[str, int]]:
    """Yield the name of each member, and the free bytes on the disk of its data directory.

    Members are left out unless their command line names a `data-dir` that exists on this machine.
    """
    from shutil import disk_usage

    for member in members:
        data = Path(options_in(member.arguments).get("data-dir", "/nowhere"))
        if data.is_dir():
            yield member.name, disk_usage(data).free
