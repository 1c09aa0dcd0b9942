"""Finds out, before a restore, which revisions the clients of a cluster can have seen."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.backups.source import statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.revisions import RevisionFloor, revision_by_clock
from etcdpilot.model.knowledge import Known
from etcdpilot.model.state.restore_record import can_bump
from etcdpilot.state.records import FORMER, REVISION
from etcdpilot.state.restores import has_switched, last_restore

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext


def recorded_floor(context: ClusterContext, *, raises: bool) -> RevisionFloor:
    """From the state directory. Enough if the snapshot is the present data of a member."""
    state = context.state
    recorded, last = state.read(REVISION), last_restore(state)
    seen = [recorded.highest if recorded else 0]
    if last is not None:
        seen += [last.source.seen, last.first_revision if has_switched(state, last) else 0]
    unrecorded = len(state.read(FORMER)) if recorded is None else 0
    return RevisionFloor(max(seen), unrecorded, raises, can_bump(context.wanted.version))


async def present_floor(context: ClusterContext, *, raises: bool) -> RevisionFloor:
    """With the revision of the members, which they tell also without a quorum."""
    floor = recorded_floor(context, raises=raises)
    statuses = await statuses_of(context.connection) if await context.connection.listening() else {}
    revisions = [
        status.value.revision
        for status in statuses.values()
        if isinstance(status, Known)
        and as_hex(status.value.cluster_id) == context.identity.cluster_id
        and not status.value.is_learner
    ]
    by_clock = revision_by_clock(context.clock.now())
    return replace(floor, seen=max(floor.seen, max(revisions, default=by_clock)), by_clock=by_clock)
