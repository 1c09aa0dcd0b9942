"""What local processes and systemd services have in common: both are on a `Host`."""

import posixpath
import re
from abc import abstractmethod
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from copy import replace
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.drivers.driver_interface import Driver
from etcdpilot.drivers.host_facts import host_observation, question_for
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.data_directory.v2_store import MISSING, NONE, verdict
from etcdpilot.hosts.host_interface import Host, HostQuery
from etcdpilot.hosts.scripts.uninstall import Installation
from etcdpilot.hosts.setup.probe_listener import Trial
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import FileSpec, FileToWrite
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.rendering.process_options import running_options
from etcdpilot.rendering.schedule import timer_unit

if TYPE_CHECKING:
    from etcdpilot.hosts.data_directory.own_data import OwnData
    from etcdpilot.model.staged_data import NewMemberData

# In an env file, a unit or a script: ETCD_INITIAL_CLUSTER_TOKEN="…", --initial-cluster-token=…
TOKEN = re.compile(r"initial[-_]cluster[-_]token[= ]+[\"']?([^\"'\s\\]+)", re.IGNORECASE)


@dataclass(frozen=True)
class HostDriver(Driver):
    wanted: ClusterSpec
    member: MemberSpec
    name: str  # under which `hosts` knows its machine
    hosts: ClusterHosts

    async def host(self) -> Host:
        return await self.hosts.host(self.name)

    @abstractmethod
    def may_run(self, directory: str) -> bool:
        """Whether etcdpilot may run binaries that it has found there."""

    @abstractmethod
    async def check_v2_store(self, etcdutl: str, data: str) -> str:
        """The output of a script of `hosts/data_directory/v2_store.py`."""

    async def observe(self, files: Iterable[FileSpec]) -> HostObservation:
        return await self._look(question_for(self.wanted, self.member, files))

    async def cluster_tokens(self, observed: HostObservation) -> Sequence[str]:
        tokens = [token for file in observed.files for token in TOKEN.findall(file.text)]
        if observed.process is not None:
            tokens.append(running_options(observed.process).get("initial-cluster-token", ""))
        return tokens

    async def inspect(
        self, texts: Sequence[str] = (), digests: Sequence[str] = (), *, log: bool = False
    ) -> HostObservation:
        question = question_for(self.wanted, self.member, ())
        files = tuple(dict.fromkeys((*digests, *texts)))
        return await self._look(
            replace(question, files=files, texts=tuple(texts), ports=(), peers=(), log=log)
        )

    async def _look(self, question: HostQuery) -> HostObservation:
        return host_observation(await (await self.host()).look(question), self.member)

    def member_location(self) -> MemberLocation:
        member = self.member
        urls = {
            "initial-advertise-peer-urls": member.advertise_peer_urls,
            "listen-client-urls": member.listen_client_urls,
            "listen-peer-urls": member.listen_peer_urls,
        }
        options = {name: ",".join(each) for name, each in urls.items()}
        options |= {"wal-dir": member.paths.wal} if member.paths.wal else {}
        return MemberLocation(
            self.name, options, member.paths.data, LogSource(), where="the cluster file"
        )

    async def read(self, path: str) -> bytes:
        content = bytearray()
        await (await self.host()).fetch(path, content.extend)
        return bytes(content)

    async def configure(self, files: Sequence[FileToWrite], *, with_data: bool = False) -> None:
        from etcdpilot.hosts.data_directory import separate_wal

        data = self.member.paths.data if with_data else ""
        await (await self.host()).write(files, user=self.member.service.user, data=data)
        if with_data and (wal := self.member.paths.wal):
            await self._for_wal(separate_wal.PREPARE, wal, self.member.service.user)

    async def _for_wal(self, script: str, *arguments: str) -> None:
        """Only members on other machines can have a separate directory for it."""
        shell = (await self.hosts.ssh(self.name)).shell
        await shell.run(f"preparing {self.member.paths.wal}", script, *arguments)

    async def enable(self) -> None:
        await (await self.host()).enable(self.member.service.unit)

    async def start(self) -> None:
        await (await self.host()).start(self.member.service.unit, self.member.paths.bin)

    async def restart(self, voters: int = 0) -> None:
        await (await self.host()).restart(self.member.service.unit, self.member.paths.bin)

    async def stop(self, *, stay_down: bool = False) -> None:
        host = await self.host()
        await (host.disable if stay_down else host.stop)(self.member.service.unit)

    async def stop_at_once(self) -> None:
        await (await self.host()).stop_at_once(self.member.service.unit)

    async def remove(self, files: tuple[str, ...]) -> None:
        member, paths = self.member, self.member.paths
        installed = Installation(
            member.service.unit, timer_unit(member), paths.bin, paths.library, paths.marker, files
        )
        await (await self.host()).free(installed)

    async def set_aside(self, place: str, suffix: str) -> str:
        from etcdpilot.hosts.data_directory import separate_wal

        host, paths = await self.host(), self.member.paths
        if place != paths.data or not paths.wal:
            return await host.move_aside(place, suffix)
        await self._for_wal(separate_wal.REQUIRE_MOVABLE, paths.wal)
        kept = await host.move_aside(place, suffix)
        wal = await host.move_aside(paths.wal, suffix)
        return kept or wal

    @asynccontextmanager
    async def _own_data(self) -> AsyncIterator[OwnData]:
        from etcdpilot.hosts.data_directory.own_data import OwnData

        async with self.at_data(changes=True) as run:
            yield OwnData(run, self.member.paths.data, self.member_location().user)

    async def stage(self, new: NewMemberData) -> None:
        async with self._own_data() as data:
            await data.stage(new)

    async def clear(self) -> None:
        async with self._own_data() as data:
            await data.clear()

    async def swap(self, mark: str) -> str:
        from etcdpilot.hosts.data_directory import separate_wal

        paths, user = self.member.paths, self.member.service.user
        if paths.wal:
            await self._for_wal(separate_wal.STAGE, paths.data, paths.wal, user)
        async with self._own_data() as data:
            await data.swap(mark)
        if paths.wal:
            await self._for_wal(separate_wal.PLACE, paths.wal)
        return ""

    async def fetch(self, into: Path, *, only_last_wal: bool = False) -> None:
        paths = self.member.paths
        if paths.wal:
            host = await self.hosts.ssh(self.name)
            await host.copy_data(paths.data, into, paths.wal, only_last_wal=only_last_wal)
        else:
            await (await self.host()).copy_data(paths.data, into, only_last_wal=only_last_wal)

    async def v2_data(self) -> Known[str] | Absent | Unknown:
        """Asks the etcdutl of the release that runs, about the data with which it runs."""
        binaries, data = self.member.paths.bin, self.member.paths.data
        if process := (await self.inspect()).process:
            directory = posixpath.dirname(process.executable)
            binaries = directory if self.may_run(directory) else binaries
            data = running_options(process).get("data-dir", data)
        said = await self.check_v2_store(f"{binaries}/etcdutl", data)
        if said == NONE:
            return Absent()
        if said == MISSING:
            return Unknown(f"There is no etcdutl in {binaries}.")
        return verdict(said)

    def trial(self, options: Mapping[str, str]) -> Trial:
        paths = self.member.paths
        return Trial(f"{paths.bin}/etcd", f"{paths.data}.probe", dict(options))
