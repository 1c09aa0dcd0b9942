"""Looks for writes of each member in the members that have a quorum."""

import asyncio
from bisect import insort
from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import replace
from itertools import compress, product

from etcdpilot.etcd.api.range_pages import Pager
from etcdpilot.etcd.api.txn import SortBy
from etcdpilot.etcd.call_errors import Compacted
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.key_records import key_of
from etcdpilot.libs.snapshot.samples import SAMPLES, UNAPPLIED_ENTRIES, digested, have_diverged
from etcdpilot.libs.sorted_pages import unequal
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.reports.copies import NOT_COMPARED, CopyKind, DataCopy, Relations
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog, Relation
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, read_a_key
from etcdpilot.observing.probes.served_records import RecordPages, as_served, records_in

LARGEST_SORTED = 128 << 20  # etcd loads all values to sort them
PAGE_KEYS, PAGE_BYTES = 10_000, 64 << 20
FIRST_KEY = TO_THE_END = b"\0"


async def search_for(
    copy: DataCopy,
    data: DataReport | None,
    serving: Mapping[str, CoreClient],
    *,
    agree: bool = False,
) -> Relations:
    """Look for its newest keys in the `serving` members. They are asked after `data` was read, so
    in one history none of them can be behind it.

    If it serves too, its older keys are compared as well, unless all are known to `agree` on them.
    """
    if data is None or not data.revision or copy.kind is not CopyKind.MEMBER:
        return NOT_COMPARED
    others = [name for name in serving if name != copy.name]
    answers = await asyncio.gather(*(search_writes(serving[name], data) for name in others))
    samples = dict(zip(others, answers, strict=True))
    for name in others if copy.name in serving and not agree else ():
        if samples[name] is not Relation.DIFFERS and await has_forked(
            serving[copy.name], serving[name], data.revision
        ):
            samples[name] = Relation.DIFFERS
    lacking = await asyncio.gather(*(never_had(serving[name], data) for name in others))
    return Relations(samples, frozenset(compress(others, lacking)))


async def log_served_by(member: CoreClient) -> RaftLog:
    """Ask how far its log goes. The read makes it catch up with the leader first."""
    try:
        await read_a_key(member, DECIDING_SECONDS)
        status = await member.maintenance.status(timeout=DECIDING_SECONDS)
    except ClusterFailed:
        return NO_LOG
    return RaftLog(status.raft_term, status.raft_index)


async def data_served_by(member: CoreClient) -> DataReport:
    """Ask for a sample of its keys, which needs no quorum.

    The values of a large database may have megabytes, so they are fetched one by one.
    """
    report = DataReport(unchecked="its keys")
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
            keys_only=not is_small,
            timeout=DECIDING_SECONDS,
        )
        sample: Sequence[KeyValue] = answer.kvs[:SAMPLES]
        writes = tuple(map(digested, sample)) if is_small else await present_writes(member, sample)
        report = replace(report, keys=answer.count, writes=writes)
    return report


async def present_writes(member: CoreClient, keys: Sequence[KeyValue]) -> tuple[KeyValue, ...]:
    """Read the last write of each of these keys that still exists, and digest its value."""
    writes: list[KeyValue] = []
    for each in keys:
        answer = await member.kv.range(each.key, serializable=True, timeout=DECIDING_SECONDS)
        writes += map(digested, answer.kvs)
    return tuple(writes)


async def search_writes(member: CoreClient, data: DataReport) -> Relation:
    """Look for the newest writes of a sound database in a member that has a quorum."""
    assert data.revision is not None
    try:
        await read_a_key(member, DECIDING_SECONDS)
        status = await member.maintenance.status(timeout=DECIDING_SECONDS)
        if data.revision > status.revision:
            return Relation.DIFFERS
        pairs = await counterparts(member, data.writes)
        is_hidden = data.has_wal and len(pairs) < len(data.writes)
        is_small = status.most_in_use <= LARGEST_SORTED
        if is_hidden and is_small and await has_other_writes(member, data):
            return Relation.DIFFERS
    except ClusterFailed:
        return Relation.UNKNOWN
    if have_diverged(pairs):
        return Relation.DIFFERS
    # Clients write some values repeatedly, such as the name of their leader, and would write
    # them into any history. So only the same write at the same revision is a proof.
    is_found = bool(pairs) and pairs[0][1] == data.writes[0]
    is_last = is_found and data.ends_with_keys and data.writes[0].mod_revision == data.revision
    return Relation.CONTAINS if is_last else Relation.UNKNOWN


