"""Copies the data directory of a member to this machine, for as long as it is read."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager
from pathlib import Path

from etcdpilot.drivers.data_place import DataPlace
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.data_directory.local_copy import copy_without_links, is_unchanged
from etcdpilot.hosts.data_directory.wal_extent import has_entry, log_end
from etcdpilot.libs.wal.entries import WalEntries, entries_in
from etcdpilot.libs.wal.v2_writes import v2_keys_in
from etcdpilot.model.reports.raft_logs import RaftLog
from etcdpilot.model.reports.starts import DataReport, ListedFile, MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.restore_record import LogEnd
from etcdpilot.observing.starts.data_damage import data_report, raft_snapshot
from etcdpilot.observing.starts.data_files import read_entries


@asynccontextmanager
async def copy_of_data(
    place: DataPlace, folder: Path, *, only_last_wal: bool = False
) -> AsyncIterator[Path]:
    """`folder` is deleted afterwards."""
    shutil.rmtree(folder, ignore_errors=True)
    try:
        await place.fetch(folder / "data", only_last_wal=only_last_wal)
        yield folder / "data"
    finally:
        await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)


async def read_at_rest[T](data: Path, read: Callable[[], Awaitable[T]]) -> T:
    """Read a copy. If a file that it only links to changes meanwhile, read a real copy instead."""
    try:
        result = await read()
        if is_unchanged(data):
            return result
    except Exception:  # pages that change under a reader can cause any error
        if is_unchanged(data):
            raise
    with writing(data):
        await asyncio.to_thread(copy_without_links, data)
    return await read()


async def end_of_log(place: DataPlace, folder: Path) -> LogEnd:
    """Read how far a member's log goes. Its last file tells that, unless it has no entry yet."""
    async with copy_of_data(place, folder, only_last_wal=True) as data:
        if await asyncio.to_thread(has_entry, data / "member" / "wal"):
            return await asyncio.to_thread(log_end, data / "member" / "wal")
    async with copy_of_data(place, folder) as data:
        return await asyncio.to_thread(log_end, data / "member" / "wal")


def report_of_copy(data: Path) -> DataReport:
    place, files = MemberLocation("", {}, str(data), LogSource()), files_in(data, "*/*")
    try:
        return data_report(
            place, files, read_piece, is_changing=False, has_crashed=False, needs_snap_files=False
        )
    except ValueError:  # a salvage may still read them
        return DataReport(unchecked="its files")


def entries_of_copy(data: Path, member_id: str, indexes: Collection[int]) -> RaftLog:
    return read_entries(files_in(data, "wal/*.wal"), member_id, indexes, read_piece)


def wal_of_copy(data: Path) -> WalEntries | None:
    return entries_in(data / "member/wal")


def v2_keys_of_copy(data: Path, wal: WalEntries | None = None) -> int:
    """Count its keys of the v2 API. Pass its `wal` if that was read already."""
    start = raft_snapshot(files_in(data, "snap/*.snap"), read_piece)
    return len(v2_keys_in(start.v2_store, wal or wal_of_copy(data), start.index))


def files_in(data: Path, pattern: str) -> list[ListedFile]:
    paths = sorted(filter(Path.exists, (data / "member").glob(pattern)))  # etcd purges old files
    return [ListedFile.regular(str(each), each.stat().st_size) for each in paths]


def read_piece(path: str, offset: int, length: int) -> bytes:
    with Path(path).open("rb") as file:
        file.seek(offset)
        return file.read(length)
