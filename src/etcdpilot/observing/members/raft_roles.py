"""Finds the members that etcd lists as voters, although raft keeps them as learners.

No call of etcd shows raft's configuration. Since 3.5 the database has it, so a small snapshot is
read, in memory. Otherwise the member's metrics are asked. They show a learner only if its process
has applied its own join from the log, and not from a raft snapshot.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import cluster_id
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.etcd.capabilities import HiddenLearner, can_hide_learners
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import MemberEvidence

# The largest database that is read for a quick look, and for a diagnosis or a plan.
QUICK_BYTES, THOROUGH_BYTES = 4 * 2**20, 64 * 2**20
SECONDS = 6.0
Answer = tuple[Endpoint, MemberStatus]


async def with_raft_roles(
    entries: Sequence[MemberEntry],
    answers: Sequence[Answer],
    connection: ClusterConnection,
    most_bytes: int,
) -> tuple[MemberEntry, ...]:
    """Return the member list, with a `HiddenLearner` for each entry that only seems to vote.

    A listed voter never changes its role, so a connection asks each source about it only once.
    """
    roles, statuses = connection.raft_roles, [status for _, status in answers]
    roles.voters |= evident_voters(entries, statuses)
    doubtful = doubtful_voters(entries, statuses) - roles.voters
    by_id = {status.member_id: (endpoint, status) for endpoint, status in answers}
    voters = [by_id[each.id] for each in entries if each.id in by_id and not each.is_learner]
    voters = [(endpoint, status) for endpoint, status in voters if not status.is_learner]
    if voters and doubtful - roles.sought_in_snapshot:
        endpoint, status = max(voters, key=lambda each: each[1].raft_applied_index)
        if status.db_size <= most_bytes and not status.version.startswith("3.4."):
            found = await roles_in_snapshot(endpoint, connection, 2 * most_bytes)
            roles.is_hidden |= found
            roles.voters |= {id_ for id_, is_hidden in found.items() if not is_hidden}
            roles.sought_in_snapshot |= doubtful
    unknown = doubtful - roles.is_hidden.keys()
    unasked = (answer for answer in voters if answer[1].member_id in unknown)
    await asyncio.gather(*(note_role_in_metrics(*answer, connection) for answer in unasked))
    return tuple(
        HiddenLearner.of(each) if roles.is_hidden.get(each.id) else each for each in entries
    )


def evident_voters(entries: Sequence[MemberEntry], statuses: Sequence[MemberStatus]) -> set[int]:
    """Return the IDs of the leaders, and of all listed voters if these are the founders."""
    voters = {entry.id for entry in entries if not entry.is_learner}
    are_founders = cluster_id(voters) in {status.cluster_id for status in statuses}
    return voters if are_founders else voters & {status.leader for status in statuses}


def doubtful_voters(entries: Sequence[MemberEntry], statuses: Sequence[MemberStatus]) -> set[int]:
    """Return the IDs of the listed voters that may be learners."""
    if not any(can_hide_learners(status.version) for status in statuses):
        return set()
    return {each.id for each in entries if not each.is_learner} - evident_voters(entries, statuses)


def learners_in_outage(members: Sequence[MemberEvidence]) -> set[int]:
    """Return the listed voters whose metrics show a learner, while nobody can log in or read.

    One that is behind another member may only have missed its promotion.
    """
    if any(isinstance(member.read, Known) for member in members):
        return set()
    pages = {}
    for member in members:
        if member.entry and member.is_voter and isinstance(member.metrics, Known):
            pages[member.entry.id] = member.metrics.value
    indexes = [page.raft_index for page in pages.values() if page.raft_index]
    if len(indexes) < 2:
        return set()
    return {
        id_ for id_, page in pages.items() if page.is_learner and page.raft_index == max(indexes)
    }


async def roles_in_snapshot(
    endpoint: Endpoint, connection: ClusterConnection, most_bytes: int
) -> Mapping[int, bool]:
    """Tell by ID whether each voter is a hidden learner. Empty if no snapshot can be read."""
    # `status` must start quickly, and rarely needs the reader of databases.
    from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK
    from etcdpilot.libs.snapshot.bbolt import Corrupt
    from etcdpilot.libs.snapshot.tables import raft_members
    from etcdpilot.model.reports.starts import ListedFile
    from etcdpilot.observing.starts.data_damage import BoltPieces

    content, member = bytearray(), connection.client().at(endpoint)
    with suppress(ClusterFailed, TimeoutError, Corrupt):
        async with asyncio.timeout(scaled(SECONDS)):
            # Its own list comes first, so that the snapshot has each promotion in it.
            listed = await member.cluster.list(linearizable=False)
            async for chunk in member.maintenance.snapshot():
                content += chunk
                if len(content) > most_bytes:
                    return {}
        file = ListedFile.regular("snapshot", len(content))
        database = BoltPieces(file, lambda _, at, size: bytes(content[at : at + size]), BLOCK)
        hidden = raft_members(database, "learners")
        hidden &= {entry.id for entry in listed.members if not entry.is_learner}
        return dict.fromkeys(raft_members(database, "voters"), False) | dict.fromkeys(hidden, True)
    return {}


async def note_role_in_metrics(
    endpoint: Endpoint, status: MemberStatus, connection: ClusterConnection
) -> None:
    """Note whether the metrics show a learner, of a member whose status has shown a voter."""
    from etcdpilot.observing.probes.http_pages import metrics_at  # with TLS and HTTP

    metrics = await metrics_at(endpoint, connection, scaled(SECONDS))
    is_hidden = False
    if isinstance(metrics, Known):  # behind a balancer, they may be those of another member
        is_hidden = metrics.value.is_learner and metrics.value.member_id == f"{status.member_id:x}"
    connection.raft_roles.is_hidden.setdefault(status.member_id, is_hidden)
