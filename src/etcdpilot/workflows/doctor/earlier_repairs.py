"""Adds what repairs in place have noted beside the data. A usual cluster costs no request."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.wording.option_edits import installed_as
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.copies import Copies, CopyKind, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.observation import ReturnedMember
from etcdpilot.model.state.rebuild_record import RebuildRecord, has_joined_as, rebuild_record_of
from etcdpilot.observing.members.member_status import former_cluster_at
from etcdpilot.workflows.change.member_copies import is_in_old_data
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.doctor.look import Look


async def records_on_hosts(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    return await with_earlier_repairs(
        evidence, look.access, always=look.is_deep or look.is_for_repair
    )


async def with_earlier_repairs(
    evidence: ClusterEvidence, config: ClientConfig, *, always: bool = False
) -> ClusterEvidence:
    """Add what earlier repairs have recorded on the hosts, and which old members are back since.

    The learners that a repair has added are always noted. The records of rebuilds are read only if
    a member is alone although its options name peers, if cluster IDs differ, or with `always`.
    """
    evidence = replace(evidence, own_learners=frozenset(own_learners(evidence)))
    copies = evidence.copies or answering_copies(evidence)
    ids = {copy.cluster_id for copy in copies} - {""}
    has_peers = any(len(member.urls("initial-cluster")) > 1 for member in evidence.installed)
    is_alone = has_peers and any(len(copy.members) == 1 for copy in copies)
    if not (always or is_alone or len(ids) > 1):
        return evidence
    records = (
        each
        for each in map(rebuild_record_of, evidence.installed)
        if each and each.cluster_id in ids
    )
    record = max(records, key=lambda each: len(each.former_ids), default=None)
    if record is None:
        return evidence
    marked, relations = [], dict(evidence.copies.relations)
    for copy in evidence.copies:
        if is_old(copy, record.former_ids):
            copy = replace(copy, kind=CopyKind.RETURNED)
            if await is_settled(copy, evidence.installed):
                relations[copy.key] = replace(evidence.copies.of(copy), is_settled=True)
        marked.append(copy)
    returned = [returned_member(copy) for copy in marked if copy.kind is CopyKind.RETURNED]
    known = {copy.url for copy in copies} | {member.name for member in returned}
    returned += await back_on_other_hosts(record, known, config)
    copies = Copies(tuple(marked), relations)
    kept = copies.only(x for x in copies if x.url or x.runs or not copies.of(x).is_settled)
    return replace(evidence, rebuilt=record, returned=tuple(returned), copies=kept)


def returned_member(copy: DataCopy) -> ReturnedMember:
    """Describe the member that holds this copy of the data from before a rebuild."""
    place = (copy.place.host, copy.place.where) if copy.place else None
    return ReturnedMember(copy.name, copy.cluster_id, bool(copy.leader), place)


async def back_on_other_hosts(
    record: RebuildRecord, known: set[str], config: ClientConfig
) -> list[ReturnedMember]:
    """Return the members that a rebuild left out, and that answer again as the old cluster.

    Those whose names or URLs are `known` already are not asked.
    """
    urls = {
        member: url
        for member, url in record.left_out.items()
        if url and known.isdisjoint((member, url))
    }
    if not urls:
        return []
    async with open_endpoints(config) as connection:
        connection.former_ids = frozenset(record.former_ids)
        asking = (former_cluster_at(Endpoint.parse(each), connection) for each in urls.values())
        answers = await asyncio.gather(*asking)
    return [each.member(name) for name, each in zip(urls, answers, strict=True) if each]


def is_old(copy: DataCopy, former_ids: Sequence[str]) -> bool:
    """Tell whether this copy has writes of the cluster from before a rebuild.

    The ID alone is no proof: a member that starts empty gets the first ID again from its options.
    """
    return copy.cluster_id in former_ids and not copy.has_no_write


async def is_settled(copy: DataCopy, installed: Sequence[InstalledMember]) -> bool:
    """Tell whether a copy from before the rebuild has no newer write.

    That is so if the data that the rebuild set aside on some host has its last write. A copy whose
    member runs is never settled, because it may get more writes.
    """
    for member in installed:
        if rebuild_record_of(member) and not copy.runs:
            with suppress(HostFailed):
                if await is_in_old_data(copy, member.machine.run, locate_member(member)):
                    return True
    return False


def own_learners(evidence: ClusterEvidence) -> Iterator[int]:
    """Yield the IDs of the learners that one of our repairs has added."""
    for member in evidence.members:
        if member.entry and member.entry.is_learner:
            installed = installed_as(member.name, evidence)
            if installed and has_joined_as(installed, member.entry.id):
                yield member.entry.id
