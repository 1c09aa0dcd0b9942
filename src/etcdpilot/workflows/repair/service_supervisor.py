"""Stops and starts members through systemd, supervisord or the kubelet, and the control planes."""

import asyncio
import posixpath
from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field

from etcdpilot.applying.nodes import wait_for_api_servers
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.foreign_member import ForeignMember
from etcdpilot.hosts.static_pods import CAN_STOP, START_CONTROL_PLANE, STOP_CONTROL_PLANE
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.spec.other_managers import Supervisord
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.workflows.change.failed_starts import locate_member
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.container_mounts import require_same_mount

EXIT_SECONDS = 15  # for an etcd whose wrapper has ended before it
# etcd locks its database, whoever has started it.
IS_LOCKED = '[ ! -f "$1" ] || { flock -n -s 9 9<"$1"; case $? in 0) ;; 1) echo locked ;; *) exit 1 ;; esac; }'
# $1 the database that a member has used, $2 the one that its files name.
IS_NEWER = '[ ! -e "$1" ] || { [ -e "$2" ] && [ ! "$1" -nt "$2" ]; } || echo newer'
IS_OTHER = '[ ! -e "$1" ] || [ "$1" -ef "$2" ] || echo other'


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
            remedy=Remedy("End it there, then run this again:", Command.shell("ps -fC etcd")),
            code="REF-044",
        )

    async def start(self, name: str) -> None:
        """Start a member through its manager.

        Members under supervisord take turns, because its `update` reloads what all programs share.
        """
        member = self.members[name]
        async with self.starting if isinstance(member.manager, Supervisord) else nullcontext():
            await ForeignMember(member).start()

    async def require_data_in_use(self, last_served: Mapping[str, str]) -> None:
        """Refuse if a member's files name other data than it has used, such as an earlier copy.

        `last_served` has the directories that the logs show, for members that do not run.
        """
        checks = (
            self.require_own_data(member, last_served.get(member, "")) for member in self.members
        )
        await gather_all(*checks)

    async def require_own_data(self, name: str, last_served: str) -> None:
        """Raise Refused if this member's files name another data directory than it has last used.

        `last_served` is the directory that its log shows, if it does not run. That one counts only
        if its database is newer than the configured one, or the configured one is missing.
        """
        member = self.members[name]
        await require_same_mount(member)
        if member.process and member.process.data:
            used, root, script = member.process.data, f"/proc/{member.process.pid}/root", IS_OTHER
        elif last_served and not member.engine:
            used, root, script = posixpath.join(member.directory, last_served), "", IS_NEWER
        else:
            return
        files = f"{root}{used}/member/snap/db", locate_member(member).database
        if await member.machine.run("comparing its databases", script, *files):
            raise Refused(
                f"{name} has last used the data in {used}, but its files name {member.data}.",
                why="A rebuild from there would lose its newest writes.",
                remedy=f"On {member.machine.name}, set `data-dir` back to {used}. Run this again, without a restart.",
                code="I7",
            )

    async def is_in_use(self, name: str) -> bool:
        """Tell whether any process holds the lock on this member's database."""
        member = self.members[name]
        database = locate_member(member).database
        return bool(
            await member.machine.run(f"checking the lock of {database}", IS_LOCKED, database)
        )

    @property
    def control_planes(self) -> tuple[str, ...]:
        """Name the members that run beside a control plane of kubeadm, on the same node."""
        managers = ((name, member.manager) for name, member in self.members.items())
        return tuple(name for name, x in managers if isinstance(x, Kubeadm) and x.is_stacked)

    async def stop_control_planes(self) -> None:
        """Stop kubeadm's control plane on the members' nodes, after checking that all can."""
        await self.run_on_nodes("reading its manifests", CAN_STOP)
        await self.run_on_nodes("stopping the control plane", STOP_CONTROL_PLANE)

    async def start_control_planes(self) -> None:
        """Start kubeadm's control plane again on these members' nodes."""
        await self.run_on_nodes("starting the control plane", START_CONTROL_PLANE)

    async def run_on_nodes(self, doing: str, script: str) -> None:
        """Run a shell script on each node with a control plane, in parallel.

        `doing` words its errors.
        """
        nodes = (ForeignMember(self.members[name]) for name in self.control_planes)
        await gather_all(*(each.run(doing, script) for each in nodes))

    async def wait_for_control_planes(self, context: ClusterContext) -> None:
        """Wait until the API server on each of these members' nodes is ready."""
        shells = {name: self.members[name].machine.run for name in self.control_planes}
        await wait_for_api_servers(shells, context.clock, lambda _: None)
