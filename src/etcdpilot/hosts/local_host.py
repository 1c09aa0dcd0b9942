"""This machine as a host. Members are processes that continue when the command ends.

Instead of a systemd unit, a script starts each member, and its output goes to `etcd.log`.
"""

import asyncio
import os
import platform
import pwd
import re
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import replace
from pathlib import Path

from etcdpilot.files.atomic_writes import NO_ROOM, no_room, write_private, writing
from etcdpilot.files.environment import ETCD_PREFIXES, child_environment
from etcdpilot.files.file_locks import try_lock
from etcdpilot.files.permissions import make_directory
from etcdpilot.files.sudo import caller_in, existing_part
from etcdpilot.hosts.data_directory.data_state import look_at_data
from etcdpilot.hosts.host_interface import STACK, Binaries, HostFacts, HostQuery
from etcdpilot.hosts.lock_on_host import HostLock
from etcdpilot.hosts.processes import (
    environment_of,
    exiting_etcds,
    has_lost_its_files,
    is_suspended,
    may_hold_files,
    processes_of,
    respelled,
    started_at,
)
from etcdpilot.hosts.scripts.timer_snapshots import Listed
from etcdpilot.hosts.scripts.uninstall import Installation
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.model.addresses import PROXIES, MemberUrl
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.etcd.supported_processors import consent_for
from etcdpilot.model.spec.host_files import FileObservation, FileToWrite
from etcdpilot.model.state.locks import HeldBy, Holder, LockState, Ours, Superseded, is_superseded
from etcdpilot.model.state.observation import Machine, Process, ServiceObservation
from etcdpilot.releases.local_binaries import PROCESSOR, require_trusted_programs
from etcdpilot.rendering.local_script import programs_in

STOP_SECONDS = 10.0
LOG_LINES = 40
LOG_BYTES = 1 << 18
MARGINAL_BYTES = 65536
IGNORE = ".gitignore"
# Directories that this process has created, some of which the members share.
MADE_FOR_LOCKS: set[Path] = set()


