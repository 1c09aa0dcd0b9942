"""The first step of every diagnosis: what the members answer, and what our records add to it.

Changes and pages that poll need no more than this. `workflows/doctor/probes.py` goes on from here.
"""

from __future__ import annotations

import asyncio
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.diagnosing.summary.status_view import status_of
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.observing.members.brief_answers import ask_briefly
from etcdpilot.observing.recorded_state import remember_identity
from etcdpilot.state.stopped_members import recorded_stops
from etcdpilot.workflows.change.known_backups import known_backups
from etcdpilot.workflows.change.returned_members import answering_on_left_hosts

if TYPE_CHECKING:
    from etcdpilot.model.reports.status import Status
    from etcdpilot.workflows.context.cluster_context import ClusterContext


async def status_of_cluster(context: ClusterContext) -> Status:
    """Ask the members once, and judge their answers by the rules of `doctor`."""
    evidence = with_records(await brief_answers(context), context)
    return status_of(diagnosis_of(evidence))


async def brief_answers(context: ClusterContext) -> ClusterEvidence:
    """Ask the members, and the old ones on hosts that a restore has left behind."""
    recorded = remember_identity(context.identity)
    evidence, elsewhere = await asyncio.gather(
        ask_briefly(context.wanted.roster, context.connection, recorded),
        answering_on_left_hosts(context),
    )
    return replace(evidence, returned=(*evidence.returned, *elsewhere))


def with_records(evidence: ClusterEvidence, context: ClusterContext) -> ClusterEvidence:
    """Add what the cluster file and the state directory say of members and backups."""
    has_hosts = context.wanted.has_hosts
    return replace(
        evidence,
        managed=has_hosts,
        wanted=context.wanted if has_hosts else None,
        shown_manager=context.wanted.manager,
        stops=recorded_stops(context.state),
        backups=known_backups(context),
    )
