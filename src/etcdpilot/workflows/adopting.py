"""Adopts a running cluster: describes it as a cluster file, and later takes it over from that file.

Nothing is changed on its hosts.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from etcdpilot.clusterfile.adopted import AdoptedCluster, RunningMember, adopted_file
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.write import HostArgument, read_hosts
from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.gathering import gather_all
from etcdpilot.hosts.login import SshLogin
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.hosts.survey import FoundEtcd
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.values import dataclass
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed, Refused
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.cluster import USUAL_NAME, HostKeys, Ssh
from etcdpilot.model.spec.consumers import DEFAULTS, Program
from etcdpilot.model.state.locks import printable
from etcdpilot.observing.members import DECIDING_SECONDS, ask
from etcdpilot.rendering.marker import read_marker
from etcdpilot.rendering.running import running_options
from etcdpilot.workflows.adopted_state import content_of, data_of, find_ca_key, trust_of


@dataclass(frozen=True, slots=True)
class AdoptionOptions:
    """The arguments of `adopt`. `ca_key`: a file on this machine, or empty. `to_leave`: the members
    will move to other hosts, so they may also be static pods."""

    hosts: tuple[str, ...]
    name: str = ""  # empty: the one that etcdpilot gave it, or else etcd
    identity: str = ""
    accept_new: bool = False
    ca_key: str = ""
    to_leave: bool = False


async def describe(asked: AdoptionOptions) -> str:
    """The text of a cluster file for the etcd that runs on these hosts.

    Refused if it is not one cluster, if members are missing, or if etcdpilot cannot manage them.
    SpecError if a name or a path cannot be used in a cluster file.
    """
    try:
        return await describe_members(asked)
    except ValueError as error:  # any user can start a process called etcd, with any options
        raise Refused(
            "An etcd on these hosts runs with options that cannot be read.",
            why=f"{printable(str(error))}.",
            remedy="See how it was started, on each host:\n    ps -fC etcd",
        ) from error


async def describe_members(asked: AdoptionOptions) -> str:
    logins = read_hosts(asked.hosts)
    async with logged_in(logins, asked) as hosts:
        members = await gather_all(
            *(
                running_member(login, host, to_leave=asked.to_leave)
                for login, host in zip(logins, hosts, strict=True)
            )
        )
        options = members[0].options
        trust = await trust_of(hosts[0], options) if "trusted-ca-file" in options else None
        listed_members, cluster_id, version = await ask_members(members, hosts, trust)
        require_all(members, listed_members)
        ca_key = asked.ca_key
        if trust is not None and not ca_key:
            ca_key = await find_ca_key(hosts, options["trusted-ca-file"], trust.ca)
        name = asked.name or await former_name(hosts[0])
        api_servers = [
            member
            for host, member in zip(hosts, members, strict=True)
            if member.is_static_pod and await has_api_server(host)
        ]
    found = AdoptedCluster(
        name=name,
        cluster_id=cluster_id,
        version=version,
        members=tuple(members),
        ca_key=ca_key,
        ca_key_here=bool(asked.ca_key),
        identity=asked.identity,
        accept_new=asked.accept_new,
        api_servers=tuple(api_servers),
    )
    text = adopted_file(found)
    load(text)
    return text


@asynccontextmanager
async def logged_in(
    logins: Sequence[HostArgument], asked: AdoptionOptions
) -> AsyncIterator[list[SshHost]]:
    keys = HostKeys.ACCEPT_NEW if asked.accept_new else HostKeys.STRICT
    hosts = [
        SshHost(
            each.host,
            SshLogin.of(each.host, Ssh(each.user, each.port or 22, asked.identity, keys, "")),
        )
        for each in logins
    ]
    try:
        yield hosts
    finally:
        await asyncio.gather(*(host.close() for host in hosts))


async def running_member(login: HostArgument, host: SshHost, *, to_leave: bool) -> RunningMember:
    """The only etcd that runs on a host."""
    found = await host.survey()
    if not found:
        raise Refused(
            f"No etcd runs on {login.host}.",
            why="`adopt` reads the options of running members.",
            remedy="Start it, and run this again.",
        )
    if len(found) > 1:
        places = listed(tuple(each.data for each in found))
        raise Refused(
            f"{len(found)} etcds run on {login.host}, with data in {places}.",
            why="`adopt` can only describe hosts with one etcd.",
            remedy=Remedy(
                "Stop the one that is not needed, or write the cluster file by hand:",
                Command("init HOST…"),
            ),
        )
    return member_of(login, found[0], to_leave=to_leave)


def member_of(login: HostArgument, found: FoundEtcd, *, to_leave: bool) -> RunningMember:
    is_static_pod = found.unit.startswith("/")
    if found.in_container and not (to_leave and is_static_pod):
        what = "as a static pod of Kubernetes" if is_static_pod else "in a container"
        raise Refused(
            f"The etcd on {login.host} runs {what}.",
            why="etcdpilot can only manage members that run as systemd services.",
            remedy=Remedy(
                "Move the cluster to other hosts, while it is in use:",
                Command("migrate --from {} … --to HOST …", login.host),
            )
            if is_static_pod
            else Remedy("Use it through its endpoints:", Command("status --endpoints URL")),
        )
    options = running_options(found.process)
    return RunningMember(login, found.unit, found.user, data_of(found, options), options)


async def former_name(host: SshHost) -> str:
    """The name of a cluster that etcdpilot built, and whose cluster file was lost."""
    try:
        return read_marker((await content_of(host, "/etc/etcd/etcdpilot.json")).decode()).cluster
    except (HostFailed, ValueError):
        return USUAL_NAME


async def has_api_server(host: SshHost) -> bool:
    """Whether the kubelet runs one there, beside the member."""
    try:
        manifest = await content_of(host, DEFAULTS[Program.KUBE_APISERVER].file)
    except HostFailed:
        return False
    return b"--etcd-servers=" in manifest


async def ask_members(
    members: Sequence[RunningMember], hosts: Sequence[SshHost], trust: TlsCredentials | None
) -> tuple[tuple[MemberEntry, ...], str, str]:
    """The member list, the cluster ID and the oldest release."""
    endpoints = {}
    for member, host in zip(members, hosts, strict=True):
        url = MemberUrl.parse(member.urls("advertise-client-urls")[0])
        listening = MemberUrl.parse(member.urls("listen-client-urls")[0])
        near = "127.0.0.1" if listening.host in ("0.0.0.0", "::") else listening.host
        port = await host.tunnel(near, listening.port)
        endpoints[member.name] = Endpoint(
            "127.0.0.1", port, listening.scheme == "https", url.host, str(url)
        )
    connection = ClusterConnection(endpoints, trust)
    try:
        observed = await ask(connection, DECIDING_SECONDS)
    finally:
        await connection.close()
    statuses = {
        name: status.value for name, status in observed.statuses if isinstance(status, Known)
    }
    silent = [(name, status) for name, status in observed.statuses if name not in statuses]
    if silent or not isinstance(observed.members, Known):
        name, status = silent[0] if silent else ("The cluster", observed.members)
        raise ClusterFailed(
            f"{quoted(name)} does not answer.",
            why=getattr(status, "why", ""),
            remedy=Remedy(
                "Repair the cluster first. To find out what is wrong:",
                Command("doctor --endpoints URL"),
            ),
        )
    clusters = {as_hex(status.header.cluster_id) for status in statuses.values()}
    if len(clusters) > 1:
        raise Refused(
            f"These hosts belong to {len(clusters)} clusters, with the IDs {listed(tuple(sorted(clusters)))}.",
            remedy="Run this once for each cluster, with its hosts only.",
        )
    releases = sorted((status.version for status in statuses.values()), key=Version.parse)
    return observed.members.value, clusters.pop(), releases[0]


def require_all(members: Sequence[RunningMember], listed_members: Sequence[MemberEntry]) -> None:
    """`apply` removes members that are not in the cluster file, so none may be missing."""
    known = {url for member in members for url in member.urls("initial-advertise-peer-urls")}
    names = {member.name for member in members}
    missing = [
        entry
        for entry in listed_members
        if entry.name not in names and not known & set(entry.peer_urls)
    ]
    if missing:
        urls = listed(
            tuple(
                f"{quoted(each.name) if each.name else as_hex(each.id)} ({each.peer_urls[0]})"
                for each in missing
            )
        )
        raise Refused(
            f"The cluster has more members: {urls}.",
            why="The cluster file must contain all members, because `apply` removes the others.",
            remedy=Remedy(
                "Run this again with all hosts. If a member is gone for good, remove it first:",
                Command("member remove NAME --endpoints URL"),
            ),
        )