class LocalHost:
    """One local member. `home`: the folder of its script `run`, its log and its certificates."""

    def __init__(self, name: str, home: str, data: str) -> None:
        self.name, self.home, self.data = name, Path(home), data
        self.script, self.log = self.home / "run", self.home / "etcd.log"
        self._lock: int | None = None  # descriptor of the locked file

    async def look(self, question: HostQuery) -> HostFacts:
        process = self._process()
        if process is not None:
            paths = (question.data, *question.files)
            process = replace(process, arguments=respelled(process.arguments, paths))
        files = (look_at_file(path, path in question.texts) for path in question.files)
        return HostFacts(
            machine=this_machine(question.data),
            files=tuple(filter(None, files)),
            version="",
            service=self._service(process),
            process=process,
            data=look_at_data(Path(question.data)),
            busy_ports=() if process else await busy_ports(question.ports),
            interface_addresses=(),
        )

    async def write(self, files: Sequence[FileToWrite], *, user: str, data: str = "") -> None:
        try:
            self._hide_from_git()
            for file in files:
                make_directory(Path(file.path).parent)
                write_private(Path(file.path), file.data, file.mode)
            if data:
                make_directory(Path(data))
        except OSError as error:
            raise self._failed(
                f"{error.filename or self.home} could not be written", error
            ) from error

    @property
    def _has_own_folder(self) -> bool:
        """Tell whether its home is the default one. Another may contain the user's files."""
        return self.home.parts[-2:] == ("members", self.name)

    def _hide_from_git(self) -> None:
        """Keep the member's keys and data out of a repository that has the cluster file."""
        if self._has_own_folder and not (self.home / IGNORE).exists():
            make_directory(self.home)
            write_private(self.home / IGNORE, b"*\n", 0o600)

    async def architecture(self) -> str:
        return PROCESSOR

    async def install(self, binaries: Binaries) -> None:
        """Nothing to do: a local member runs the program in its present folder."""

    async def point_to(self, programs: str, links: str) -> None:
        """Nothing to do: its script contains the path of the program."""

    async def enable(self, unit: str) -> None:
        """Nothing to do: after a restart of the machine, `up` starts local members."""

    async def start(self, unit: str, links: str = "") -> None:
        if (process := self._process()) is not None:
            if not is_shutting_down(process):
                return
            await self.stop(unit)
        self._require_safe_start()
        # The shell starts the member in the background and ends, so that the member is not our
        # child.
        command = 'exec /bin/sh "$0" >>"$1" 2>&1 </dev/null &'
        with self._blamed("etcd could not be started"):
            self._hide_from_git()
            self.log.touch(mode=0o600)
            subprocess.run(
                ["/bin/sh", "-c", command, str(self.script), str(self.log)],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env=member_environment() | consent_for(PROCESSOR),
                cwd=self.home,
                start_new_session=True,
                check=True,
            )

    async def restart(self, unit: str, links: str = "") -> None:
        self._require_safe_start()  # before the member is stopped
        await self.stop(unit)
        await self.start(unit)

    def _require_safe_start(self) -> None:
        """Its script may name another etcd than the cluster file, such as one in a former cache."""
        refuse_sudo(self.home)
        with suppress(OSError, ValueError):  # the start reports a damaged script
            if programs := programs_in(self.script.read_text(errors="replace")):
                require_trusted_programs(Path(programs))

    async def stop(self, unit: str) -> None:
        for number, patience in ((signal.SIGTERM, STOP_SECONDS), (signal.SIGKILL, STOP_SECONDS)):
            if await self._signal(number, patience):
                return
        raise HostFailed(
            self.name,
            f"etcd of {self.name} does not stop.",
            why="It still runs after SIGTERM and SIGKILL.",
            remedy=f"Read its log: {self.log}",
        )

    async def stop_at_once(self, unit: str) -> None:
        if not await self._signal(signal.SIGKILL, STOP_SECONDS):
            await self.stop(unit)

    async def disable(self, unit: str) -> None:
        await self.stop(unit)

    async def free(self, installed: Installation) -> None:
        """Also removes its log. Directories with other files stay."""
        paths = [Path(path) for path in installed.files if path != installed.marker]
        for path in (*paths, self.log, Path(installed.marker)):
            path.unlink(missing_ok=True)
        for folder in (*(path.parent for path in paths), self.home):
            with suppress(OSError):
                if os.listdir(folder) == [IGNORE] and self._has_own_folder:
                    (folder / IGNORE).unlink()
                folder.rmdir()

    async def move_aside(self, path: str, stamp: str) -> str:
        if not os.path.lexists(path):
            return ""
        if Path(path).is_symlink() and Path(path).is_dir():  # the member stays on its disk
            path = f"{path}/member"
            if not os.path.lexists(path):
                return ""
        aside = f"{path}.{stamp}"
        rename_durably(Path(path), Path(aside))
        return aside

    async def snapshots(self, directory: str) -> tuple[Listed, ...]:
        """None: local members have no timers."""
        return ()

    async def fetch(self, path: str, into: Callable[[bytes], None]) -> None:
        try:
            into(Path(path).read_bytes())
        except FileNotFoundError:
            raise
        except OSError as error:
            raise self._failed(f"{path} could not be read", error) from error

    async def copy_data(self, path: str, into: Path, *, only_last_wal: bool = False) -> None:
        from etcdpilot.hosts.data_directory.local_copy import copy_here

        with self._blamed(f"The data of {self.name} could not be copied"), writing(into):
            await asyncio.to_thread(copy_here, Path(path), into, only_last_wal=only_last_wal)

    async def acquire(self, lock: HostLock, *, take_over: bool = True) -> LockState:
        """The lock is on a file, so the kernel releases it when this process ends."""
        MADE_FOR_LOCKS.update(each for each in (self.home, *self.home.parents) if not each.exists())
        with self._blamed(f"{self.home} could not be locked"):
            if by := superseded_by(self.home / "controller", lock.controller):
                return Superseded(by)
            self._lock, found = lock_file(self.home / "lock", lock.owner)
        return found

    async def renew(self, lock: HostLock) -> LockState:
        """Always ours: no other process can take the lock."""
        if self._lock is not None:
            note_in(self._lock, *lock.arguments[1:])
        return Ours()

    async def release(self, lock: HostLock) -> None:
        """Also removes directories that were created only for the lock: after the user has declined
        a first start, nothing is left."""
        handle, self._lock = self._lock, None
        if handle is None:
            return
        os.ftruncate(handle, 0)
        if self.home in MADE_FOR_LOCKS and os.listdir(self.home) == ["lock"]:
            (self.home / "lock").unlink()
            remove_empty(each for each in (self.home, *self.home.parents) if each in MADE_FOR_LOCKS)
        os.close(handle)

    async def close(self) -> None:
        """Nothing to do."""

    def kill(self, number: int) -> None:
        """Send a signal to the member's process, if it runs."""
        for process in processes_of(str(self.script), self.data):
            with suppress(ProcessLookupError):
                os.kill(process.pid, number)

    async def _signal(self, number: int, patience: float) -> bool:
        deadline = time.monotonic() + patience
        process = self._process()
        self.kill(signal.SIGKILL if process and process.is_suspended else number)
        while process is not None:
            while may_hold_files(process.pid):
                if time.monotonic() > deadline:
                    return False
                await asyncio.sleep(0.01)
            process = self._process()
        return True

    def _process(self) -> Process | None:
        for each in processes_of(str(self.script), self.data):
            return replace(
                each,
                environment=environment_of(each.pid),
                started=started_at(each.pid),
                is_suspended=is_suspended(each.pid),
                has_deleted_data=has_lost_its_files(each.pid, each.arguments),
            )
        return None

    def _service(self, process: Process | None) -> ServiceObservation:
        fragment = str(self.script) if self.script.exists() else ""
        if process is not None:
            active = "deactivating" if is_shutting_down(process) else "active"
            return ServiceObservation(fragment, True, active, "success", 0, ())
        return ServiceObservation(fragment, True, "inactive", "", 0, last_lines(self.log))

    @contextmanager
    def _blamed(self, what: str) -> Iterator[None]:
        try:
            yield
        except (OSError, RuntimeError, subprocess.CalledProcessError) as error:
            raise self._failed(what, error) from error

    def _failed(self, what: str, error: Exception) -> HostFailed:
        if isinstance(error, OSError) and error.errno in NO_ROOM:
            return no_room(str(error.filename or self.home), error)
        why = getattr(error, "strerror", None) or str(error)
        return HostFailed(
            self.name,
            f"{what}.",
            why=f"{why}.",
            remedy="Correct that, then run the same command again. It continues where it stopped.",
        )


