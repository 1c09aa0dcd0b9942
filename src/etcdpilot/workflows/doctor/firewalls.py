"""Chooses which advertised ports are tried, and from which machines."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.diagnosing.client_side.client_access",
    "etcdpilot.diagnosing.faults.start_faults",
]

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.client_side.client_access import blocked_peer_ports
from etcdpilot.diagnosing.cluster_state import standing
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.reachability import PortAccess
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing
from etcdpilot.observing.probes.port_access import (
    QUICK_SECONDS,
    AdvertisedPort,
    best_access,
    knock_from_here,
)
from etcdpilot.workflows.doctor.look import Look

if TYPE_CHECKING:
    from etcdpilot.hosts.cluster_hosts import ClusterHosts

LOGIN_SECONDS = 5.0


async def tunnelled_ports(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Try from the other hosts the client ports of the members that answer through a tunnel.

    Through it, we reach a port that a firewall may close to clients. Without a look at the hosts,
    only ports are tried that are closed to this machine.
    """
    hosts = look.context.hosts
    tunnelled = (
        hosts.routes.tunnels if look.depth >= Depth.HOSTS else hosts.routes.around_closed_ports
    )
    names = [each.name for each in evidence.members if each.answers and each.name in tunnelled]
    ports = await try_behind_tunnels(hosts, names)
    return replace(evidence, client_ports=ports, tunnels=hosts.routes.needed)


