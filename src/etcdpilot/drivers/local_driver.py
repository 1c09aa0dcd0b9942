"""A member that is a process of this machine, started by a script."""

from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from copy import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.drivers.on_host import HostDriver
from etcdpilot.files.permissions import find_weakness
from etcdpilot.hosts.data_directory import v2_store
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.host_interface import COPY_SECONDS
from etcdpilot.hosts.setup.probe_listener import listening_here
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Act, Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.releases.local_binaries import version_of
from etcdpilot.rendering.local_script import programs_in, script_path

if TYPE_CHECKING:
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
    from etcdpilot.hosts.setup.stand_in_run import StandIn


class LocalDriver(HostDriver):
    def may_run(self, directory: str) -> bool:
        return True

    async def observe(self, files: Iterable[FileSpec]) -> HostObservation:
        host = await super().observe(files)
        return host if host.process else replace(host, binary=self._release_of_stopped(host))

    def _release_of_stopped(self, host: HostObservation) -> Known[Version] | Absent | Unknown:
        """The one that it last ran, or else the one that its script starts."""
        run = host.marker.value.last_run if isinstance(host.marker, Known) else None
        script = host.file(script_path(self.member))
        binaries = (run.programs if run else "") or (programs_in(script.text) if script else "")
        if not binaries:
            return Absent()
        try:
            return Known(release_in(binaries))
        except SpecError as error:
            return Unknown(f"{error.what} {error.why}".strip())

    async def way_to_stop(self) -> Command | None:
        process = (await self.inspect()).process
        return Command.shell("kill {}", process.pid).doing(Act.STOP) if process else None

    def member_location(self) -> MemberLocation:
        log = LogSource(file=f"{self.member.paths.config}/etcd.log")
        return replace(super().member_location(), log=log)

    async def run_script(self, doing: str, script: str, *arguments: str) -> bytes:
        return await LocalMachine().run(doing, script, *arguments)

    @asynccontextmanager
    async def at_data(self, *, changes: bool = False) -> AsyncIterator[RunScript]:
        yield partial(LocalMachine().run, seconds=COPY_SECONDS)

    async def configured_run(self) -> LastRun | None:
        try:
            script = await self.read(script_path(self.member))
        except FileNotFoundError:
            return None
        binaries = programs_in(script.decode(errors="replace"))
        if not binaries:
            return None
        release = self.wanted.version if binaries == self.member.paths.bin else None
        return LastRun(release or release_in(binaries), programs=binaries)

    @asynccontextmanager
    async def standing_in(self, stand_in: StandIn) -> AsyncIterator[None]:
        from etcdpilot.hosts.setup.stand_in_run import running_here

        await self.stop()
        try:
            async with running_here(self.name, stand_in):
                yield
        finally:
            await self.start()

    async def data_size(self) -> int:
        total = 0
        for path in Path(self.member.paths.data, "member", "snap").rglob("*"):
            with suppress(OSError):  # etcd renames and removes files meanwhile
                total += path.stat().st_size
        return total

    async def check_v2_store(self, etcdutl: str, data: str) -> str:
        doing, words = "looking for data of the v2 API", v2_store.arguments(etcdutl, data)
        output = await LocalMachine().run(doing, v2_store.CHECK, *words, seconds=v2_store.SECONDS)
        return output.decode(errors="replace").strip()

    def listening(self, options: Mapping[str, str]) -> AbstractAsyncContextManager[None]:
        return listening_here(self.name, self.trial(options))

    async def why_not_reached(self, url: MemberUrl, seconds: float) -> str | None:
        """No firewall is between members of one machine."""
        return ""


def release_in(directory: str) -> Version:
    """Ask the etcd that a member has run before. SpecError if it cannot or must not be run."""
    binary = Path(directory) / "etcd"
    if weakness := find_weakness(binary):
        what = f"{binary} is not run, because other users can change it."
        raise SpecError(what, why=weakness.why, remedy=weakness.remedy)
    return version_of(binary)
