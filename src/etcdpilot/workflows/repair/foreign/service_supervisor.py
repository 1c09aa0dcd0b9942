"""Stops and starts members through systemd, supervisord or the kubelet."""

import asyncio
from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field

from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.other_managers import Supervisord
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.workflows.change.member_locations import locate_member

EXIT_SECONDS = 15  # for an etcd whose wrapper has ended before it
# etcd locks its database, whoever has started it.
IS_LOCKED = '[ ! -f "$1" ] || { flock -n -s 9 9<"$1"; case $? in 0) ;; 1) echo locked ;; *) exit 1 ;; esac; }'


@dataclass(frozen=True)
class ServiceSupervisor:
    """Stops and starts members through systemd, supervisord or the kubelet."""

    members: Mapping[str, InstalledMember]
    kills: bool = False  # a stop gives no unit its grace period
    starting: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def stop(self, name: str) -> bool:
        """Stop a member, wait until its database is free, and return whether it ran.

        Raise Refused if its data is still in use afterwards.
        """
        service = ForeignMember(self.members[name])
        has_run = (await service.process()).isdigit()
        await service.stop(kills=self.kills and has_run)
        for _ in range(EXIT_SECONDS):
            if not await self.is_in_use(name):
                return has_run
            await asyncio.sleep(1)
        member = self.members[name]
        raise Refused(
            f"{member.where} is stopped on {member.machine.name}, but an etcd still uses {member.data}.",
            why="It was started in another way, or has outlasted the script that started it.",
            remedy=Remedy("End it there. To find it:", Command.shell("ps -fC etcd"), THEN_AGAIN),
            code="REF-044",
        )

    async def start(self, name: str) -> None:
        """Start a member through its manager.

        Members under supervisord take turns, because its `update` reloads what all programs share.
        """
        member = self.members[name]
        async with self.starting if isinstance(member.manager, Supervisord) else nullcontext():
            await ForeignMember(member).start()

    async def is_in_use(self, name: str) -> bool:
        """Tell whether any process holds the lock on this member's database."""
        member = self.members[name]
        database = locate_member(member).database
        return bool(
            await member.machine.run(f"checking the lock of {database}", IS_LOCKED, database)
        )
