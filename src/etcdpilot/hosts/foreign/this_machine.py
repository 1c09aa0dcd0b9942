"""The files of this machine, for finding an etcd that something else has installed."""

import asyncio
import errno
import os
import re
import stat
import subprocess
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from subprocess import PIPE, Popen, TimeoutExpired

from etcdpilot.files.environment import child_environment
from etcdpilot.hosts.scripts.old_systems import portable
from etcdpilot.model.addresses import THIS_MACHINE
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.logins import HostArgument

# The first directory counts.
UNITS = (
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
)
# These patterns are also for grep -E. Programs such as `etcd-backup.sh` are not etcd.
ETCD_NAME = "etcd([-.]?v?[0-9][^/ ]*)?"
PROCESS_NAMES = f"{ETCD_NAME}|supervisord"
VARIABLES = "^(ETCD_|SUPERVISOR_PROCESS_NAME=)"  # no others are read from a process
ANCESTORS = 6  # of a process, among which its starter is looked for
LARGEST = 4 << 20
SCRIPT_SECONDS = 30.0
CLEANUP_SECONDS = 5.0


class LocalMachine:
    """`root`: where its paths begin."""

    name, is_remote = THIS_MACHINE, False
    login: HostArgument | None = None

    def __init__(self, root: str = "") -> None:
        self._root = root.rstrip("/")

    def expect(self, paths: Iterable[str]) -> None:
        """Reading them one by one costs no more."""

    def read(self, path: str) -> bytes:
        """The user of a program may have chosen the path, and a pipe there would never end."""
        file = os.open(self._root + path, os.O_RDONLY | os.O_NONBLOCK)
        try:
            found = os.fstat(file)
            if not stat.S_ISREG(found.st_mode):
                raise FileNotFoundError(errno.ENOENT, "It is not a file", path)
            return os.read(file, min(found.st_size or 1 << 17, LARGEST))  # 0 below /proc
        finally:
            os.close(file)

    def names(self, folder: str) -> frozenset[str]:
        try:
            return frozenset(each.name for each in os.scandir(self._root + folder))
        except OSError:
            return frozenset()

    def unit_files(self) -> Iterator[str]:
        for folder in UNITS:
            for name in self.names(folder):
                if name.endswith(".service"):
                    yield f"{folder}/{name}"
                elif name.endswith(".service.d"):
                    parts = self.names(f"{folder}/{name}")
                    yield from (f"{folder}/{name}/{x}" for x in parts if x.endswith(".conf"))

    def links(self, folder: str) -> dict[str, str]:
        targets = {}
        with suppress(OSError), os.scandir(self._root + folder) as entries:
            for entry in entries:
                with suppress(OSError):  # a descriptor may be closed meanwhile
                    if entry.is_symlink():
                        targets[entry.name] = os.readlink(entry)  # noqa: PTH115
        return targets

    def processes(self) -> dict[int, bool]:
        return self._processes

    @cached_property
    def _processes(self) -> dict[int, bool]:
        pattern, is_contained = re.compile(PROCESS_NAMES.encode()), {}
        for pid in sorted(map(int, filter(str.isdecimal, self.names("/proc")))):
            with suppress(OSError):  # it has ended, or belongs to another user
                if pattern.fullmatch(self.read(f"/proc/{pid}/comm").strip()):
                    is_contained[pid] = not Path(f"{self._root}/proc/{pid}/root").samefile("/")
        return is_contained

    def ask(self, doing: str, script: str, *arguments: str) -> bytes:
        """Use a thread, as the caller may be in an event loop. No script runs below a `root`."""
        if self._root:
            return b""
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, self.run(doing, script, *arguments)).result()

    async def run(
        self,
        doing: str,
        script: str,
        *arguments: str,
        stdin: bytes | Iterable[bytes] = b"",
        seconds: float = SCRIPT_SECONDS,
    ) -> bytes:

        words = ("sh", "-c", portable(script), "sh", *arguments)
        failed = f"This machine failed while {doing}."
        try:
            code, output, errors = await asyncio.to_thread(run_within, seconds, words, stdin)
        except subprocess.TimeoutExpired:
            why = f"It took longer than {seconds:.0f} s."
            raise HostFailed(self.name, failed, why=why) from None
        if code:
            raise HostFailed(self.name, failed, why=errors.decode(errors="replace")[-300:])
        return output


def run_within(
    seconds: float, words: tuple[str, ...], stdin: bytes | Iterable[bytes]
) -> tuple[int, bytes, bytes]:
    """Run a program, and return its exit code, stdout and stderr.

    A late one gets SIGTERM before SIGKILL, because its trap may have to resume a suspended etcd.
    With a stream as its input, it must print little, and the time counts from the end of that.
    """
    with Popen(words, stdin=PIPE, stdout=PIPE, stderr=PIPE, env=child_environment()) as process:
        if not isinstance(stdin, bytes):
            assert process.stdin is not None
            with suppress(BrokenPipeError):  # its exit code says why it has ended
                process.stdin.writelines(stdin)
            stdin = b""
        try:
            output, errors = process.communicate(stdin, seconds)
        except TimeoutExpired:
            process.terminate()
            with suppress(TimeoutExpired):
                process.wait(CLEANUP_SECONDS)
            process.kill()
            raise
    return process.returncode, output, errors
