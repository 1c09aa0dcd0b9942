"""Makes sure that nothing uses a data directory of this machine whose member the user stops."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.hosts.member_data import MemberData
from etcdpilot.libs.salvage.places import DataPlaces
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.workflows.backup.salvage import not_in_use

QUIET_SECONDS = 20  # longer than the usual pauses between restarts
UNIT_STATE = 'systemctl is-active -- "$1" || :'


@dataclass
class StoppedByUser:
    """Is the `MemberSupervisor` of `--data-dir`: it refuses where another would stop the member."""

    data: MemberData
    installed: InstalledMember | None
    files: tuple[str, ...] | None = None  # at the first look

    async def stop(self, name: str) -> bool:
        with not_in_use(DataPlaces(Path(self.data.place.database), None)):
            files = (await self.data.look()).files
        if self.files not in (None, files) or await self.is_restarted():
            manager = self.installed.manager if self.installed else None
            stop = manager.with_caveat(Remedy(manager.stop)) if manager else None
            raise Refused(
                f"Something still starts etcd with {self.data.place.data}.",
                remedy=Remedy("Stop what starts it, then run this command again.", stop),
                code="REF-044",
            )
        self.files = files
        return False

    async def start(self, name: str) -> None:
        """The user does that."""

    async def is_restarted(self) -> bool:
        """A crash loop holds no lock. But each start writes a test file into the directory."""
        member = self.installed
        if member and member.engine:
            return member.engine.is_up
        if member and not member.obstacle:
            state = await member.machine.run("asking systemd", UNIT_STATE, member.manager.unit)
            return state.strip() not in (b"inactive", b"failed", b"")
        folder = Path(self.data.place.data)
        changed = folder.stat().st_mtime
        age = max(0, int(time.time() - changed))
        for _ in range(QUIET_SECONDS - age if self.files is None else 0):
            await asyncio.sleep(1)
            if folder.stat().st_mtime != changed:
                return True
        return False
