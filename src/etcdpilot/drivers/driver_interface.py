"""What observing and applying can do with one member, on every platform.

All calls raise HostFailed if the member's place cannot be reached, or a change fails there. Nothing
here deletes data. Steps that only a platform with a certain ability gets, such as installing
binaries or starting timers, are not here: they use the `Host`.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.drivers.data_place import DataPlace
from etcdpilot.drivers.log_readers import HostLog, LogReader
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.host_files import FileSpec, FileToWrite
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import LastRun

if TYPE_CHECKING:
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
    from etcdpilot.hosts.setup.stand_in_run import StandIn
    from etcdpilot.model.staged_data import SwapState


class Driver(DataPlace, ABC):
    # Observing.

    @abstractmethod
    async def observe(self, files: Iterable[FileSpec]) -> HostObservation:
        """Everything that planning needs. `files`: those that the member should have."""

    @abstractmethod
    async def inspect(
        self, texts: Sequence[str] = (), digests: Sequence[str] = (), *, log: bool = False
    ) -> HostObservation:
        """Its process, its data, and these files. `log`: with the end of its log even if it
        runs."""

    @abstractmethod
    async def read(self, path: str) -> bytes:
        """A small file. FileNotFoundError if it is missing."""

    @abstractmethod
    async def cluster_tokens(self, observed: HostObservation) -> Sequence[str]:
        """Return each `initial-cluster-token` that it runs or is configured with."""

    async def snapshot_index(self) -> int:
        """Of its newest raft snapshot; 0 if none is known."""
        return (await self.inspect()).data.snapshot_index

    @abstractmethod
    def member_location(self) -> MemberLocation:
        """Where its log and its data are."""

    @abstractmethod
    async def run_script(self, doing: str, script: str, *arguments: str) -> bytes:
        """The output of a shell script that changes nothing, where its log and its data are."""

    @abstractmethod
    def at_data(self, *, changes: bool = False) -> AbstractAsyncContextManager[RunScript]:
        """Open a shell beside its data, for scripts that may take long."""

    def log(self) -> LogReader:
        asked = self.member_location()
        return HostLog(self.run_script, asked.log, asked.host)

    # Configuring and running.

    @abstractmethod
    async def configure(self, files: Sequence[FileToWrite], *, with_data: bool = False) -> None:
        """Starts and stops nothing. `with_data`: also creates the place for its data."""

    async def try_successor(self) -> None:
        """Raise HostFailed if a new member could not start in the place of this working one."""
        return

    async def before_voting(self, cluster_id: str, member_id: str) -> None:
        """A learner has answered with these IDs, and is about to be promoted."""
        return

    async def bar_old_data(self) -> None:
        """Keep a member that a restore leaves out from starting when its machine returns.

        On a host, its own guard does that by asking its former peers.
        """
        return

    async def previous(self, coming: FileToWrite) -> FileToWrite | None:
        """What undoes the writing of this file; None if it is new."""
        try:
            return replace(coming, data=await self.read(coming.path))
        except FileNotFoundError:
            return None

    async def configured_run(self) -> LastRun | None:
        """The release that its next start uses, if `configure` decides that. None if a release is
        installed in a step of its own."""
        return None

    @abstractmethod
    async def enable(self) -> None: ...

    @abstractmethod
    async def start(self) -> None:
        """Does not wait until it is ready."""

    @abstractmethod
    async def restart(self, voters: int = 0) -> None:
        """Waits until the old process has ended, not until the new one is ready.

        `voters` is their number in the member list, if it is known.
        """

    @abstractmethod
    async def stop(self, *, stay_down: bool = False) -> None:
        """Waits until its process has ended. `stay_down`: it does not start at the next boot."""

    async def stop_at_once(self) -> None:
        """Stop a member without a quorum, with SIGKILL where the platform can.

        It commits nothing, and all that it has acknowledged is in its WAL. A graceful shutdown
        waits for its clients and peers: a second at least, and minutes if their hosts are off.
        """
        await self.stop()

    @abstractmethod
    async def way_to_stop(self) -> Command | None:
        """Return what a person types for `stop`, or None if nothing runs or would start it."""

    @abstractmethod
    async def remove(self, files: tuple[str, ...]) -> None:
        """Remove what etcdpilot has installed for it, but not its data. Can be repeated."""

    @abstractmethod
    def standing_in(self, stand_in: StandIn) -> AbstractAsyncContextManager[str | None]:
        """Stop it, and run this etcd with its data for the time of the block. Yields its host, if
        that is not the member's. Afterwards the member is started again, but not waited for."""

    # Its data, besides what a `DataPlace` does.

    @abstractmethod
    async def set_aside(self, place: str, suffix: str) -> str:
        """Keep the data under another name, which is returned. Empty if there is none."""

    async def too_small_volume(self, needed: int, *, joins: bool) -> str:
        """Return the size of the volume that it would get, if that has less than `needed` bytes."""
        return ""

    async def look(self) -> SwapState:
        from etcdpilot.model.staged_data import SwapState  # `status` does not need it

        return SwapState(mark=(await self.inspect()).data.prepared)

    async def block(self) -> None:
        """Do nothing more: the files with the new identity keep it from starting with old data."""
        return

    @abstractmethod
    async def data_size(self) -> int:
        """Bytes of its database, with a snapshot that it is receiving."""

    @abstractmethod
    async def v2_data(self) -> Known[str] | Absent | Unknown:
        """What etcdutl says about its data of the v2 API."""

    # Its place in the network.

    @abstractmethod
    def listening(self, options: Mapping[str, str]) -> AbstractAsyncContextManager[None]:
        """Listen for peers with these options of etcd, before the member exists."""

    async def why_not_reached(self, url: MemberUrl, seconds: float) -> str | None:
        """Empty if the member can connect to `url`; None if that cannot be checked."""
        return None

    async def route_to(self, url: MemberUrl) -> str:
        """A URL for this machine, whose connections arrive at `url` like those of the member."""
        return str(url)