async def listed_ports(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Try whether other machines reach the members on hosts with a login, or on this machine.

    A glance leaves out those on this machine.
    """
    machines = [member.machine for member in look.access.installed]
    is_here = not look.depth.is_brief and any(not machine.is_remote for machine in machines)
    if not (is_here or any(machine.login for machine in machines)):
        return evidence
    return replace(evidence, client_ports=await try_listed_ports(look.access.installed, evidence))


async def peer_ports(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Let the hosts try each other's peer ports, and add findings for those that are blocked.

    `doctor` alone does that only if a member fails, or something points to a firewall.
    """
    installed = evidence.installed
    if not any(member.machine.is_remote for member in installed):
        return evidence
    has_failure = any(not member.works for member in failed_members(evidence))
    is_due = has_failure or look.is_deep or look.is_for_repair
    if not (is_due or await may_have_closed_peer_ports([x for x in installed if x.machine.login])):
        return evidence
    blocked = blocked_peer_ports(await try_peer_ports(installed), evidence)
    return replace(evidence, findings=(*blocked, *evidence.findings))


async def try_listed_ports(
    installed: Sequence[InstalledMember], evidence: ClusterEvidence
) -> tuple[PortAccess, ...]:
    """Try whether other machines reach the running members at their listed client URLs.

    The URLs come from the member list, because those in their files may not be in force yet.
    """
    entries = evidence.member_entries
    urls = {}
    for member in evidence.members:
        runs = member.answers or member.denied or standing(member, evidence) is Standing.HIDDEN
        if runs and member.entry:
            urls[member.entry.name] = member.entry.client_urls
    return await try_client_ports(installed, urls, has_peers=len(entries) > 1)


async def try_client_ports(
    installed: Sequence[InstalledMember], urls: Mapping[str, Sequence[str]], *, has_peers: bool
) -> tuple[PortAccess, ...]:
    """Try whether other machines reach each member at its `urls`, which are given by name.

    A URL that several members advertise is a load balancer, and is tried only if there is no other.
    """
    ports = []
    for member in installed:
        own = outer_urls(member, urls.get(member.name, ()))
        theirs: list[MemberUrl] = []
        for name in urls.keys() - {member.name}:
            theirs += urls_in(*urls[name])
        distinct = [url for url in own if url not in theirs] or own
        ports.append([client_port(member, url, installed, has_peers=has_peers) for url in distinct])
    return await try_all(ports)


async def try_peer_ports(installed: Sequence[InstalledMember]) -> tuple[PortAccess, ...]:
    """Try from the other hosts whether they reach the peer URLs of each member."""
    ports = []
    for member in installed:
        urls = outer_urls(member, member.peer_urls)
        own = (advertised_port(member, url, "listen-peer-urls", installed) for url in urls)
        ports.append([replace(each, is_for_clients=False) for each in own if each.others])
    return await try_all(ports)


async def may_have_closed_peer_ports(installed: Sequence[InstalledMember]) -> bool:
    """Tell whether at least two peer ports are closed to this machine, which hints at a firewall.

    Only URLs with the address of the member's own host are tried. Established connections outlast a
    new firewall, so a quorum does not prove the ports open.
    """
    urls = []
    for member in installed:
        urls += [url for url in outer_urls(member, member.peer_urls) if url.host == member.host]
    if len(urls) < 2:
        return False
    knocks = await asyncio.gather(*(knock_from_here(url, QUICK_SECONDS) for url in urls))
    return knocks.count(False) > 1


async def try_behind_tunnels(hosts: ClusterHosts, names: Collection[str]) -> tuple[PortAccess, ...]:
    """Try the client ports of these members of a cluster file from the other hosts."""

    async def run_on(name: str, doing: str, script: str, *arguments: str) -> bytes:
        """Run a script that changes nothing on the host of this member, and return its output."""
        host = await asyncio.wait_for(hosts.ssh(name), scaled(LOGIN_SECONDS))
        return await host.shell.run(doing, script, *arguments, changes=False)

    ports, members = [], hosts.wanted.members
    for member in members:
        if member.name not in names:
            continue
        others = {each.name: partial(run_on, each.name) for each in members if each is not member}
        advertised = urls_in(*member.advertise_client_urls)
        urls = (url for url in advertised if not is_own_machine(url.host))
        port = partial(AdvertisedPort, member.name, has_peers=bool(others))
        ports.append([port(url, partial(run_on, member.name), others, url.port) for url in urls])
    return await try_all(ports)


async def try_all(by_member: Iterable[Sequence[AdvertisedPort]]) -> tuple[PortAccess, ...]:
    """Probe the ports of all members at the same time, and return each member's best result."""
    return tuple(await asyncio.gather(*(best_access(each) for each in by_member if each)))


def outer_urls(member: InstalledMember, urls: Iterable[str]) -> list[MemberUrl]:
    """Return those of a member's URLs that are meant for other machines.

    Loopback URLs, and those that work only in its container network, are left out. 0.0.0.0 is
    replaced by the member's address, because each machine would call itself there.
    """
    engine, outer = member.engine, []
    for url in urls_in(*urls):
        if engine and is_internal(url, engine):
            continue
        host = member.outer_address if url.host in EVERY_ADDRESS else url.host
        if host and not is_own_machine(host):
            outer.append(replace(url, host=host))
    return outer


def is_internal(url: MemberUrl, engine: Engine) -> bool:
    """Tell whether only the containers of its own network can use this URL."""
    if engine.address is None:
        return False
    own = (engine.address, *engine.aliases, *EVERY_ADDRESS)
    return url.port not in engine.published or url.host in own


def advertised_port(
    member: InstalledMember, url: MemberUrl, listen: str, installed: Sequence[InstalledMember]
) -> AdvertisedPort:
    """Describe an advertised URL for a probe: the shells that can try it, and the listening port.

    `listen` is the option that names the listener, such as `listen-peer-urls`.
    """
    machines = sorted((member.machine for member in installed), key=lambda each: each.name)
    others = {each.name: each.run for each in machines if each.name != member.machine.name}
    listening = [url.port for url in urls_in(*member.urls_or_default(listen))]
    listens_at = listening[0] if listening and url.port not in listening else url.port
    pid = member.engine.pid if member.engine and member.engine.address else 0
    return AdvertisedPort(
        member.name, url, member.machine.run, others, listens_at, container_pid=pid
    )


def client_port(
    member: InstalledMember,
    url: MemberUrl,
    installed: Sequence[InstalledMember],
    *,
    has_peers: bool,
) -> AdvertisedPort:
    """Describe an advertised client URL for a probe, with the member's other addresses."""
    return replace(
        advertised_port(member, url, "listen-client-urls", installed),
        address_from_here=member.machine.login.host if member.machine.login else "",
        peer_url=next(iter(outer_urls(member, member.peer_urls)), None),
        has_peers=has_peers,
        serves_its_host=member.manager.owns_members,
    )
