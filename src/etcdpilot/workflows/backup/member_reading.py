"""Holds what a recovery or a rebuild has learned about the data of one member."""

import asyncio
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.libs.salvage.results import Salvage
from etcdpilot.libs.wal.entries import WalEntries
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.state.old_logs import LogEnd


@dataclass
class MemberReading:
    """Says how far the data of one member could be read, and what it has shown."""

    # Both run for all members at the same time.
    examination: asyncio.Task[tuple[str, ...]] | None = None  # for damage, on its own host
    fetch: asyncio.Task[Path] | None = None

    # What its files show.
    folder: Path | None = None  # their copy on this machine
    log: LogEnd | None = None  # also of unusable data; None without data, and once it is given up
    report: DataReport | None = None
    wal: WalEntries | None = None
    v2_keys: int | None = None  # None if they were not counted
    salvage: Salvage | None = None  # the last one; only a rebuild in place keeps it

    # What is wrong with them.
    damage: tuple[str, ...] = ()  # why the member cannot start with its data
    is_incomplete: bool = False  # another snapshot may help, as a base for its WAL
    failure: str = ""  # why it gave no snapshot
    copy_error: HostFailed | None = None  # also if its process gave a snapshot

    async def finish_examination(self) -> None:
        """Wait for the check of the data on the member's host, and note the damage that it found.

        That check runs during the salvage.
        """
        assert self.examination is not None
        self.damage = await self.examination or self.damage
