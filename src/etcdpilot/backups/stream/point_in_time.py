"""Makes the snapshot of a recorded moment from a base and its segments, and checks it against a
hash of keys that etcd gave while it was recorded."""

import asyncio
import tempfile
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from msgspec import Struct

from etcdpilot.backups.plain_snapshot import BackupInput, private_file, reading
from etcdpilot.backups.store_interface import StorePair
from etcdpilot.backups.stream.chains import BrokenChain, Chain, Chains
from etcdpilot.backups.stream.recorded_moments import Located
from etcdpilot.backups.stream.segments import COUNT, ChainBase, Segment, records_in, split_body
from etcdpilot.backups.verification import judge, snapshot_named
from etcdpilot.files.scratch import unnamed_file
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.continuation import ASSUMED_TTL, NOT_KNOWN, write_extended
from etcdpilot.libs.snapshot.hashes import hash_of_keys
from etcdpilot.libs.snapshot.key_records import (
    is_tombstone,
    key_of,
    key_value,
    name_after,
    revision_of,
)
from etcdpilot.libs.snapshot.mvcc import OutOfRange, live_count, read_revisions, records
from etcdpilot.libs.snapshot.snapshot_values import Expected, KeysHash
from etcdpilot.libs.snapshot.writer import Item
from etcdpilot.libs.varint import signed
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import EventType, WatchEvent
from etcdpilot.model.units import plural

# How far beyond the moment a hash is searched for.
SEGMENTS_AHEAD, BYTES_AHEAD = 200, 64 << 20
NO_HASH = "One is recorded with each new base, and each minute if the database has at most 32 MiB."


@dataclass
class Gathered:
    """What the segments have for one moment. The records wait in `file`, in blocks."""

    base: ChainBase
    revision: int
    file: BinaryIO
    reached: int = 0
    ttls: dict[int, int] = field(default_factory=dict)
    before: KeysHash | None = None  # the nearest hashes
    after: KeysHash | None = None
    segments_ahead: int = 0
    bytes_ahead: int = 0
    doubt: str = ""
    checked_to: int = 0  # the revision up to which a hash from etcd confirms the changes

    def add(self, segment: Segment, body: bytes) -> None:
        leases, frames = split_body(body)
        if self.reached >= self.revision:
            self.segments_ahead += 1
            self.bytes_ahead += len(frames)
        else:
            self.doubt = self.doubt or segment.doubt
        self.file.write(COUNT.pack(len(frames)))
        self.file.write(frames)
        self.reached = max(self.reached, segment.head.last)
        for used_at, lease, ttl in leases:
            known = self.ttls.get(lease, NOT_KNOWN)
            if self.base.revision < used_at <= self.revision:
                self.ttls[lease] = ttl if ttl > 0 else max(ttl, known)
        for each in sorted(segment.head.hashes, key=lambda each: each.revision):
            if each.revision >= self.revision:
                self.after = self.after or each
            elif each.revision > self.base.revision:
                self.before = each

    def is_enough(self, segment: Segment) -> bool:
        if self.reached < self.revision:
            return False
        is_far = self.segments_ahead >= SEGMENTS_AHEAD or self.bytes_ahead >= BYTES_AHEAD
        return is_far or (self.after is not None and not segment.head.open_leases)

    def records(self, upto: int, ended: threading.Event) -> Iterator[Item]:
        """BrokenChain unless every revision is there."""
        self.file.seek(0)
        first, end = name_after(self.base.revision), name_after(upto)
        count, current = 0, b""
        while length := self.file.read(COUNT.size):
            if ended.is_set():
                raise asyncio.CancelledError
            for record in records_in(self.file.read(COUNT.unpack(length)[0])):
                if first <= record[0] < end:
                    if (revision := record[0][:8]) != current:
                        count, current = count + 1, revision
                    yield record
        if count != upto - self.base.revision:
            raise BrokenChain(
                f"The segments have {count} of the revisions {self.base.revision + 1} to {upto}."
            )


