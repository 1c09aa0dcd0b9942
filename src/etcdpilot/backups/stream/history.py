"""The recorded changes of one key."""

from __future__ import annotations

from contextlib import aclosing
from copy import replace

from msgspec import Struct

from etcdpilot.backups.stream.chains import Chain, Chains
from etcdpilot.backups.stream.moments import Located
from etcdpilot.backups.stream.point_in_time import verified_base
from etcdpilot.backups.stream.segments import records_in, split_body
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import records
from etcdpilot.libs.snapshot.records import is_tombstone, key_of, key_value, revision_of
from etcdpilot.libs.varint import signed
from etcdpilot.model.etcd.answers import EventType, WatchEvent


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
