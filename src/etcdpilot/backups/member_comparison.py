"""Compares the keys of a snapshot with those of a member, without delaying the member's writes."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.observing.probes.served_records"]  # `backup verify` needs no client

import asyncio
from collections import deque
from collections.abc import Iterator
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.source_member import ANSWER_SECONDS
from etcdpilot.etcd.call_errors import Compacted
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.arrival import Arrival
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_records import is_tombstone, key_of, key_value, revision_of
from etcdpilot.libs.snapshot.key_table import key_table
from etcdpilot.libs.snapshot.mvcc import read_revisions, records
from etcdpilot.libs.snapshot.snapshot_values import (
    Expected,
    Fault,
    FaultKind,
    KeysCompared,
    KeysHash,
    Verdict,
)
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.libs.sorted_pages import unequal
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.comparison import is_quick_to_hash
from etcdpilot.observing.probes.served_records import served_records

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

CALL_SECONDS = 60.0
SPREAD, NEWEST = 64, 16  # records of a sample: from all revisions, and from the last ones


async def compared_with(
    member: CoreClient,
    verdict: Verdict,
    path: Path,
    *,
    completely: bool = False,
    arrival: Arrival | None = None,
) -> Verdict:
    """Add the comparison to the verdict about the file at `path`. `member` talks to one member.

    A small database is compared by etcd's hash, or key by key if its release has none. Of a large
    one, a sample is compared, or with `completely` every present key. The sample is enough for a
    snapshot that this member has just sent with its SHA-256: it would hash the same file again.
    """
    if not verdict.sound or verdict.snapshot is None:
        return verdict
    revision = verdict.snapshot.current_revision
    try:
        status = await member.maintenance.status(timeout=ANSWER_SECONDS)
        is_small = is_quick_to_hash(status)
        if is_small and not Capability.HASH_KEYS.is_missing_in(status.version):
            return await by_hash(member, verdict, path, revision, arrival)
        if completely or is_small:
            return judged(verdict, KeysCompared.PRESENT, await present_keys(member, path, revision))
        return judged(verdict, KeysCompared.SAMPLE, await sampled_keys(member, path))
    except ClusterFailed as error:
        note = f"its keys were not compared with those of the member at revision {revision}: {error.why or error.what}"
        return replace(verdict, notes=(*verdict.notes, note))


async def hash_of_member(
    member: CoreClient, revision: int, seconds: float = CALL_SECONDS
) -> KeysHash:
    """The member commits nothing meanwhile."""
    answer = await member.maintenance.hash_of_keys(revision, timeout=seconds)
    return KeysHash(answer.hash, answer.revision, answer.compact_revision)


async def by_hash(
    member: CoreClient, verdict: Verdict, path: Path, revision: int, arrival: Arrival | None
) -> Verdict:
    live = await hash_of_member(member, revision)
    if verdict.hash_of_keys == live:
        return replace(verdict, keys_compared=KeysCompared.HASH)
    # A different hash is an error, except after a compaction meanwhile. `verify` finds out which.
    again = await asyncio.to_thread(verify, path, Expected(hash_of_keys=live), arrival=arrival)
    return replace(
        verdict,
        faults=again.faults,
        notes=(*verdict.notes, *again.notes),
        hash_of_keys=again.hash_of_keys or verdict.hash_of_keys,
        keys_compared=KeysCompared.HASH if again.hash_of_keys else KeysCompared.NOT,
    )


def judged(verdict: Verdict, how: KeysCompared, difference: str) -> Verdict:
    faults = (Fault(FaultKind.KEYS_DIFFER, difference),) if difference else ()
    return replace(verdict, faults=faults, keys_compared=how)


async def present_keys(member: CoreClient, path: Path, revision: int) -> str:
    """The first difference; empty if there is none."""
    with BoltFile.open(path) as database:
        keys = await key_table(database)
        served = served_records(member, revision=revision)
        async for key, *both in unequal(keys.pages(), served, key_of):
            stored, live = (each and key_value(each) for each in both)
            if stored != live:
                return differs(key, revision)
    return ""


async def sampled_keys(member: CoreClient, path: Path) -> str:
    """The first difference; empty if there is none. Records that the member has compacted since
    are left out, but Compacted is raised if that leaves none."""
    compacted: Compacted | None = None
    agreed = 0
    with BoltFile.open(path) as database:
        for key, revision, stored in sample_of(database):
            try:
                live = await member.kv.get(
                    key, revision=revision, serializable=True, timeout=CALL_SECONDS
                )
            except Compacted as error:
                compacted = error
                continue
            if live != stored:
                return differs(key, revision)
            agreed += 1
    if compacted is not None and not agreed:
        raise compacted
    return ""


def sample_of(database: BoltFile) -> Iterator[tuple[bytes, int, KeyValue | None]]:
    """A key, a revision, and what a read of that key at that revision must return."""
    revisions = read_revisions(database)
    # After a finished compaction, each older record is what a read at the compaction returns.
    is_settled = revisions.finished_compaction == revisions.compacted
    usable_after = -1 if is_settled else revisions.compacted
    oldest = next(records(database, usable_after), None)
    if oldest is None:
        return
    first, last = revision_of(oldest[0])[0], revisions.newest_record
    spread = {first + (last - first) * step // SPREAD for step in range(SPREAD)}
    for start in sorted({*spread, *range(max(first, last - NEWEST + 1), last + 1)}):
        revision = revision_of(next(records(database, start - 1))[0])[0]
        # The last record of a transaction, because nothing in it has overwritten that one.
        ((name, record),) = deque(records(database, revision - 1, revision), maxlen=1)
        pair = key_value(record)
        if pair.key:  # a restore leaves an empty key behind, which no client can read
            read_at = max(revision, revisions.compacted)
            yield pair.key, read_at, None if is_tombstone(name) else pair


def differs(key: bytes, revision: int) -> str:
    return f"at revision {revision}, the key {key!r} differs between it and the member"