def is_shutting_down(process: Process) -> bool:
    """etcd closes its client ports first, and then needs some seconds to end. It also looks like
    this in the first moment of a start, in which it can be stopped without harm."""
    flags = dict(word.partition("=")[::2] for word in process.arguments)
    try:
        url = MemberUrl.parse(flags.get("--listen-client-urls", "").partition(",")[0])
        socket.create_connection((url.host, url.port), timeout=0.2).close()
    except (OSError, ValueError) as error:
        return isinstance(error, ConnectionRefusedError)
    return False


def refuse_sudo(folder: Path) -> None:
    """Raise Refused for members that would run as root in a directory of the user who typed
    `sudo`. Without `sudo`, that user could not manage them later."""
    if caller_in(folder):
        raise Refused(
            "Members on this machine do not need root.",
            why=f"With sudo, their files in {folder} would belong to root, and you could not use them without sudo.",
            remedy="Run the same command without sudo.",
            code="REF-048",
        )


def superseded_by(path: Path, own: str) -> str:
    """The name of the machine that has taken over, or nothing. Notes the own one if it is newer."""
    noted = path.read_text() if path.exists() else ""
    if is_superseded(noted, own):
        return noted.split(" ", 3)[3].strip()
    if own and not own.startswith("0 ") and noted != own:
        make_directory(path.parent)
        write_private(path, own.encode())
    return ""


