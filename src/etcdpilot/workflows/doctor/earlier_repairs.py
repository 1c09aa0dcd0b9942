"""Adds what repairs in place have noted beside the data. A usual cluster costs no request."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from etcdpilot.diagnosing.histories import answering_copies
from etcdpilot.diagnosing.option_edits import installed_as
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.rebuild_record import RebuildRecord, has_joined_as, rebuild_record_of
from etcdpilot.model.state.returned import ReturnedMember
from etcdpilot.observing.members.member_status import former_cluster_at
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.change.inventory import is_in_old_data
from etcdpilot.workflows.context.external import open_endpoints


async def with_earlier_repairs(
    evidence: ClusterEvidence, config: ClientConfig, *, always: bool = False
) -> ClusterEvidence:
    """Read the records if the members show a reason for that, or `always`."""
    evidence = replace(evidence, own_learners=frozenset(own_learners(evidence)))
    copies = evidence.copies or answering_copies(evidence)
    ids = {each.cluster_id for each in copies} - {""}
    has_peers = any(len(each.urls("initial-cluster")) > 1 for each in evidence.installed)
    is_alone = has_peers and any(len(each.members) == 1 for each in copies)
    if not (always or is_alone or len(ids) > 1):
        return evidence
    records = (x for x in map(rebuild_record_of, evidence.installed) if x and x.cluster_id in ids)
    record = max(records, key=lambda each: len(each.former_ids), default=None)
    if record is None:
        return evidence
    marked = [
        await as_returned(x, evidence.installed) if is_old(x, record.former_ids) else x
        for x in evidence.copies
    ]
    returned = [
        ReturnedMember(
            each.name,
            each.cluster_id,
            bool(each.leader),
            (each.place.host, each.place.where) if each.place else None,
        )
        for each in marked
        if each.kind is CopyKind.RETURNED
    ]
    known = {each.url for each in copies} | {each.name for each in returned}
    returned += await back_on_other_hosts(record, known, config)
    kept = [each for each in marked if each.url or not each.is_settled or each.runs]
    return replace(evidence, rebuilt=record, returned=tuple(returned), copies=tuple(kept))


async def back_on_other_hosts(
    record: RebuildRecord, known: set[str], config: ClientConfig
) -> list[ReturnedMember]:
    """Ask the members that were left out, unless their names or URLs are `known` already."""
    urls = {x: url for x, url in record.left_out.items() if url and known.isdisjoint((x, url))}
    if not urls:
        return []
    async with open_endpoints(config) as connection:
        connection.former_ids = frozenset(record.former_ids)
        asking = (former_cluster_at(Endpoint.parse(each), connection) for each in urls.values())
        answers = await asyncio.gather(*asking)
    return [each.member(name) for name, each in zip(urls, answers, strict=True) if each]


def is_old(copy: DataCopy, former_ids: Sequence[str]) -> bool:
    """A member that starts empty gets the first ID again, which follows from its options."""
    return copy.cluster_id in former_ids and not copy.has_no_write


async def as_returned(copy: DataCopy, installed: Sequence[InstalledMember]) -> DataCopy:
    """Mark it, and whether the rebuild has seen all its writes. One that runs may get more."""
    copy = replace(copy, kind=CopyKind.RETURNED)
    for member in installed:
        if rebuild_record_of(member) and not copy.runs:
            with suppress(HostFailed):
                if await is_in_old_data(copy, member.machine.run, question_about(member)):
                    return replace(copy, is_settled=True)
    return copy


def own_learners(evidence: ClusterEvidence) -> Iterator[int]:
    for member in evidence.members:
        if member.entry and member.entry.is_learner:
            installed = installed_as(member.name, evidence)
            if installed and has_joined_as(installed, member.entry.id):
                yield member.entry.id
