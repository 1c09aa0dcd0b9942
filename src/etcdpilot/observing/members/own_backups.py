"""Asks the members whether they have the writes of the cluster's own backups.

A revision alone shows a loss only until clients have written as much again. So a backup's last
write is looked up too, and backups, the timer and `repair` note a loss, so that it outlasts a
compaction.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from copy import replace
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.etcd.call_errors import Compacted, Denied
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.backup_settings import BackupComparison, BackupMark, LastWrite
from etcdpilot.observing.members.member_status import read_a_key

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

ANSWER_SECONDS = 2.0


class MemberReach(NamedTuple):
    """How far one member has got, after a linearizable read."""

    cluster_id: str
    revision: int
    has_writes: bool | None  # None: its revision is high enough, and nothing more is known


async def compare_with_backups(
    marks: Sequence[BackupMark], connection: ClusterConnection
) -> BackupComparison:
    """Judge each mark anew. Only a command that may write the state notes the result."""
    if marks and all(each.is_accepted for each in marks):
        return await compare_with_consent(marks[-1], connection)
    marks = [each for each in marks if not each.is_accepted]
    reaches = await asyncio.gather(*(best_reach(each, connection) for each in marks))
    judged = [
        judged_by(reach, mark)
        for mark, reach in zip(marks, reaches, strict=True)
        if reach and reach.cluster_id == mark.backup.cluster_id
    ]
    is_by_revision = any(each and each.has_writes is None for each in reaches)
    return BackupComparison(tuple(judged), None in reaches, is_by_revision=is_by_revision)


async def compare_with_consent(mark: BackupMark, connection: ClusterConnection) -> BackupComparison:
    """End the consent to a loss if the cluster has lost more since."""
    accepted = BackupMark(replace(mark.backup, revision=mark.accepted_at))
    reach = await best_reach(accepted, connection)
    if reach is None or reach.has_writes is not False:
        return BackupComparison(has_failed=reach is None, is_accepted=True)
    missed = replace(mark, is_accepted=False, missed_at=reach.revision)
    return BackupComparison((missed,))


def judged_by(reach: MemberReach, mark: BackupMark) -> BackupMark:
    """End a loss only if a write is back that was among the lost ones."""
    if mark.missed_at is None:
        return replace(mark, missed_at=reach.revision) if reach.has_writes is False else mark
    write = mark.last_deletion or mark.last_write
    was_lost = write is not None and not write.revision <= mark.missed_at < mark.backup.revision
    return replace(mark, missed_at=None) if reach.has_writes and was_lost else mark


async def best_reach(mark: BackupMark, connection: ClusterConnection) -> MemberReach | None:
    """The cluster lacks the writes only if no member that serves has them."""
    clients = (connection.client().at(each) for each in connection.endpoints.values())
    asking = [asyncio.ensure_future(reach_of(each, mark)) for each in clients]
    lacking = None
    try:
        for answer in asyncio.as_completed(asking):
            reach = await answer
            if reach and reach.has_writes is not False:
                return reach
            lacking = reach or lacking
        return lacking
    finally:
        for each in asking:
            each.cancel()


async def reach_of(member: CoreClient, mark: BackupMark) -> MemberReach | None:
    """Ask twice if it is behind: some releases can give one stale answer after a pause."""
    within = scaled(ANSWER_SECONDS)
    try:
        for _ in range(2):
            await read_a_key(member, within)
            status = await member.maintenance.status(timeout=within)
            reach = MemberReach(as_hex(status.cluster_id), status.revision, None)
            if reach.cluster_id != mark.backup.cluster_id:
                return reach
            if status.revision >= mark.backup.revision:
                return reach._replace(has_writes=await has_changes(member, mark, within))
    except EtcdpilotError:
        return None
    return reach._replace(has_writes=False)


async def has_changes(member: CoreClient, mark: BackupMark, within: float) -> bool | None:
    """Look up the last put of a backup, and a deletion after it. The put alone ends no loss."""
    has_put = await has_write(member, mark.last_write, within)
    if has_put is False or mark.last_deletion is None:
        return has_put
    is_deleted = await has_deletion(member, mark.last_deletion, within)
    return has_put if is_deleted is None and mark.missed_at is None else is_deleted


async def has_deletion(member: CoreClient, deletion: LastWrite, within: float) -> bool | None:
    """Return None if this user may not read the key, or a compaction hides when it went."""
    key = bytes.fromhex(deletion.key)
    try:
        before = await member.kv.range(key, revision=deletion.revision - 1, timeout=within)
        after = await member.kv.range(key, revision=deletion.revision, timeout=within)
    except Denied:
        return None
    except Compacted:
        now = await member.kv.get(key, timeout=within)
        return False if now and now.create_revision < deletion.revision else None
    return bool(before.kvs) and not after.kvs


async def has_write(member: CoreClient, write: LastWrite | None, within: float) -> bool | None:
    """Return None if this user may not read the key, or a compaction hides that version of it."""
    if write is None:
        return None
    key = bytes.fromhex(write.key)
    try:
        then = await member.kv.range(key, revision=write.revision, timeout=within)
    except Denied:
        return None
    except Compacted:
        now = await member.kv.get(key, timeout=within)
        if now is None or now.mod_revision > write.revision:
            return None
        return LastWrite.of(now) == write
    return any(LastWrite.of(each) == write for each in then.kvs)
