"""A member that is a systemd service of a machine that is reached with SSH."""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from copy import replace
from functools import partial

from etcdpilot.drivers.on_host import HostDriver
from etcdpilot.hosts.data_directory import v2_store
from etcdpilot.hosts.host_interface import COPY_SECONDS
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.setup import probe_listener
from etcdpilot.hosts.setup.stand_in_run import IN_PLACE_OF_UNIT, StandIn, arguments
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Act, Command
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.installed import LogSource
from etcdpilot.rendering.unit import unit_path

# $1 a directory.
SIZE = 'du -sb -- "$1" 2>/dev/null | cut -f 1'


class SystemdDriver(HostDriver):
    def may_run(self, directory: str) -> bool:
        """Only what root has installed, because it runs as root."""
        return self.member.paths.is_in_library(directory)

    async def previous(self, coming: FileToWrite) -> FileToWrite | None:
        """The unit of a package is elsewhere. One text can contain it and all its drop-ins."""
        if coming.path != unit_path(self.member):
            return await super().previous(coming)
        service = (await self.inspect()).service
        try:
            parts = [
                await self.read(each) for each in (service.fragment, *service.drop_ins) if each
            ]
        except FileNotFoundError:
            return None
        end = b"\n" if len(parts) > 1 else b""
        return replace(coming, data=b"".join(part + end for part in parts)) if parts else None

    async def way_to_stop(self) -> Command | None:
        return Command.shell("systemctl stop {}", self.member.service.unit).doing(Act.STOP)

    def member_location(self) -> MemberLocation:
        service = self.member.service
        log = LogSource(unit=service.unit)
        return replace(super().member_location(), log=log, host=self.member.host, user=service.user)

    async def run_script(self, doing: str, script: str, *arguments: str) -> bytes:
        host = await self.hosts.ssh(self.name)
        return await host.shell.run(doing, script, *arguments, changes=False)

    @asynccontextmanager
    async def at_data(self, *, changes: bool = False) -> AsyncIterator[RunScript]:
        host = await self.hosts.ssh(self.name)
        yield partial(host.shell.run, patience=COPY_SECONDS, changes=changes)

    @asynccontextmanager
    async def standing_in(self, stand_in: StandIn) -> AsyncIterator[None]:
        host, unit = await self.hosts.ssh(self.name), f"{self.member.service.unit}.service"
        doing = "running a temporary etcd in place of the member"
        async with host.shell.hold(doing, IN_PLACE_OF_UNIT, *arguments(unit, stand_in)):
            yield

    async def data_size(self) -> int:
        directory = f"{self.member.paths.data}/member/snap"
        return int(await self.run_script("measuring its data", SIZE, directory) or 0)

    async def check_v2_store(self, etcdutl: str, data: str) -> str:
        output = await (await self.hosts.ssh(self.name)).shell.run(
            "looking for data of the v2 API",
            v2_store.CHECK_AS_ROOT,
            *v2_store.arguments(etcdutl, data, self.member.paths.wal),
            patience=v2_store.SECONDS,
            changes=False,
        )
        return output.decode(errors="replace").strip()

    @asynccontextmanager
    async def listening(self, options: Mapping[str, str]) -> AsyncIterator[None]:
        host, words = await self.hosts.ssh(self.name), probe_listener.arguments(self.trial(options))
        async with host.shell.hold("starting a temporary etcd", probe_listener.LISTEN, *words):
            yield

    async def why_not_reached(self, url: MemberUrl, seconds: float) -> str | None:
        host = await self.hosts.ssh(self.name)
        return await host.why_it_does_not_reach(url.host, url.port, seconds)

    async def route_to(self, url: MemberUrl) -> str:
        host = await self.hosts.ssh(self.name)
        return f"{url.scheme}://127.0.0.1:{await host.tunnel(url.host, url.port)}"
