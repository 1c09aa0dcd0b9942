"""The probes that read the members' logs, processes and data, each only where there is cause."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.workflows.doctor.full_disks"]

from typing import TYPE_CHECKING

from etcdpilot.diagnosing.members.hosts import short_of_space
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.workflows.change.failed_starts import with_installed_starts, with_managed_starts
from etcdpilot.workflows.change.member_copies import MemberReader, is_in_doubt, with_copies
from etcdpilot.workflows.doctor.full_disks import with_fillers
from etcdpilot.workflows.doctor.past_data import note_detached

if TYPE_CHECKING:
    from etcdpilot.workflows.doctor.look import Look


async def failed_starts(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Examine the members that fail or have just started. The others get a quick check."""
    if look.own is None:
        return await with_installed_starts(evidence, look.earlier)
    evidence = await with_managed_starts(evidence, look.own, look.earlier)
    note_detached(evidence, look.own.state)
    return evidence


async def full_disks(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add what fills the disks of the members that are short of space, if there are any."""
    if not short_of_space(evidence):
        return evidence
    return await with_fillers(MemberReader(evidence, look.connection, look.own), look.recent)


async def copies(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Compare the members' data, if it may have diverged.

    Only a repair that compares thoroughly creates pods to read volumes.
    """
    if not is_in_doubt(evidence):
        return evidence
    reads_volumes = look.is_for_repair and bool(look.effort)
    return await with_copies(evidence, look.connection, look.own, reads_volumes=reads_volumes)
