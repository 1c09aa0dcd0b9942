"""Finds out which members have writes that a restore gives up, at the moment of their stop.

Members that serve are judged by their answers, so that no reading of files prolongs the outage.
Only beside a member that is down, the WAL of their leader is read too.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.old_members import Hosts
from etcdpilot.etcd.client import CoreClient
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.samples import counterparts_in
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import DataCopy, compare
from etcdpilot.model.reports.given_up import as_sides
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.state.restore_record import REGISTRY_PREFIX, Restore, RestoreSource
from etcdpilot.model.steps.restore_steps import RESCUED
from etcdpilot.observing.keys.key_counts import count_differences
from etcdpilot.observing.keys.kubernetes_keys import serves_kubernetes
from etcdpilot.observing.starts.data_files import data_at, entries_at
from etcdpilot.state.given_up import note_given_up, note_place
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.restores import has_switched, last_restore

COMPARING_SECONDS = 1.0
READING_SECONDS = 60.0


@dataclass(frozen=True)
class LastAnswers:
    """What the old members have said right before their stop."""

    statuses: Mapping[str, MemberStatus]
    unchanged: tuple[str, ...] = ()  # leaders with exactly the keys of the snapshot
    is_of_kubernetes: bool = False

    def leader_of(self, name: str) -> str:
        """Name the member that has all writes of this one. Without a leader, that is itself."""
        own = self.statuses.get(name)
        for other, status in self.statuses.items():
            is_same = own and (own.cluster_id, own.leader) == (status.cluster_id, status.leader)
            if is_same and status.is_leader:
                return other
        return name


async def last_answers(
    statuses: Mapping[str, MemberStatus], source: RestoreSource, context: StepContext
) -> LastAnswers:
    """Compare the keys, because an earlier restore and test writes also raise the revision.

    Users may have changed without a key, so a cluster with users never counts as unchanged.
    """
    if source.old_logs is not None or not statuses:
        return LastAnswers(statuses)
    connection, unchanged = context.connection, []
    has_users = source.auth_enabled or source.auth_was_enabled or context.wanted.auth
    for name, status in statuses.items():
        if status.is_leader and name in connection.endpoints and not has_users:
            member = connection.client().at(connection.endpoints[name])
            if await has_accounts(member):
                continue
            counts = await count_differences(member, Path(source.path), seconds=COMPARING_SECONDS)
            if isinstance(counts, Known) and not (
                counts.value.lost or counts.value.changed or counts.value.added
            ):
                unchanged.append(name)
    return LastAnswers(statuses, tuple(unchanged), await serves_kubernetes(connection))


async def has_accounts(member: CoreClient) -> bool:
    """Tell whether it may have users or roles. They can exist while authentication is off."""
    with suppress(EtcdpilotError, TimeoutError):
        async with asyncio.timeout(COMPARING_SECONDS):
            return bool(await member.auth.roles() or await member.auth.users())
    return True


async def note_stopped(
    hosts: Hosts, answers: LastAnswers, restore: Restore, context: StepContext
) -> None:
    """Record the stopped members whose writes the restored cluster will lack."""
    rescued = {name: path for name, path in restore.kept if path.endswith(RESCUED)}
    if restore.source.old_logs is None:
        old = {
            name: host.data.cluster_id
            for name, host in hosts.items()
            if (host.data.has_member or name in rescued)
            and host.data.cluster_id != restore.cluster_id
        }
        await judge_old_members(old, rescued, answers, restore.source, context)
    # A recovery has judged them already. But a leader may have accepted more writes since, and a
    # copy of deleted files lacks the last ones.
    ranked = []
    for copy in (each for each in context.state.read(GIVEN_UP) if not each.name):
        status = answers.statuses.get(copy.member)
        standing = -1 if copy.member in rescued else int(bool(status and status.is_leader))
        ranked.append(replace(copy, rank=(standing, *copy.rank[1:])))
    note_given_up(context.state, ranked, context.clock.now())
    for name, path in rescued.items():
        note_place(context.state, name, path)


async def judge_if_returned(name: str, context: StepContext) -> None:
    """Judge a lost member that may have come back after the stop of a restore."""
    restore = last_restore(context.state)
    if restore is None or name in restore.members or not has_switched(context.state, restore):
        return
    if restore.done and not await has_unread_volume(name, restore, context):
        return
    if any(each.member == name and not each.name for each in context.state.read(GIVEN_UP)):
        return
    data, source = await files_of(name, context), restore.source
    if data and data.cluster_id != restore.cluster_id and goes_beyond(data, source):
        copy = DataCopy(name, "").with_files(data)
        (own,) = as_sides([copy], is_of_kubernetes=source.programs.kubernetes)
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


async def judge_old_members(
    old: Mapping[str, str],
    rescued: Mapping[str, str],
    answers: LastAnswers,
    source: RestoreSource,
    context: StepContext,
) -> None:
    """Record which old members have writes that the source lacks. An unread one may have any.

    `old` has their cluster IDs, and `rescued` the copies of deleted files, both by name.
    """
    leaders = {name: x if (x := answers.leader_of(name)) in old else name for name in old}
    is_of_kubernetes = answers.is_of_kubernetes or source.programs.kubernetes
    ahead: dict[str, DataCopy] = {}
    for name in dict.fromkeys(leaders.values()):
        status, copy = answers.statuses.get(name), DataCopy(name, old[name])
        is_unchanged = name in answers.unchanged
        is_further = status and status.is_leader and status.revision > source.revision
        data = None
        if is_unchanged or not is_further:
            data = await files_of(name, context, rescued.get(name, ""))
        if data is None:
            ahead[name] = copy
        elif status and is_unchanged and data.log.written <= status.raft_index:
            continue
        elif goes_beyond(data, source):
            ahead[name] = copy.with_files(data)
            is_of_kubernetes |= any(each.key.startswith(REGISTRY_PREFIX) for each in data.writes)
    copies = []
    for name in (each for each in old if leaders[each] in ahead):
        status = answers.statuses.get(name)
        has_leader = status and (status.is_leader or leaders[name] != name)
        copies.append(as_answered(name, status) if status and has_leader else ahead[name])
    copies = [await comparable(x, copies, context) if x.name in ahead else x for x in copies]
    sides = as_sides(copies, is_of_kubernetes=is_of_kubernetes)
    note_given_up(context.state, sides, context.clock.now(), judged=old)


async def comparable(copy: DataCopy, copies: Sequence[DataCopy], context: StepContext) -> DataCopy:
    """Add the entries of its WAL that tell a member that is behind from one of another history."""
    others = (x for x in copies if x is not copy and compare(copy, x) is Relation.UNKNOWN)
    indexes = {at for each in others for at in each.log.anchors}
    if not (indexes and copy.log.last):
        return copy
    driver = context.driver(copy.name)
    with suppress(EtcdpilotError, TimeoutError):
        async with asyncio.timeout(READING_SECONDS), driver.at_data() as run:
            read = await entries_at(run, driver.member_location(), copy.cluster_id, indexes)
        return replace(copy, log=replace(copy.log, marks={**read.marks, **copy.log.marks}))
    return copy


def as_answered(name: str, status: MemberStatus) -> DataCopy:
    copy = DataCopy(name, as_hex(status.cluster_id), as_hex(status.member_id), leader=status.leader)
    return replace(copy, revision=status.revision, log=RaftLog(status.raft_term, status.raft_index))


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


def goes_beyond(data: DataReport, source: RestoreSource) -> bool:
    """Tell whether these files can give a write that the snapshot lacks."""
    is_restorable = data.revision or data.in_the_way or not data.damage
    if data.has_no_write or not is_restorable:
        return False
    if (data.revision or 0) > source.revision:
        return True
    try:
        with BoltFile.open(Path(source.path)) as snapshot:
            index = read_progress(snapshot).consistent_index
            pairs = counterparts_in(snapshot, data.writes, reads_all=False)
    except (OSError, Corrupt):  # another machine has begun this restore
        return True
    if len(pairs) < min(1, len(data.writes)) or any(own != theirs for own, theirs in pairs):
        return True  # nothing shows that they have one history
    if source.moment and data.revision and data.unapplied is not None:  # it has no raft index
        return data.revision + data.unapplied > source.revision
    return data.log.written > index