@asynccontextmanager
async def rebuilt(
    chains: Chains, located: Located, *, ignore_hash: bool = False
) -> AsyncIterator[BackupInput]:
    """A temporary file. Its notes say what was checked. The same moment gives the same bytes, by
    which an interrupted restore recognises it."""
    name = f"{chains.cluster} at revision {located.revision}"
    base, ended = located.stretch.base, threading.Event()
    with private_file(name) as target:
        async with verified_base(chains, located) as snapshot:
            with reading(name), tempfile.TemporaryFile() as file:
                gathered = Gathered(base, located.revision, file, base.revision)
                await gather(chains, located, gathered)
                writing = asyncio.create_task(
                    asyncio.to_thread(write, snapshot.path, target, gathered, ended, ignore_hash)
                )
                try:
                    notes = await asyncio.shield(writing)
                finally:
                    ended.set()
                    await asyncio.gather(writing, return_exceptions=True)
        if located.users not in (None, base.users):
            changed = "Users or roles had just changed. They are those of the snapshot, from before the change."
            notes = (*notes, changed)
        if gathered.doubt:
            notes = (*notes, f"The origin of a segment is not proven: {gathered.doubt}.")
        warnings = (f"! {each}" for each in StorePair.of(chains.store).warnings)
        notes = tuple(dict.fromkeys((*snapshot.notes, *warnings, *notes)))
        count = plural(located.revision - base.revision, "recorded revision")
        made = f"Built from the snapshot {base.name} and {count}."
        checked_to = max(base.revision, gathered.checked_to)
        yield BackupInput(
            target,
            name,
            notes=(made, *located.notes, *notes),
            is_temporary=True,
            unchecked=unchecked(checked_to, located.revision)
            if checked_to < located.revision
            else "",
        )


@asynccontextmanager
async def verified_base(chains: Chains, located: Located) -> AsyncIterator[BackupInput]:
    base = located.stretch.base
    stored = await chains.backups(base.name)
    if stored.without_snapshot or not stored.manifests:
        raise BrokenChain(chains.missing_base(base.name))
    async with snapshot_named(base.name, chains.store, chains.cluster) as snapshot:
        verdict = await judge(snapshot, Expected())
        if not verdict.sound:
            faults = "; ".join(map(str, verdict.faults))
            raise BrokenChain(f"The snapshot {base.name} is damaged: {faults}.")
        if verdict.sha256 != base.sha256:
            raise BrokenChain(f"The snapshot {base.name} is not the one that the segments name.")
        yield snapshot


async def gather(chains: Chains, located: Located, gathered: Gathered) -> None:
    """Damage after the moment only ends the search for a hash."""
    if located.revision == gathered.base.revision:
        return
    try:
        first = gathered.base.needs_from
        async with aclosing(chains.in_order(located.cluster_id, first)) as segments:
            async for segment in segments:
                gathered.add(segment, chains.keys.unseal(segment.body, segment.head.name))
                if gathered.is_enough(segment):
                    return
    except BrokenChain:
        if gathered.reached < gathered.revision:
            raise


def write(
    base: Path, target: Path, gathered: Gathered, ended: threading.Event, ignore_hash: bool
) -> tuple[str, ...]:
    """Returns the notes."""
    revision, expected = gathered.revision, gathered.after or gathered.before
    try:
        records = gathered.records(revision, ended)
        assumed = write_extended(base, target, records, gathered.ttls)
    except ValueError as wrong:
        raise BrokenChain(f"The records of the segments are out of order: {wrong}.") from None
    notes: tuple[str, ...]
    if revision == gathered.base.revision:
        notes = ()
    elif expected is None or ignore_hash:
        why = NO_HASH if expected is None else "You have disabled that check."
        notes = (f"{unchecked(gathered.base.revision, revision)} {why}",)
    elif expected.revision <= revision:
        notes = compare(target, expected, gathered)
    else:
        with unnamed_file() as later:
            records = gathered.records(expected.revision, ended)
            write_extended(base, later, records, {})
            notes = compare(later, expected, gathered)
    if assumed:
        lease = f"The TTL of {plural(assumed, 'lease')} is not known, and is set to {ASSUMED_TTL[NOT_KNOWN]} s."
        notes = (*notes, lease)
    return notes


