"""Finds out which members and which release kubeadm has given a cluster since its file was written.

The cluster file only says where to begin. A node that has joined is reached like the first one in
the file. A node that has left is remembered like a host that a member has left behind, so it is
noticed if it returns with old data.
"""

import asyncio
from collections.abc import Iterable
from copy import replace

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.cluster_spec import PLAIN_NAME, ClusterSpec, MemberSpec
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, own_status, time_to_answer
from etcdpilot.observing.state_reading import former_ids, open_connection
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import IDENTITY, LAST_RUNS, LEFT, MACHINES, Identity
from etcdpilot.state.restores import begun, unfinished
from etcdpilot.workflows.context.machines import document_of, left_by_host, machines_in


class KnownPeers(Struct, frozen=True):
    """What one member says of its cluster. `is_agreed`: it follows a leader."""

    entries: tuple[MemberEntry, ...]
    release: Version | None
    is_agreed: bool = False
    index: int = 0  # how far its log goes
    member: str = ""


async def as_it_is_now(wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> ClusterSpec:
    """What it finds out is only assumed, like all that a look finds."""
    hosts.wanted = wanted
    if is_newly_adopted(wanted, state):
        from etcdpilot.workflows.context.adopted_state import fill_state

        await fill_state(wanted, state, hosts)
    identity = state.identity()
    assert identity is not None
    recorded = [x for x in machines_in(MACHINES, state) if x.name not in wanted.names]
    places = {url for each in wanted.members for url in each.advertise_peer_urls}
    joined = (each for each in recorded if not places & set(each.advertise_peer_urls))
    known = hosts.wanted = replace(wanted, members=(*wanted.members, *joined))
    views = await views_of(known, identity, state, hosts)
    entries = [] if begun(state) else listed_by(views)
    left = left_by_host(state)
    members = [described(each, known) for each in entries]
    if not entries or unfinished(state):  # a restore continues with the names of its lost members
        names = {each.name for each in members}
        members += (x for x in known.members if x.host not in left and x.name not in names)
    order = [each.name for each in known.members]
    members.sort(key=lambda each: order.index(each.name) if each.name in order else len(order))
    runs = [each.release for each in state.read(LAST_RUNS).values()]
    release = min((x.release for x in views if x.release), default=None)
    release = release or max(filter(None, (*runs, wanted.version)))
    now = replace(wanted, members=tuple(members) or wanted.members, version=release)
    if entries:
        record(now, known, entries, state)
    return now


def is_newly_adopted(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Also if it was adopted again, because somebody else has restored it."""
    assert wanted.adopted is not None
    identity = state.identity()
    ids = (identity.cluster_id, *former_ids(state)) if identity else ()
    return wanted.adopted.cluster_id not in ids


async def views_of(
    known: ClusterSpec, identity: Identity, state: StateFolder, hosts: ClusterHosts
) -> list[KnownPeers]:
    """Of the members that answer. If none does, a command that changes the cluster reads their
    data: it must not overlook a node that has joined since the last one."""
    cluster_id, voters = identity.cluster_id, dict(identity.member_ids)
    is_change = isinstance(state, LockedState)
    recorded = tuple(each for each in known.members if each.name in voters)
    if recorded and not is_change:  # a node that is gone would cost time
        known = hosts.wanted = replace(known, members=recorded)
    await hosts.routes.open()
    views = await answers_of(known, cluster_id, state, hosts)
    if not views and await borrow_certificate(known, state, hosts):
        views = await answers_of(known, cluster_id, state, hosts)
    if begun(state):
        return views
    if [len(each.entries) for each in views if each.is_agreed] == [1]:
        # It may be a first node that has begun again without its data.
        heard = {each.member for each in views}
        unheard = (name for name in known.names if name in voters and name not in heard)
        return [*views, *await views_in_data(unheard, cluster_id, hosts)]
    return views if views or not is_change else await views_in_data(known.names, cluster_id, hosts)


async def views_in_data(
    names: Iterable[str], cluster_id: str, hosts: ClusterHosts
) -> list[KnownPeers]:
    stored = await asyncio.gather(*(view_in_data(x, cluster_id, hosts) for x in names))
    return [each for each in stored if each]


async def view_in_data(name: str, cluster_id: str, hosts: ClusterHosts) -> KnownPeers | None:
    """None if its host cannot be reached, or has no data of this cluster."""
    from etcdpilot.drivers.driver_registry import driver_of
    from etcdpilot.observing.starts.failed_starts import examine

    driver = driver_of(hosts.wanted, name, hosts)
    try:
        host = await driver.inspect()
        if host.data.cluster_id not in ("", cluster_id):
            return None
        data = (await examine(driver.run_script, driver.member_location())).data
    except HostFailed, ValueError:
        return None
    report = data.value if isinstance(data, Known) else DataReport()
    release, index = host.node.release if host.node else None, max(report.applied, report.logged)
    return KnownPeers(report.stored, release, index=index, member=name)


async def borrow_certificate(known: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> bool:
    """Whether a node has another one than the copy of etcdpilot, which may have expired."""
    from etcdpilot.observing.certificates.node_certificates import newest_credentials
    from etcdpilot.workflows.context.adopted_state import assume_operator

    found = await newest_credentials(known, known.names, hosts)
    if found is None or found[0] == state.operator():
        return False
    assume_operator(state, *found)
    return True


async def answers_of(
    known: ClusterSpec, cluster_id: str, state: StateFolder, hosts: ClusterHosts
) -> list[KnownPeers]:
    connection = open_connection(known, state, hosts.routes)
    try:
        asked = (view_of(name, cluster_id, connection) for name in await connection.listening())
        return [each for each in await asyncio.gather(*asked) if each]
    finally:
        await connection.close()


async def view_of(name: str, cluster_id: str, connection: ClusterConnection) -> KnownPeers | None:
    """None unless it answers as a member of this cluster."""
    member = connection.client_of(name)
    within = time_to_answer(connection, 3 * ANSWER_SECONDS)
    try:
        status = await own_status(member, within)
        if as_hex(status.cluster_id) != cluster_id:
            return None
        found = await member.cluster.list(linearizable=False, timeout=within)
    except ClusterFailed:
        return None
    release = Version.parse(status.version)
    return KnownPeers(found.members, release, bool(status.leader), status.raft_index, name)


def listed_by(views: Iterable[KnownPeers]) -> list[MemberEntry]:
    """The voters that have started once. If lists differ, all of them count: a first node that has
    lost its data forms a cluster of its own, with the same ID. Only a member that has missed its
    own removal is not heard."""
    views = sorted((each for each in views if each.entries), key=lambda each: each.index)
    newest = {entry.name for view in views[-1:] for entry in view.entries}
    agreed = [each for each in views if each.is_agreed]
    # A single member always has a leader. One that it has removed cannot be ahead of it.
    beyond = agreed[0].index if [len(each.entries) for each in agreed] == [1] else None
    ahead = [each for each in views if beyond is not None and each.index > beyond]
    counting = [*agreed, *ahead] or [x for x in views if x.member in newest]
    entries = (
        entry
        for view in counting
        for entry in view.entries
        if entry.client_urls and not entry.is_learner
    )
    by_name = {each.name: each for each in entries if PLAIN_NAME.fullmatch(each.name)}
    return list({each.peer_urls[0]: each for each in by_name.values()}.values())


def described(entry: MemberEntry, known: ClusterSpec) -> MemberSpec:
    """As the cluster file has it, or else like its first member."""
    for member in known.members:
        if set(member.advertise_peer_urls) & set(entry.peer_urls):
            return replace(member, name=entry.name)
    return replace(
        known.members[0],
        name=entry.name,
        host=MemberUrl.parse(entry.peer_urls[0]).host,
        listen_peer_urls=entry.peer_urls,
        advertise_peer_urls=entry.peer_urls,
        listen_client_urls=entry.client_urls,
        advertise_client_urls=entry.client_urls,
        zone="",
    )


def record(
    now: ClusterSpec, known: ClusterSpec, entries: list[MemberEntry], state: StateFolder
) -> None:
    """For a time when no member answers."""
    identity = state.identity()
    assert identity is not None and now.version is not None
    left = left_by_host(state)
    left |= {each.host: document_of(each) for each in known.members}
    for member in now.members:
        left.pop(member.host, None)
    ids = tuple(sorted((each.name, as_hex(each.id)) for each in entries))
    runs = state.read(LAST_RUNS)
    runs = {
        x.name: replace(runs.get(x.name) or LastRun(now.version, x.paths.data), release=now.version)
        for x in now.members
    }
    state.assume(LEFT, tuple(left.values()))
    state.assume(MACHINES, tuple(map(document_of, now.members)))
    state.assume(LAST_RUNS, dict(sorted(runs.items())))
    state.assume(IDENTITY, replace(identity, member_ids=ids))