def lock_file(path: Path, owner: str) -> tuple[int | None, LockState]:
    """The descriptor of the locked file; None if another process holds it.

    The owner empties the file when it releases the lock. If it contains text, the owner was killed.
    """
    make_directory(path.parent)
    handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    lines = os.pread(handle, MARGINAL_BYTES, 0).decode(errors="replace").splitlines()
    silent = max(0, int(time.time() - os.fstat(handle).st_mtime))
    holder = Holder.parse(str(silent), *(*lines, "", "")[:2])
    if not try_lock(handle):
        os.close(handle)
        if holder.owner == owner:  # two members share this folder
            return None, Ours()
        return None, HeldBy(holder)
    if not path.exists() or os.fstat(handle).st_ino != path.stat().st_ino:
        os.close(handle)  # its owner has just removed it
        return None, HeldBy(holder)
    note_in(handle, owner, "")
    return handle, Ours(holder if lines else None)


def note_in(handle: int, owner: str, step: str) -> None:
    """Write the owner and its current step. The time of the file shows that the owner is
    running."""
    text = f"{owner}\n{step}\n".encode()
    os.pwrite(handle, text, 0)
    os.ftruncate(handle, len(text))


def remove_empty(folders: Iterable[Path]) -> None:
    """Stops at the first one that is not empty."""
    with suppress(OSError):
        for folder in folders:
            folder.rmdir()


def look_at_file(path: str, with_text: bool) -> FileObservation | None:
    try:
        status = os.stat(path)
        data = Path(path).read_bytes()
    except FileNotFoundError, NotADirectoryError:
        return None
    file = FileObservation.of(path, status.st_mode & 0o7777, data, with_text=with_text)
    return replace(file, owner=owner_name(status.st_uid), modified=status.st_mtime)


def owner_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


async def busy_ports(ports: Sequence[int]) -> tuple[int, ...]:
    """Return those on which a program listens, but not an etcd that is just exiting."""
    if not any(map(is_taken, ports)):
        return ()
    deadline = time.monotonic() + STOP_SECONDS
    for pid in exiting_etcds():
        while may_hold_files(pid) and time.monotonic() < deadline:
            await asyncio.sleep(0.01)
    return tuple(filter(is_taken, ports))


def is_taken(port: int) -> bool:
    """Whether a process listens on this port of a loopback address."""
    for family, address in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
        try:
            with socket.socket(family, socket.SOCK_STREAM) as probe:
                probe.settimeout(0.2)
                probe.connect((address, port))
                # A connection to a free port can connect to itself, if the kernel chooses this
                # port for it. The peer is not asked for: it may have reset the connection by now.
                if probe.getsockname()[:2] != (address, port):
                    return True
        except OSError:  # nothing listens, or the kernel has no IPv6
            continue
    return False


def member_environment() -> dict[str, str]:
    """Leave out the variables for other clusters, proxies and secrets."""
    return child_environment(*ETCD_PREFIXES, *PROXIES)


def this_machine(data: str) -> Machine:
    return Machine(
        architecture=PROCESSOR,
        system=platform.system(),
        systemd=0,
        cores=os.cpu_count() or 1,
        memory=0,
        clock=time.time(),
        rotating_disk=False,
        shares_disk_with=(),
        free_bytes=shutil.disk_usage(existing_part(Path(data))).free,
    )


def last_lines(log: Path) -> tuple[str, ...]:
    try:
        with log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - LOG_BYTES))
            lines = file.read().decode(errors="replace").splitlines()
        return tuple(line for line in lines if not re.search(STACK, line))[-LOG_LINES:]
    except OSError:
        return ()
