"""Looks for the newest writes of each member in the members that have a quorum."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import Compacted
from etcdpilot.etcd.txn import SortBy
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.samples import SAMPLES, digested, have_diverged
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.reports.histories import DataCopy
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.observing.members import DECIDING_SECONDS, read_a_key

LARGEST_SORTED = 128 << 20  # etcd loads all values to sort them


async def compared(copy: DataCopy, data: DataReport, serving: Mapping[str, CoreClient]) -> DataCopy:
    """Add which of the `serving` members have its writes. They are asked after `data` was read, so
    in one history none of them can be behind it."""
    others = [name for name in serving if name != copy.name]
    answers = await asyncio.gather(*(has_writes(serving[name], data) for name in others))
    verdicts = dict(zip(others, answers, strict=True))
    return replace(
        copy,
        keys=data.keys,
        revision=data.revision or copy.revision,
        missing_in=frozenset(name for name in others if verdicts[name] is False),
        found_in=frozenset(name for name in others if verdicts[name]),
    )


async def data_served_by(member: CoreClient) -> DataReport:
    """Ask for a sample of its keys, which needs no quorum."""
    report = DataReport()
    with suppress(ClusterFailed):
        status = await member.maintenance.status(timeout=DECIDING_SECONDS)
        report = DataReport(revision=status.revision)
        is_small = status.most_in_use <= LARGEST_SORTED
        answer = await member.kv.range(
            "",
            prefix=True,
            limit=SAMPLES,
            sort_by=SortBy.MOD_REVISION if is_small else None,
            descending=is_small,
            serializable=True,
            timeout=DECIDING_SECONDS,
        )
        writes = tuple(map(digested, answer.kvs[:SAMPLES]))
        report = replace(report, keys=answer.count, writes=writes)
    return report


async def has_writes(member: CoreClient, data: DataReport) -> bool | None:
    """Return None if nothing shows whether it has them."""
    try:
        await read_a_key(member, DECIDING_SECONDS)
        status = await member.maintenance.status(timeout=DECIDING_SECONDS)
        if data.revision is None:
            return False if data.committed > status.raft_index else None
        if data.revision > status.revision:
            return False
        pairs = await counterparts(member, data.writes)
    except ClusterFailed:
        return None
    if have_diverged(pairs):
        return False
    return True if pairs and pairs[0][1] == data.writes[0] else None


async def counterparts(
    member: CoreClient, writes: Sequence[KeyValue]
) -> list[tuple[KeyValue, KeyValue | None]]:
    """Pair each write with what the member had at its revision. After a compaction, a key that is
    gone or newer shows nothing."""
    pairs: list[tuple[KeyValue, KeyValue | None]] = []
    for write in writes:
        present = await member.kv.get(write.key, timeout=DECIDING_SECONDS)
        if present is not None and digested(present).value == write.value:
            pairs.append((write, write))  # a member that skipped writes has other revisions
            continue
        try:
            theirs = await member.kv.get(
                write.key, revision=write.mod_revision, timeout=DECIDING_SECONDS
            )
        except Compacted:
            if present is None or present.mod_revision > write.mod_revision:
                continue
            theirs = present
        pairs.append((write, digested(theirs) if theirs else None))
    return pairs