def compare(path: Path, expected: KeysHash, gathered: Gathered) -> tuple[str, ...]:
    """Refused if the hash differs. Otherwise, what it proves."""
    first, revision, compacted = (
        gathered.base.revision,
        gathered.revision,
        expected.compact_revision,
    )
    with BoltFile.open(path) as database:
        try:
            found = hash_of_keys(database, revision=expected.revision, compact_revision=compacted)
        except OutOfRange:
            found = None
        # Without any key, etcd's hash depends on how far its compaction has got.
        is_compacted = compacted > read_revisions(database).compacted
        if found is None or (found != expected and is_compacted and not live_count(database)):
            return (f"{unchecked(first, revision)} The nearest hash cannot be compared.",)
    if found != expected:
        raise Refused(
            "The recorded changes do not give the data that etcd had. Nothing was changed.",
            why=f"At revision {expected.revision}, etcd's hash of keys was {expected.hash:08x}, but the snapshot "
            f"and the segments give {found.hash:08x}. The watch has missed a change, or members had different data.",
            remedy=Remedy(
                "To use the changes anyway, add --ignore-hash. Or choose an earlier moment, or a snapshot:",
                Command("backup list"),
            ),
            code="REF-041",
        )
    gathered.checked_to = expected.revision
    notes = [f"Checked: it gives etcd's hash of keys at revision {expected.revision}."]
    if expected.revision < revision:
        notes.append(unchecked(expected.revision, revision))
    elif expected.revision > revision and compacted > first:
        notes.append(
            f"That hash follows a compaction. It leaves out values from before revision {compacted + 1} that "
            f"were replaced or deleted by revision {expected.revision}."
        )
    return tuple(notes)


def unchecked(after: int, last: int) -> str:
    return (
        f"Revisions {after + 1} to {last} are complete, but not checked against a hash from etcd."
    )


class RecordedHistory(Struct, frozen=True):
    """`covered`: the first and last revision of each period that was searched.
    `has_unsigned`: some were not, because they are not signed."""

    events: tuple[WatchEvent, ...]
    covered: tuple[tuple[int, int], ...]
    has_unsigned: bool


async def recorded_history(chains: Chains, chain: Chain, key: bytes, upto: int) -> RecordedHistory:
    """Reads the base and the segments of each period, as far as revision `upto`."""
    events: dict[int, WatchEvent] = {}
    covered: list[tuple[int, int]] = []
    has_unsigned = False

    def note(name: bytes, value: bytes) -> None:
        if key_of(value) == key:
            revision, kv = revision_of(name)[0], key_value(value)
            kind = EventType.DELETE if is_tombstone(name) else EventType.PUT
            kv = replace(kv, mod_revision=revision, lease=signed(kv.lease))
            events[revision] = WatchEvent(kind, kv)

    for stretch in chain.stretches:
        base, end = stretch.base, stretch.usable
        if end is None or (covered and covered[-1][1] >= upto):
            continue
        if {stretch.first.name, stretch.last.name} & chains.unsigned:
            has_unsigned = True
            continue
        if not covered or covered[-1][1] < base.revision:
            async with verified_base(chains, Located(stretch, base.revision)) as snapshot:
                with BoltFile.open(snapshot.path) as database:
                    for record in records(database):
                        note(*record)
            covered.append((base.revision, base.revision))
        async with aclosing(chains.in_order(chain.cluster_id, base.needs_from)) as segments:
            async for segment in segments:
                head = segment.head
                if head.last > head.after:
                    _, frames = split_body(chains.keys.unseal(segment.body, head.name))
                    for record in records_in(frames) if key in frames else ():
                        note(*record)
                covered[-1] = (covered[-1][0], max(covered[-1][1], head.last))
                if head.number >= end.number or head.last >= upto:
                    break
    ordered = tuple(events[each] for each in sorted(events))
    return RecordedHistory(ordered, tuple(covered), has_unsigned)
