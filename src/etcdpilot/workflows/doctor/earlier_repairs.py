"""Adds what repairs in place have noted beside the data. A usual cluster costs no request."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from etcdpilot.diagnosing.histories import answering_copies
from etcdpilot.diagnosing.option_edits import installed_as
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.rebuild_record import has_joined_as, rebuild_record_of
from etcdpilot.model.state.returned import ReturnedMember
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.change.inventory import is_in_old_data


async def with_earlier_repairs(evidence: ClusterEvidence) -> ClusterEvidence:
    evidence = replace(evidence, own_learners=frozenset(own_learners(evidence)))
    copies = evidence.copies or answering_copies(evidence)
    ids = {each.cluster_id for each in copies} - {""}
    has_peers = any(len(each.urls("initial-cluster")) > 1 for each in evidence.installed)
    if len(ids) < 2 and not (has_peers and any(len(each.members) == 1 for each in copies)):
        return evidence
    records = (x for x in map(rebuild_record_of, evidence.installed) if x and x.cluster_id in ids)
    record = max(records, key=lambda each: len(each.former_ids), default=None)
    if record is None:
        return evidence
    marked = [
        await as_returned(x, evidence.installed) if is_old(x, record.former_ids) else x
        for x in evidence.copies
    ]
    returned = (
        ReturnedMember(each.name, each.cluster_id, bool(each.leader), each.place)
        for each in marked
        if each.kind is CopyKind.RETURNED
    )
    kept = [each for each in marked if each.url or not each.is_settled or each.runs]
    return replace(evidence, rebuilt=record, returned=tuple(returned), copies=tuple(kept))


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
