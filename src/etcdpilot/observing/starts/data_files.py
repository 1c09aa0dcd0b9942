"""Reads the database and the raft log of a member through a shell beside them, piece by piece."""

import asyncio
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from copy import replace
from functools import partial
from typing import Any, NamedTuple

from etcdpilot.hosts.data_directory.copy_scripts import LIST, listed_files
from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK, DOING, READ_BLOCKS, RunScript
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.libs.snapshot.table_values import Tables
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.wal.head import HEAD, owner
from etcdpilot.libs.wal.segment import SegmentPieces
from etcdpilot.libs.wal.summary import summary_of
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog
from etcdpilot.model.reports.starts import DataReport, ListedFile, MemberLocation
from etcdpilot.model.sentences import clean
from etcdpilot.observing.starts.data_damage import (
    BoltPieces,
    ReadPiece,
    data_report,
    index_of,
    named,
    written_pieces,
)

DATA_SECONDS = 30.0
TURN_SECONDS = 10 * DATA_SECONDS
BYTES_WITHOUT_TURN = 8 << 20


async def data_at(
    run: RunScript, place: MemberLocation, *, runs: bool, turn: asyncio.Lock | None = None
) -> Known[DataReport] | Unknown:
    """Raise HostFailed if its files cannot even be listed."""
    files = await files_at(run, place)
    report = partial(
        data_report, place, files, is_changing=runs, has_crashed=False, needs_snap_files=False
    )
    return await in_pieces(run, report, turn)


async def entries_at(
    run: RunScript, place: MemberLocation, owner_id: str, indexes: Collection[int] | None
) -> RaftLog:
    """Return the marks of these entries, as far as a WAL of this member or cluster has them.

    With None, read all its files, to see whether the member was filled from a snapshot.
    """
    try:
        files = await files_at(run, place)
    except HostFailed:
        return NO_LOG
    logs = named({each.path: each for each in files}, place.wal, ".wal")
    result = await in_pieces(run, partial(read_entries, logs, owner_id, indexes))
    return result.value if isinstance(result, Known) else NO_LOG


def read_entries(
    files: Sequence[ListedFile], owner_id: str, indexes: Collection[int] | None, read: ReadPiece
) -> RaftLog:
    """A later file may overwrite the entries that an earlier one does not mark as committed."""
    found = NO_LOG
    for file, following in zip(files, (*files[1:], None), strict=False):
        starts_in_time = [at for at in indexes or () if at >= index_of(file)]
        wanted = {at for at in starts_in_time if following is None or at < index_of(following)}
        if indexes is not None and not wanted:
            continue
        if owner_id not in owner(read(file.path, 0, BLOCK)[:HEAD]):
            return NO_LOG
        segment = SegmentPieces(written_pieces(file, read))
        log = summary_of(segment.records(), marked=wanted)
        certain = (at for at in wanted if following is None or at <= log.committed)
        marks = {at: log.marks[at] for at in certain if at in log.marks}
        was_filled = found.was_filled or log.was_filled
        found = replace(found, marks={**found.marks, **marks}, was_filled=was_filled)
    return found


class SnapshotHead(NamedTuple):
    tables: Tables
    revision: int


def head_in(database: BoltFile) -> SnapshotHead:
    return SnapshotHead(read_tables(database), read_revisions(database).current)


async def head_at(run: RunScript, file: ListedFile) -> SnapshotHead | None:
    """Read a few pages of a snapshot. Return None if it is compressed or damaged."""
    with suppress(Corrupt):
        head = await in_pieces(run, lambda read: head_in(BoltPieces(file, read, BLOCK)))
        return head.value if isinstance(head, Known) else None
    return None


async def files_at(run: RunScript, place: MemberLocation) -> tuple[ListedFile, ...]:
    output = await run(DOING, LIST, place.data, place.wal)
    try:
        return listed_files(output)
    except ValueError:
        raise HostFailed(place.name, f"The files in {place.data} could not be listed.") from None


async def in_pieces[T](
    run: RunScript, reader: Callable[[ReadPiece], T], turn: asyncio.Lock | None = None
) -> Known[T] | Unknown:
    """Run a blocking reader, whose reads become scripts.

    Readers that share a `turn` run in parallel, but only one of them holds much data in memory.
    """
    loop, deadline = asyncio.get_running_loop(), time.monotonic() + DATA_SECONDS
    fetched = 0
    taking_turn: asyncio.Future[Any] | None = None

    async def wait_for_turn(lock: asyncio.Lock) -> None:
        nonlocal taking_turn, deadline
        if deadline:
            began = time.monotonic()
            taking_turn = asyncio.ensure_future(lock.acquire())
            await taking_turn
            if deadline:
                deadline += time.monotonic() - began

    async def fetch(path: str, offset: int, length: int) -> bytes:
        try:
            async with asyncio.timeout(deadline - time.monotonic()):
                blocks = str(offset // BLOCK), str(length // BLOCK)
                return await run(DOING, READ_BLOCKS, path, *blocks)
        except HostFailed as error:
            raise OSError(f"{path} could not be read") from error

    def read(path: str, offset: int, length: int) -> bytes:
        nonlocal fetched
        if time.monotonic() > deadline:
            raise TimeoutError
        fetched += length
        if turn and taking_turn is None and fetched > BYTES_WITHOUT_TURN:
            asyncio.run_coroutine_threadsafe(wait_for_turn(turn), loop).result(TURN_SECONDS)
        waiting = asyncio.run_coroutine_threadsafe(fetch(path, offset, length), loop)
        return waiting.result(DATA_SECONDS)

    # The scripts that it waits for run in the threads of the loop, so it needs one of its own.
    thread = ThreadPoolExecutor(1)
    try:
        return Known(await loop.run_in_executor(thread, reader, read))
    except (OSError, ValueError) as error:
        return why_not(error)
    finally:
        deadline = 0.0  # after a cancellation, the next read fails
        thread.shutdown(wait=False)
        if turn and taking_turn:
            taking_turn.cancel()
            if taking_turn.done() and not taking_turn.cancelled():
                turn.release()


def why_not(error: Exception) -> Unknown:
    if isinstance(error, TimeoutError):
        return Unknown("reading took too long")
    why = error.summary if isinstance(error, HostFailed) else str(error)
    return Unknown(clean(" ".join(why.split())).removesuffix("."))
