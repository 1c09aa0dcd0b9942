"""Copies the data directory of a member to this machine, for as long as it is read."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from etcdpilot.drivers.interface import Driver
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.hosts.wal_extent import log_end
from etcdpilot.model.state.old_logs import LogEnd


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