async def has_other_writes(member: CoreClient, data: DataReport) -> bool:
    """Tell whether it has a key from the last revisions of a database that did not write it then.

    A compaction leaves the last write of each key, so this can show a fork that it has hidden. The
    sample of a database has all puts after the revision of its oldest one.
    """
    first, last = data.writes[-1].mod_revision + 1, data.revision or 0
    own = {(write.key, write.mod_revision) for write in data.writes}
    try:
        answer = await member.kv.range(
            "",
            prefix=True,
            limit=SAMPLES,
            min_mod_revision=first,
            sort_by=SortBy.MOD_REVISION,
            keys_only=True,
            timeout=DECIDING_SECONDS,
        )
    except ClusterFailed:
        return False
    of_that_time = (each for each in answer.kvs if first <= each.mod_revision <= last)
    return any((each.key, each.mod_revision) not in own for each in of_that_time)


async def never_had(member: CoreClient, data: DataReport) -> bool:
    """Tell whether it has none of the keys that only the WAL of `data` puts, now or at the next
    revisions. One key is enough for a shared history."""
    if not (data.unapplied_keys and data.revision):
        return False
    with suppress(Compacted, ClusterFailed):
        status = await member.maintenance.status(timeout=DECIDING_SECONDS)
        revisions = range(data.revision + 1, status.revision + 1)[:UNAPPLIED_ENTRIES]
        for revision, key in product((0, *revisions), data.unapplied_keys):
            if await member.kv.get(key, revision=revision, timeout=DECIDING_SECONDS):
                return False
        return True
    return False


async def agree_on_keys(members: Sequence[CoreClient], revision: int) -> bool:
    """Tell whether all have the same first page and the same number of keys at this revision.

    Then `has_forked` would find nothing. This reads each member once, and not twice for each pair.
    """
    if len(members) < 2:
        return True
    answers = set()
    try:
        limit = min([await keys_of_a_page(member) for member in members])
        for member in members:
            page = await member.kv.range(
                FIRST_KEY,
                range_end=TO_THE_END,
                limit=limit,
                revision=revision,
                keys_only=True,
                timeout=DECIDING_SECONDS,
            )
            answers.add((page.count, *((each.key, each.mod_revision) for each in page.kvs)))
    except ClusterFailed:  # such as of a member that has not reached this revision
        return False
    return len(answers) == 1


async def has_forked(member: CoreClient, other: CoreClient, revision: int) -> bool:
    """Tell whether `other` lacks older writes of `member`. Members that were restored from
    different snapshots share one log, so their newest writes are equal."""
    try:
        writes = []
        for each in await oldest_differences(member, other, revision):
            write = await member.kv.get(each.key, revision=revision, timeout=DECIDING_SECONDS)
            if write is not None:
                writes.append(digested(write))
        return have_diverged(await counterparts(other, writes))
    except Compacted, ClusterFailed:
        return False


async def oldest_differences(
    member: CoreClient, other: CoreClient, revision: int
) -> list[KeyValue]:
    """Return a sample of the keys that `other` had not, or from another write, at this revision.

    A large database is read to its end only if the first page or the number of keys differs.
    """
    if await agree_on_keys((member, other), revision):
        return []
    largest = await keys_of_a_page(member)

    async def keys_of(client: CoreClient) -> RecordPages:
        pager = Pager(FIRST_KEY, TO_THE_END, largest)
        pages = client.ranges.pages(
            pager, revision=revision, keys_only=True, timeout=DECIDING_SECONDS
        )
        async for page in pages:
            yield records_in(page)

    oldest: list[KeyValue] = []
    async for _, own, theirs in unequal(keys_of(member), keys_of(other), key_of):
        write = as_served(own) if own else None
        if write and not (theirs and as_served(theirs).mod_revision == write.mod_revision):
            insort(oldest, write, key=lambda each: each.mod_revision)
            del oldest[SAMPLES:]
    return oldest


async def keys_of_a_page(member: CoreClient) -> int:
    """Return how many keys to ask for at once.

    etcd loads the values of all keys of a page into its memory, even if it returns only the keys.
    """
    status = await member.maintenance.status(timeout=DECIDING_SECONDS)
    if status.most_in_use <= PAGE_BYTES:
        return PAGE_KEYS
    everything = await member.kv.range(
        FIRST_KEY, range_end=TO_THE_END, count_only=True, timeout=DECIDING_SECONDS
    )
    fitting = PAGE_BYTES * everything.count // status.most_in_use
    return min(PAGE_KEYS, max(1, fitting))


async def counterparts(
    member: CoreClient, writes: Sequence[KeyValue]
) -> list[tuple[KeyValue, KeyValue | None]]:
    """Pair each write with what the member had at its revision. After a compaction, a key that is
    gone or newer shows nothing."""
    pairs: list[tuple[KeyValue, KeyValue | None]] = []
    for write in writes:
        present = await member.kv.get(write.key, timeout=DECIDING_SECONDS)
        if present is not None and digested(present).value == write.value:
            # At another revision it shows nothing: the member may have skipped writes, or a client
            # may have written the same again.
            if present.mod_revision == write.mod_revision:
                pairs.append((write, write))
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
