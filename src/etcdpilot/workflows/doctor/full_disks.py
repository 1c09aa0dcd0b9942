"""Searches the disks that are short of space for kept copies and temporary files."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.members.hosts import short_of_space
from etcdpilot.hosts.data_directory.disk_room import disk_use
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.workflows.change.failed_starts import locate_member
from etcdpilot.workflows.change.room import MeasuredMember, fillers_of

if TYPE_CHECKING:
    from etcdpilot.model.reports.disk_fillers import DiskFillers
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.model.reports.starts import MemberLocation
    from etcdpilot.workflows.change.member_copies import MemberReader

SEARCH_SECONDS = 20.0


async def with_fillers(reader: MemberReader, recent: ClusterEvidence | None) -> ClusterEvidence:
    """Search the disks that are short of space, and add to the evidence what fills them.

    If `recent` evidence has searched the same disks, its result is used instead.
    """
    evidence = reader.evidence
    names = short_of_space(evidence)
    if recent is not None and names == dict(recent.fillers).keys():
        return replace(evidence, fillers=recent.fillers)
    places = reader.places_of(sorted(names))
    places += [locate_member(member) for member in evidence.installed if member.name in names]
    results = await asyncio.gather(*(search_disk(reader, each) for each in places))
    pairs = zip(places, results, strict=True)
    return replace(evidence, fillers=tuple((place.name, each) for place, each in pairs if each))


async def search_disk(reader: MemberReader, place: MemberLocation) -> DiskFillers | None:
    """List what fills the fuller one of a member's data and WAL disks. None if that fails."""
    with suppress(HostFailed, TimeoutError):
        async with asyncio.timeout(SEARCH_SECONDS), reader.shell(place) as run:
            if isinstance(use := await disk_use(run, place), Known):
                disk = min(use.value.data, use.value.wal, key=lambda each: each.free)
                return await fillers_of(disk, [MeasuredMember(run, place, use.value)])
    return None
