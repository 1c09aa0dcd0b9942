"""Observes the preconditions of hosts that get a new member, for `apply` and `check hosts`.

All hosts are asked at once. A host or a probe that fails is left out, so that it refuses nothing.
"""

import asyncio
import posixpath
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace

from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.scripts.script_output import Answers, complete_answers
from etcdpilot.hosts.setup import measurements
from etcdpilot.hosts.setup.measurements import CONDITIONS
from etcdpilot.hosts.setup.service_trial import service_problem
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.host_checks import Firewall, HostConditions, Link
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.state.locks import printable
from etcdpilot.observing.dns_lookups import host_of
from etcdpilot.observing.probes import open_ports
from etcdpilot.rendering.guard import guard_path

Accepting = frozenset[open_ports.Place]


async def read_conditions(
    members: Sequence[MemberSpec], named: Sequence[MemberSpec], hosts: ClusterHosts
) -> tuple[HostConditions, ...]:
    """Read the hosts of these members. Each must resolve the peer URLs of the `named` members."""
    urls = [MemberUrl.parse(url) for member in named for url in member.advertise_peer_urls]
    names = dict.fromkeys(url.host for url in urls if not is_address(url.host))

    async def read(member: MemberSpec) -> HostConditions | None:
        with suppress(HostFailed, ValueError):
            return await conditions_of(member, " ".join(names), hosts)
        return None

    return tuple(each for each in await asyncio.gather(*map(read, members)) if each)


async def conditions_of(member: MemberSpec, names: str, hosts: ClusterHosts) -> HostConditions:
    paths, wanted = member.paths, hosts.wanted
    opened = [guard_path(member), f"{paths.bin}/etcd", paths.data, paths.wal]
    if wanted.encrypted:
        opened.append(wanted.certificate_paths(member).server_key)
    needs = [("enter", posixpath.dirname(path)) for path in opened if path]
    needs += [("write", path) for path in (paths.config, paths.data, paths.wal) if path]
    words = [member.service.unit, member.service.user, names, paths.library, f"{paths.bin}/etcd"]
    words += [word for need in needs for word in need]
    shell = (await hosts.ssh(member.name)).shell
    said = complete_answers(await shell.run("checking its host", CONDITIONS, *words, changes=False))

    listen_urls = (*member.listen_peer_urls, *member.listen_client_urls)
    blocks, _, block_size = said.first("room").partition(" ")
    return HostConditions(
        member.name,
        has_unit=bool(said["unit"]),
        unresolved=tuple(map(printable, said["unresolved"])),
        addresses=tuple(filter(is_address, said.first("own").split())),
        listeners=tuple(dict.fromkeys(MemberUrl.parse(url).host for url in listen_urls)),
        user=member.service.user,
        closed=await closed_directories(member, said, hosts),
        read_only=tuple(dict.fromkeys(map(printable, said["read-only"]))),
        noexec=printable(said.first("noexec")),
        room_for_binaries=int(blocks) * int(block_size) if blocks else None,
    )


async def closed_directories(
    member: MemberSpec, said: Answers, hosts: ClusterHosts
) -> tuple[str, ...]:
    """Return the directories that the service could not enter, as after `mkdir` with umask 027.

    A group or an ACL may open one. So if the user exists, the service is tried on those that the
    modes select. The trial would create a missing user, who has no such access anyway. Where root
    runs etcd already, the trial before its restart names the files, and their owner as the cure.
    """
    if said["unit"] and member.service.user == "root":
        return ()
    suspects = sorted(set(said["closed"]))
    if not said["user"]:
        has_groups = any("Group" in key for key, _ in member.service.settings)
        return () if has_groups else tuple(map(printable, suspects))
    shell, closed = (await hosts.ssh(member.name)).shell, []
    for path in suspects:
        problem = await service_problem(shell, hosts.wanted, member, [("reach", f"{path}/.")])
        if problem == f"enter {path}":
            closed.append(printable(path))
    return tuple(closed)


@asynccontextmanager
async def listening(
    members: Sequence[MemberSpec], conditions: Sequence[HostConditions], hosts: ClusterHosts
) -> AsyncIterator[Accepting]:
    """Yield the ports of these members that accept connections from their own hosts.

    Hosts without a service of etcd listen on them during the block. One with a service does not,
    because its member could start at any time.
    """
    unused = {each.name for each in conditions if not each.has_unit}
    async with AsyncExitStack() as listeners:

        async def accepted_by(member: MemberSpec) -> Accepting:
            with suppress(HostFailed):
                ssh = await hosts.ssh(member.name)
                answering = open_ports.answering(member, ssh, listens=member.name in unused)
                return await listeners.enter_async_context(answering)
            return frozenset()

        yield frozenset().union(*await asyncio.gather(*map(accepted_by, members)))


async def probe_links(
    new: Sequence[MemberSpec],
    peers: Sequence[MemberSpec],
    accepting: Accepting,
    hosts: ClusterHosts,
) -> tuple[Link, ...]:
    """Probe the ports between each new member and all others, in both directions."""

    async def probe(source: MemberSpec, target: MemberSpec) -> Link | None:
        try:
            ssh = await hosts.ssh(source.name)
        except HostFailed:
            return None
        ports = await open_ports.probed(open_ports.from_host(ssh), target, accepting)
        if ports.blocked and await has_stopped(target, accepting, hosts):
            return None
        link = Link(source.name, target.name, host_of(target))
        return replace(link, blocked=ports.blocked, ports_checked=ports.is_checked)

    probes = []
    for source in (*new, *peers):
        targets = (*new, *peers) if source in new else new
        probes += [probe(source, target) for target in targets if target is not source]
    return tuple(link for link in await asyncio.gather(*probes) if link)


async def has_stopped(member: MemberSpec, accepting: Accepting, hosts: ClusterHosts) -> bool:
    """Tell whether a port that accepted connections from its own host no longer does."""
    places = accepting.intersection(open_ports.places_of(member))
    if not places:
        return False
    probe = open_ports.from_host(await hosts.ssh(member.name))
    answers = await asyncio.gather(*(probe(*x, open_ports.CONNECT_SECONDS) for x in places))
    return any(why != "" for why in answers)


async def read_firewalls(
    links: Sequence[Link], members: Sequence[MemberSpec], hosts: ClusterHosts
) -> dict[str, Firewall]:
    """Find the active firewall of each member that has a blocked port."""
    firewalls = {}

    async def read(name: str, address: str) -> None:
        with suppress(HostFailed):
            shell = (await hosts.ssh(name)).shell
            printed = await shell.run(
                "looking for its firewall",
                measurements.FIREWALL,
                "",
                "",
                "",
                address,
                " ".join(dict.fromkeys(map(host_of, members))),
                changes=False,
            )
            if firewall := measurements.measured(printed).firewall:
                firewalls[name] = firewall

    blocked = {link.target: link.address for link in links if link.blocked}
    await asyncio.gather(*(read(name, address) for name, address in blocked.items()))
    return firewalls
