"""Records the old members' data when a restore has stopped them, for the way back.

Members that served are described by their last answers, so that no reading of files prolongs the
outage. Files are read only beside a member that was down, which may have another history.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.old_members import Hosts
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import NO_COPIES, Copies, CopyContent, CopyProcess, DataCopy
from etcdpilot.model.reports.given_up_histories import as_sides
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.state.restore_record import REGISTRY_PREFIX, Restore, RestoreSource
from etcdpilot.model.steps.restore_steps import RESCUED
from etcdpilot.observing.keys.kubernetes_keys import serves_kubernetes
from etcdpilot.observing.starts.data_files import data_at, entries_at
from etcdpilot.state.given_up import note_given_up, note_place
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.restores import has_switched, last_restore

READING_SECONDS = 60.0


@dataclass(frozen=True)
class LastAnswers:
    """What the old members have said right before their stop."""

    statuses: Mapping[str, MemberStatus]
    is_of_kubernetes: bool = False

    def has_served(self, name: str) -> bool:
        """Tell whether this member and its leader have both answered."""
        own = self.statuses.get(name)
        leaders = {(x.cluster_id, x.member_id) for x in self.statuses.values() if x.is_leader}
        return own is not None and (own.cluster_id, own.leader) in leaders


async def last_answers(
    statuses: Mapping[str, MemberStatus], source: RestoreSource, context: StepContext
) -> LastAnswers:
    """Add whether Kubernetes uses these members. A recovery has read that from their files."""
    must_ask = bool(statuses) and source.old_logs is None
    return LastAnswers(statuses, must_ask and await serves_kubernetes(context.connection))


async def note_stopped(
    hosts: Hosts, answers: LastAnswers, restore: Restore, context: StepContext
) -> None:
    """Record the data of the stopped members, which the restore is about to set aside."""
    rescued = {name: path for name, path in restore.kept if path.endswith(RESCUED)}
    if restore.source.old_logs is None:
        old = {
            name: host.data.cluster_id
            for name, host in hosts.items()
            if (host.data.has_member or name in rescued)
            and host.data.cluster_id != restore.cluster_id
        }
        await note_old_members(old, rescued, answers, restore.source, context)
    # A recovery has recorded them already. But a leader may have accepted more writes since, and a
    # copy of deleted files lacks the last ones.
    ranked = []
    for copy in (each for each in context.state.read(GIVEN_UP) if not each.name):
        status = answers.statuses.get(copy.member)
        standing = -1 if copy.member in rescued else int(bool(status and status.is_leader))
        ranked.append(replace(copy, rank=(standing, *copy.rank[1:])))
    note_given_up(context.state, ranked, context.clock.now())
    for name, path in rescued.items():
        note_place(context.state, name, path)


async def note_if_returned(name: str, context: StepContext) -> None:
    """Record the data of a lost member that has come back after the stop of a restore."""
    restore = last_restore(context.state)
    if restore is None or name in restore.members or not has_switched(context.state, restore):
        return
    if restore.done and not await has_unread_volume(name, restore, context):
        return
    if any(each.member == name and not each.name for each in context.state.read(GIVEN_UP)):
        return
    data = await files_of(name, context)
    if data and data.cluster_id != restore.cluster_id and leads_somewhere(data):
        copy = DataCopy(name, "").with_files(data)
        (own,) = as_sides(Copies((copy,)), is_of_kubernetes=restore.source.programs.kubernetes)
        side = restore.lost if name in restore.lost else own.side
        note_given_up(context.state, [replace(own, side=side)], context.clock.now())


async def has_unread_volume(name: str, restore: Restore, context: StepContext) -> bool:
    """Tell whether a lost pod's old volume is within reach. On a host, the gate has read it."""
    if context.wanted.abilities.has_shell or name not in restore.lost:
        return False
    with suppress(EtcdpilotError):
        host = await context.driver(name).inspect()
        return not host.silent_node and host.data.cluster_id not in ("", restore.cluster_id)
    return False


async def note_old_members(
    old: Mapping[str, str],
    rescued: Mapping[str, str],
    answers: LastAnswers,
    source: RestoreSource,
    context: StepContext,
) -> None:
    """Record the old members by their histories.

    `old` has their cluster IDs, and `rescued` the copies of deleted files, both by name.
    """
    is_of_kubernetes = answers.is_of_kubernetes or source.programs.kubernetes
    copies = []
    for name, cluster_id in old.items():
        if answers.has_served(name):
            copies.append(as_answered(name, answers.statuses[name]))
            continue
        data = await files_of(name, context, rescued.get(name, ""))
        if data is None:
            copies.append(DataCopy(name, cluster_id))
        elif leads_somewhere(data):
            copies.append(DataCopy(name, cluster_id).with_files(data))
            is_of_kubernetes |= any(each.key.startswith(REGISTRY_PREFIX) for each in data.writes)
    copies = [await comparable(copy, copies, context) for copy in copies]
    sides = as_sides(Copies(tuple(copies)), is_of_kubernetes=is_of_kubernetes)
    note_given_up(context.state, sides, context.clock.now(), old, source.name)


async def comparable(copy: DataCopy, copies: Sequence[DataCopy], context: StepContext) -> DataCopy:
    """Add the entries of its WAL that tell a member that is behind from one of another history."""
    others = (x for x in copies if x is not copy and NO_COPIES.compare(copy, x) is Relation.UNKNOWN)
    indexes = {at for each in others for at in each.log.anchors}
    is_follower = copy.leader and as_hex(copy.leader) != copy.member_id
    if is_follower or not (indexes and copy.log.last):
        return copy
    driver = context.driver(copy.name)
    with suppress(EtcdpilotError, TimeoutError):
        async with asyncio.timeout(READING_SECONDS), driver.at_data() as run:
            read = await entries_at(run, driver.member_location(), copy.cluster_id, indexes)
        return replace(copy, log=replace(copy.log, marks={**read.marks, **copy.log.marks}))
    return copy


def as_answered(name: str, status: MemberStatus) -> DataCopy:
    return DataCopy(
        name,
        as_hex(status.cluster_id),
        as_hex(status.member_id),
        content=CopyContent(status.revision),
        log=RaftLog(status.raft_term, status.raft_index),
        process=CopyProcess(leader=status.leader),
    )


async def files_of(name: str, context: StepContext, copy: str = "") -> DataReport | None:
    """Read the data directory of a stopped member, or else the `copy` of it at that path."""
    driver = context.driver(name)
    place = driver.member_location()
    if copy:
        place = replace(place, data=copy, options={**place.options, "wal-dir": ""})
    with suppress(EtcdpilotError, TimeoutError):
        async with asyncio.timeout(READING_SECONDS), driver.at_data() as run:
            data = await data_at(run, place, runs=False)
        return data.value if isinstance(data, Known) else None
    return None


def leads_somewhere(data: DataReport) -> bool:
    """Tell whether these files have a write, and can be restored."""
    return not data.has_no_write and bool(data.revision or data.in_the_way or not data.damage)
