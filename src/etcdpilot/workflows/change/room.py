"""Checks that new data fits beside the old, before a member stops or is removed.

Every restore, rebuild, rejoin and replacement comes here. `model/reports/disk_room.py` has the
arithmetic. A disk that cannot be measured refuses nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.hosts.data_directory.disk_usage import disk_use, disks_of
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.code_names import TOO_LITTLE_DISK_SPACE
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.disk_room import (
    MARGIN,
    NEW_WAL,
    PRUNE,
    DiskFillers,
    DiskSpace,
    DiskUse,
    Filling,
    RoomDemand,
    Shortage,
    shortages,
)
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.correction_steps import EmptyMembers
from etcdpilot.model.steps.restore_steps import PrepareData, SwitchToRestoredCluster
from etcdpilot.model.steps.step_facts import DataEffect, affected
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.units import size
from etcdpilot.observing.members.member_status import ask_only

if TYPE_CHECKING:
    from etcdpilot.drivers.member_volume import RejoinVolume
    from etcdpilot.hosts.data_directory.member_data import MemberData
    from etcdpilot.model.state.restore_record import RestoreSource
    from etcdpilot.workflows.context.cluster_context import ClusterContext


class RoomRequest(NamedTuple):
    """The space that one member needs, with its data directory and a shell to measure it."""

    run: RunScript
    place: MemberLocation
    demand: RoomDemand


class MeasuredMember(NamedTuple):
    """A member's data directory with its measured disks, and a shell on its host."""

    run: RunScript
    place: MemberLocation
    use: DiskUse


async def room_refusals(
    requests: Sequence[RoomRequest], source: str = "", prune: Command = PRUNE
) -> tuple[Refusal, ...]:
    """Measure the members' disks, and return one refusal that names all that are too full, or none.

    `source` names where the new data comes from. If that is a kept copy, it is not offered for
    deletion.
    """
    uses = await asyncio.gather(*(disk_use(each.run, each.place) for each in requests))
    measured = {
        each.demand: MeasuredMember(each.run, each.place, use.value)
        for each, use in zip(requests, uses, strict=True)
        if isinstance(use, Known)
    }
    short = shortages((demand, each.use) for demand, each in measured.items())
    if not short:
        return ()
    ways_to_free = []
    for shortage in short:
        members = [
            member for demand, member in measured.items() if demand.member in shortage.members
        ]
        fillers = await fillers_of(shortage.disk, members)
        others = tuple(each for each in fillers.copies if source not in (each.name, each.kept.path))
        ways_to_free.append(replace(fillers, copies=others).ways_to_free(prune))
    names = tuple(sorted({name for each in short for name in each.members}))
    reason = f"The old data is kept, and etcd allocates {size(NEW_WAL)} for a new WAL."
    refusal = Refusal(
        f"There is not enough space for the new data of {listed(names)}.",
        "\n".join((*map(describe_shortage, short), reason)),
        Remedy(*map(advice_to_enlarge, short), *ways_to_free, THEN_AGAIN),
        TOO_LITTLE_DISK_SPACE,
        members=names,
        facts={"disks": list(map(shortage_document, short))},
    )
    return (refusal,)


def disk_name(disk: DiskSpace) -> str:
    """Name a disk by its mount point and host, for a message."""
    return f"{disk.mount} on {disk.host}" if disk.host else disk.mount


def describe_shortage(shortage: Shortage) -> str:
    """Say in one sentence how much space a disk needs, and how much is free."""
    disk = shortage.disk
    return f"{disk_name(disk)}: {size(shortage.needed)} are needed, {size(disk.free)} are free."


def advice_to_enlarge(shortage: Shortage) -> str:
    """Say how many MiB the user must free or add on this disk."""
    lacking = ((shortage.needed - shortage.disk.free) >> 20) + 1
    return f"Free or add {lacking} MiB in {disk_name(shortage.disk)}."


def shortage_document(shortage: Shortage) -> dict[str, object]:
    """Return the facts of a disk's shortage for the JSON output."""
    return {
        "host": shortage.disk.host,
        "mount": shortage.disk.mount,
        "members": list(shortage.members),
        "needed_bytes": shortage.needed,
        "free_bytes": shortage.disk.free,
    }


async def fillers_of(disk: DiskSpace, members: Iterable[MeasuredMember]) -> DiskFillers:
    """Find the kept copies and the temporary files of these members on one disk."""
    from etcdpilot.observing.starts.kept_copy_search import kept_beside

    copies: dict[str, DataCopy] = {}
    leftovers: list[tuple[str, int]] = []
    for run, place, use in members:
        if use.snap == disk:
            leftovers += use.leftovers
        with suppress(HostFailed):
            kept = await kept_beside(run, place)
            paths: list[str] = []
            for copy in kept:
                paths += filter(None, (copy.kept.path, copy.kept.wal))
            disks = await disks_of(run, place, paths)
            for copy in kept:
                if disk in (disks.get(copy.kept.path), disks.get(copy.kept.wal)):
                    copies[copy.kept.path] = copy
    return DiskFillers(disk.host, tuple(copies.values()), tuple(leftovers))


