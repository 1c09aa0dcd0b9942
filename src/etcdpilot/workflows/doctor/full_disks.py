"""Searches the disks that are short of space for kept copies and temporary files."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.hosts.data_directory.disk_room", "etcdpilot.workflows.change.room"]

import asyncio
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.members.hosts import short_of_space
from etcdpilot.hosts.data_directory.disk_room import disk_use
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.workflows.change.room import MeasuredMember, fillers_of
from etcdpilot.workflows.doctor.reached_members import ReachedMember, reached_members

if TYPE_CHECKING:
    from etcdpilot.model.reports.disk_room import DiskFillers
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.workflows.doctor.look import Look

SEARCH_SECONDS = 20.0


async def fillers(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Search the disks that are short of space, and add to the evidence what fills them.

    If recent evidence has searched the same disks, its result is used instead.
    """
    names, recent = short_of_space(evidence), look.recent
    if recent is not None and names == dict(recent.fillers).keys():
        return replace(evidence, fillers=recent.fillers)
    members = [x for x in reached_members(look.context, evidence) if x.place.name in names]
    pairs = zip(members, await asyncio.gather(*map(search_disk, members)), strict=True)
    return replace(evidence, fillers=tuple((x.place.name, each) for x, each in pairs if each))


async def search_disk(member: ReachedMember) -> DiskFillers | None:
    """List what fills the fuller one of a member's data and WAL disks. None if that fails."""
    run, place = member.run, member.place
    with suppress(HostFailed, TimeoutError):
        async with asyncio.timeout(SEARCH_SECONDS):
            if run and isinstance(use := await disk_use(run, place), Known):
                disk = min(use.value.data, use.value.wal, key=lambda each: each.free)
                return await fillers_of(disk, [MeasuredMember(run, place, use.value)])
    return None
