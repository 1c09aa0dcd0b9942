"""Adds the members' newest snapshots to the evidence of a diagnosis.

Only hosts that have answered are asked, so this opens no login.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.workflows.context.member_snapshots"]

from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import quorum_of, statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.member_snapshots import Checksum, MemberSnapshots, SnapshotFolder
from etcdpilot.workflows.context.member_snapshots import (
    SnapshotPlaces,
    installed_places,
    own_places,
)
from etcdpilot.workflows.doctor.look import Look

if TYPE_CHECKING:
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.workflows.context.cluster_context import ClusterContext

SILENT = "Its host is unreachable."


async def newest_snapshots(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add the newest snapshot on each member's host, or take them from recent evidence.

    Without a state, they may be the only backups that a repair of a lost quorum can find.
    """
    if look.recent and look.recent.snapshots and not look.is_deep:
        return replace(evidence, snapshots=look.recent.snapshots)
    snapshots = None
    if look.own is None:
        if not (look.is_for_repair and quorum_of(evidence).holds):
            snapshots = await installed_snapshots(evidence, deep=look.is_deep)
    elif look.reads_backups and look.own.wanted.abilities.has_timers:
        snapshots = await own_snapshots(evidence, look.own, deep=look.is_deep)
    return replace(evidence, snapshots=snapshots)


async def own_snapshots(
    evidence: ClusterEvidence, context: ClusterContext, *, deep: bool
) -> MemberSnapshots | None:
    """Read those of a cluster with a cluster file. Return None if it can have none."""
    answering = evidence.reached_hosts.keys() & context.wanted.names
    silent = own_places(context, context.wanted.names - answering).places
    places = own_places(context, answering)
    if not (places.cluster_ids and (places.places or silent)):
        return None
    found = await newest_at(places, deep=deep)
    unread = (replace(each.folder, unread=SILENT) for each in silent)
    return replace(found, folders=(*found.folders, *unread))


async def installed_snapshots(evidence: ClusterEvidence, *, deep: bool) -> MemberSnapshots | None:
    """Read those of a cluster without a state. Return None unless etcdpilot has set it up."""
    cluster_ids = {as_hex(each.cluster_id) for each in statuses_of(evidence).values()}
    places = await installed_places(evidence.installed, cluster_ids)
    return await newest_at(places, deep=deep) if places.places else None


async def newest_at(places: SnapshotPlaces, *, deep: bool) -> MemberSnapshots:
    """Find the newest of each member. With `deep`, it is hashed whatever its size."""
    found = await places.search(only_newest=True)
    if not deep:
        return found
    return replace(found, folders=tuple([await all_hashed(x, places) for x in found.folders]))


async def all_hashed(folder: SnapshotFolder, places: SnapshotPlaces) -> SnapshotFolder:
    snapshots = []
    for each in folder.snapshots:
        try:
            is_checked = each.checksum is not Checksum.NOT_CHECKED
            snapshots.append(each if is_checked else await places.checked(each))
        except HostFailed as error:
            return replace(folder, snapshots=(), unread=error.summary)
    return replace(folder, snapshots=tuple(snapshots))