# The demands of plans.


async def with_room_to_restore(plan: Plan, context: ClusterContext, source: RestoreSource) -> Plan:
    """Refuse the plan of a restore if the restored data does not fit on a member's disk.

    Members whose data is unpacked already are checked only while the old cluster has a quorum, so
    that a restore which has stopped it can finish.
    """
    fillings: dict[str, Filling] = {}
    for step in plan.bare_steps:
        if isinstance(step, PrepareData):
            fillings |= dict.fromkeys(step.members, Filling.UNPACK)
        elif isinstance(step, SwitchToRestoredCluster) and plan.start.quorum.holds:
            fillings = dict.fromkeys(step.members, Filling.ACTIVATE) | fillings
    if plan.refusals:
        return plan
    demands = [
        RoomDemand(name, filling, source.size, works(name, plan))
        for name, filling in fillings.items()
    ]
    return replace(plan, refusals=await managed_room_refusals(demands, context, source.name))


async def with_room_to_join(
    plan: Plan,
    context: ClusterContext,
    later: Sequence[str] = (),
    volumes: Mapping[str, RejoinVolume] | None = None,
) -> Plan:
    """Refuse the plan if a member that joins has no disk space for the leader's database.

    This covers the members that the plan starts empty, and those that rejoin `later`.
    """
    steps = plan.bare_steps
    emptied = affected(steps, DataEffect.SETS_ASIDE, DataEffect.ADMITS)
    names = set(emptied & affected(steps, DataEffect.FILLS))
    for step in steps:
        if isinstance(step, EmptyMembers):
            names.update(step.members)
    if affected(steps, DataEffect.REMOVES):
        names.update(later)
    if plan.refusals or not names:
        return plan
    voting = tuple(name for name, state in plan.start.states if state is MemberState.VOTING)
    statuses = (await ask_only(context.connection, voting)).answers
    demands = [demand_to_join(name, plan, statuses) for name in sorted(names)]
    if context.wanted.has_hosts:
        return replace(plan, refusals=await managed_room_refusals(demands, context))
    places = foreign_data(steps, context)
    places.update((name, volume.data) for name, volume in (volumes or {}).items())
    requests = []
    for demand in demands:
        if data := places.get(demand.member):
            requests.append(RoomRequest(data.run_script, data.place, demand))
    return replace(plan, refusals=await room_refusals(requests))


def foreign_data(steps: Sequence[Step], context: ClusterContext) -> dict[str, MemberData]:
    """Return the data directory of each external member, as it is after the plan's corrections."""
    from etcdpilot.hosts.data_directory.member_data import MemberData
    from etcdpilot.hosts.foreign.foreign_member import ForeignMember
    from etcdpilot.workflows.change.member_locations import locate_member

    places = {}
    for member in context.installed:
        places[member.name] = MemberData(member.machine.run, locate_member(member))
    for step in steps:
        if not isinstance(step, EmptyMembers):
            continue
        for correction in step.corrections:
            for member in filter(correction.target.is_for, context.installed):
                places[correction.name] = ForeignMember(member).data_of(correction)
    return places


def demand_to_join(name: str, plan: Plan, statuses: Mapping[str, MemberStatus]) -> RoomDemand:
    """Return the disk space that a joining member needs: that of the largest other database.

    The leader sends its whole file, and any other voter may lead by then.
    """
    others = (status for each, status in statuses.items() if each not in (name, retired(name)))
    largest = max((each.db_size for each in others), default=None)
    return RoomDemand(name, Filling.JOIN, largest, works(name, plan))


def works(name: str, plan: Plan) -> bool:
    """Tell whether this member, or the one that it replaces, votes when the plan begins."""
    return MemberState.VOTING in (plan.start.state_of(name), plan.start.state_of(retired(name)))


async def managed_room_refusals(
    demands: Sequence[RoomDemand], context: ClusterContext, source: str = ""
) -> tuple[Refusal, ...]:
    """Refuse if a cluster file's members lack the disk or volume space that is demanded."""
    requests = []
    for demand in demands:
        driver = driver_of(context.wanted, demand.member, context.hosts)
        needed = (demand.size or 0) + NEW_WAL + MARGIN
        if not context.wanted.abilities.provisions_volumes:
            requests.append(RoomRequest(driver.run_script, driver.member_location(), demand))
        elif volume := await driver.too_small_volume(needed, joins=demand.filling is Filling.JOIN):
            refusal = Refusal(
                f"{source or 'The database'} does not fit on a new volume of {demand.member}.",
                f"With its WAL it needs {size(needed)}, and a volume has {volume}.",
                "Raise hosts.kubernetes.storage.size, then run the same command again.",
                TOO_LITTLE_DISK_SPACE,
                members=(demand.member,),
            )
            return (refusal,)
    return await room_refusals(requests, source)
