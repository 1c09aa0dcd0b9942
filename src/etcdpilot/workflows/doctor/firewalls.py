"""Chooses which advertised ports are tried, and from which machines."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import standing
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.advice import Remedy
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.state.member_state import Standing
from etcdpilot.observing.probes.port_access import (
    QUICK_SECONDS,
    AdvertisedPort,
    best_access,
    knock_from_here,
)

if TYPE_CHECKING:
    from etcdpilot.hosts.cluster_hosts import ClusterHosts
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.model.reports.health import Health
    from etcdpilot.model.reports.port_access import PortAccess
    from etcdpilot.model.spec.containers import Engine
    from etcdpilot.model.state.installed import InstalledMember

LOGIN_SECONDS = 5.0


async def try_listed_ports(
    installed: Sequence[InstalledMember], evidence: ClusterEvidence
) -> tuple[PortAccess, ...]:
    """Try the client URLs of the member list. Those in the files may not be in force yet."""
    entries = [each.entry for each in evidence.members if each.entry]
    running = (
        x
        for x in evidence.members
        if x.answers or x.denied or standing(x, evidence) is Standing.HIDDEN
    )
    urls = {each.entry.name: each.entry.client_urls for each in running if each.entry}
    return await try_client_ports(installed, urls, has_peers=len(entries) > 1)


async def try_configured_ports(installed: Sequence[InstalledMember]) -> tuple[PortAccess, ...]:
    """Try the client URLs in the files of remote members, without waiting for a member list."""
    remote = [each for each in installed if each.machine.is_remote]
    urls = {x.name: x.urls("advertise-client-urls") or x.urls("listen-client-urls") for x in remote}
    has_peers = len(remote) > 1 or any(len(x.urls("initial-cluster")) > 1 for x in remote)
    return await try_client_ports(remote, urls, has_peers=has_peers)


async def try_client_ports(
    installed: Sequence[InstalledMember], urls: Mapping[str, Sequence[str]], *, has_peers: bool
) -> tuple[PortAccess, ...]:
    """A URL that several members advertise is a load balancer, and proves nothing about one."""
    ports = []
    for member in installed:
        own = outer_urls(member, urls.get(member.name, ()))
        theirs = urls_in(*(url for name in urls if name != member.name for url in urls[name]))
        distinct = [each for each in own if each not in theirs] or own
        ports.append([client_port(member, x, installed, has_peers=has_peers) for x in distinct])
    return await try_all(ports)


async def try_peer_ports(installed: Sequence[InstalledMember]) -> tuple[PortAccess, ...]:
    ports = []
    for member in installed:
        urls = outer_urls(member, member.peer_urls)
        own = (port_of(member, url, "listen-peer-urls", installed) for url in urls)
        ports.append([replace(each, is_for_clients=False) for each in own if each.others])
    return await try_all(ports)


async def may_have_closed_peer_ports(installed: Sequence[InstalledMember]) -> bool:
    """Tell whether two peer ports are closed to this machine, so that the hosts should try.

    Established connections outlast a new firewall, so a quorum does not prove them open.
    """
    urls = [
        x for each in installed for x in outer_urls(each, each.peer_urls) if x.host == each.host
    ]
    if len(urls) < 2:
        return False
    knocks = await asyncio.gather(*(knock_from_here(each, QUICK_SECONDS) for each in urls))
    return knocks.count(False) > 1


async def try_behind_tunnels(hosts: ClusterHosts, names: Collection[str]) -> tuple[PortAccess, ...]:
    """Try the client ports of these members of a cluster file from the other hosts."""

    async def run_on(name: str, doing: str, script: str, *arguments: str) -> bytes:
        host = await asyncio.wait_for(hosts.ssh(name), scaled(LOGIN_SECONDS))
        return await host.shell.run(doing, script, *arguments, changes=False)

    ports, members = [], hosts.wanted.members
    for member in (each for each in members if each.name in names):
        others = {x.name: partial(run_on, x.name) for x in members if x is not member}
        urls = (x for x in urls_in(*member.advertise_client_urls) if not is_own_machine(x.host))
        port = partial(AdvertisedPort, member.name, has_peers=bool(others))
        ports.append([port(x, partial(run_on, member.name), others, x.port) for x in urls])
    return await try_all(ports)


async def try_all(by_member: Iterable[Sequence[AdvertisedPort]]) -> tuple[PortAccess, ...]:
    return tuple(await asyncio.gather(*(best_access(each) for each in by_member if each)))


def outer_urls(member: InstalledMember, urls: Iterable[str]) -> list[MemberUrl]:
    """Keep what is meant for other machines. With 0.0.0.0, each of them would call itself."""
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


def port_of(
    member: InstalledMember, url: MemberUrl, listen: str, installed: Sequence[InstalledMember]
) -> AdvertisedPort:
    machines = sorted((each.machine for each in installed), key=lambda each: each.name)
    others = {each.name: each.run for each in machines if each.name != member.machine.name}
    listening = [each.port for each in urls_in(*member.urls_or_default(listen))]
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
    return replace(
        port_of(member, url, "listen-client-urls", installed),
        address_from_here=member.machine.login.host if member.machine.login else "",
        peer_url=next(iter(outer_urls(member, member.peer_urls)), None),
        has_peers=has_peers,
        serves_its_host=member.manager.owns_members,
    )


def with_blocked_ports(health: Health, ports: Sequence[PortAccess]) -> Health:
    """Fail a check that has reached the members through SSH, where their clients cannot."""
    from etcdpilot.diagnosing.client_access import blocked_client_ports
    from etcdpilot.model.reports.health import Proof

    proofs = (
        Proof(f"a connection to {each.where}", "", False, Remedy(each.what, each.remedy))
        for each in blocked_client_ports(ports)
        if each.severity.is_bad
    )
    return replace(health, proofs=(*health.proofs, *proofs))
