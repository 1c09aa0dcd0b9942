"""Copies the data directory of a member to this machine, for as long as it is read."""

import asyncio
import shutil
import stat
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from pathlib import Path

from etcdpilot.drivers.interface import Driver
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.hosts.wal_extent import log_end
from etcdpilot.libs.wal.v2_keys import v2_keys_in
from etcdpilot.model.reports.raft_logs import RaftLog
from etcdpilot.model.reports.starts import DataReport, ListedFile, StartQuestion
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.old_logs import LogEnd
from etcdpilot.observing.starts.data_damage import data_report, raft_snapshot
from etcdpilot.observing.starts.data_files import read_entries


@asynccontextmanager
async def copy_of_data(driver: Driver | MemberData, folder: Path) -> AsyncIterator[Path]:
    """`folder` is deleted afterwards."""
    shutil.rmtree(folder, ignore_errors=True)
    try:
        await driver.copy_data(folder / "data")
        yield folder / "data"
    finally:
        await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)


async def end_of_log(driver: Driver | MemberData, folder: Path) -> LogEnd:
    async with copy_of_data(driver, folder) as data:
        return await asyncio.to_thread(log_end, data / "member" / "wal")


def report_of_copy(data: Path) -> DataReport:
    place, files = StartQuestion("", {}, str(data), LogSource()), files_in(data, "*/*")
    try:
        return data_report(
            place, files, read_piece, is_changing=False, has_crashed=False, needs_snap_files=False
        )
    except ValueError:  # a salvage may still read them
        return DataReport(unchecked="its files")


def entries_of_copy(data: Path, member_id: str, indexes: Collection[int]) -> RaftLog:
    return read_entries(files_in(data, "wal/*.wal"), member_id, indexes, read_piece)


def v2_keys_of_copy(data: Path) -> int:
    start = raft_snapshot(files_in(data, "snap/*.snap"), read_piece)
    return len(v2_keys_in(start.v2_store, data / "member/wal", start.index))


def files_in(data: Path, pattern: str) -> list[ListedFile]:
    paths = sorted((data / "member").glob(pattern))
    return [ListedFile(str(each), each.stat().st_size, 0, "", stat.S_IFREG, 0.0) for each in paths]


def read_piece(path: str, offset: int, length: int) -> bytes:
    with Path(path).open("rb") as file:
        file.seek(offset)
        return file.read(length)
