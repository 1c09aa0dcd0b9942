"""The interface of a host. `local_host.py`, `ssh.py` and the simulated hosts implement it.

All calls raise HostFailed if the host cannot be reached, or a command on it fails. Paths are
absolute. Nothing here deletes data.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from etcdpilot.hosts.lock_on_host import HostLock
from etcdpilot.hosts.scripts.timer_snapshots import Listed
from etcdpilot.hosts.scripts.uninstall import Installation
from etcdpilot.model.spec.host_files import FileObservation, FileToWrite
from etcdpilot.model.state.locks import LockState
from etcdpilot.model.state.observation import DataObservation, Machine, Process, ServiceObservation

COPY_SECONDS = 1800.0  # for a script that copies the data of a member
# The lines of Go's stacks, for Python and for `grep -E`. They would hide the panic before them.
STACK = r"^$|^goroutine [0-9]|^created by |^[^ ]+\(.*\)$|^\s*[^ ]+\.(go|s):[0-9]+( |$)"


class HostQuery(Struct, frozen=True):
    """What to find out about a host, in one round trip."""

    unit: str
    etcd: str  # path of the etcd binary that the unit runs
    data: str  # data directory
    files: tuple[str, ...]  # return the digest of these files
    texts: tuple[str, ...]  # and also the text of these, which are among `files`
    ports: tuple[int, ...]
    log: bool = False  # return the last lines of the log even if the unit is active
    peers: tuple[str, ...] = ()  # return from which address the host connects to these
    marker: str = ""  # path of this cluster's etcdpilot.json
    wal: str = ""  # the directory of the WAL, if it is not in the data directory


class HostFacts(Struct, frozen=True):
    """The answer to a HostQuery. `version`: the first line of `etcd --version`, or empty."""

    machine: Machine
    files: tuple[FileObservation, ...]
    version: str
    service: ServiceObservation
    process: Process | None
    data: DataObservation
    busy_ports: tuple[int, ...]
    interface_addresses: tuple[tuple[str, str], ...]
    sources: tuple[str, ...] = ()  # the addresses from which it connects to `peers`
    etcds: tuple[str, ...] = ()  # other etcds on the host, in the format of `etcd_search.py`
    failed_backup: str = ""  # the unit that takes backups on the host, if its last run failed
    installed: bool = False  # whether etcdpilot has installed the etcd binary
    purge_deletes_data: bool = False  # a purge of Debian's package etcd-server


class Binaries(Struct, frozen=True):
    """etcd's programs on this machine, to install in `<library>/etcd-<version>/` with links in
    `bin`."""

    version: str
    directory: str  # on this machine: contains etcd, etcdctl and perhaps etcdutl
    library: str
    bin: str


class Host(Protocol):
    """The host of one member."""

    name: str

    async def look(self, question: HostQuery) -> HostFacts: ...

    async def write(self, files: Sequence[FileToWrite], *, user: str, data: str = "") -> None:
        """Write all files under temporary names, then rename them. Creates missing directories, the
        system user `user`, and the data directory `data` for this user."""

    async def architecture(self) -> str:
        """amd64, arm64, or the output of uname."""

    async def install(self, binaries: Binaries) -> None:
        """Copy the programs, and switch the symlinks. A running program is not overwritten."""

    async def point_to(self, programs: str, links: str) -> None:
        """Switch the symlinks in `links` to programs that are already installed."""

    async def enable(self, unit: str) -> None: ...

    async def start(self, unit: str, links: str = "") -> None:
        """Does not wait until the member is ready. If the symlinks in `links` lead to the former
        place of the binaries, these are first installed in the present one."""

    async def restart(self, unit: str, links: str = "") -> None:
        """Waits until the old process has ended, not until the new one is ready. `links` as for
        `start`."""

    async def stop(self, unit: str) -> None:
        """Waits until its process has ended."""

    async def stop_at_once(self, unit: str) -> None:
        """Like `stop`, but kills etcd."""

    async def disable(self, unit: str) -> None: ...

    async def free(self, installed: Installation) -> None:
        """Remove what etcdpilot has installed for one member. Can be repeated."""

    async def move_aside(self, path: str, stamp: str) -> str:
        """Rename `path` to `path.<stamp>`. Returns the new path, or an empty text if `path` is
        missing."""

    async def snapshots(self, directory: str) -> tuple[Listed, ...]:
        """The complete snapshots that the member's timer has written there."""

    async def fetch(self, path: str, into: Callable[[bytes], None]) -> None:
        """Read a file in pieces. FileNotFoundError if it is missing."""

    async def copy_data(self, path: str, into: Path, *, only_last_wal: bool = False) -> None:
        """Copy the log and the database from the data directory `path` to a folder of this
        machine."""

    async def acquire(self, lock: HostLock, *, take_over: bool = True) -> LockState:
        """Take the lock, with `take_over` also from an owner that has stopped renewing it. From now
        on, changes on this host fail if the lock is lost."""

    async def renew(self, lock: HostLock) -> LockState:
        """Renew the lock if it is still held."""

    async def release(self, lock: HostLock) -> None: ...

    async def close(self) -> None: ...
