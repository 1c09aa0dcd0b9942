"""The files of this machine, for finding an etcd that something else has installed."""

import errno
import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import suppress

from etcdpilot.files.environment import child_environment
from etcdpilot.hosts.old_systems import portable
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.installed import THIS_MACHINE

# The first directory counts.
UNITS = (
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
)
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
            return os.read(file, min(found.st_size or 4096, LARGEST))  # 0 below /proc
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

    async def run(
        self,
        doing: str,
        script: str,
        *arguments: str,
        stdin: bytes = b"",
        seconds: float = SCRIPT_SECONDS,
    ) -> bytes:
        import asyncio
        import subprocess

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


def run_within(seconds: float, words: tuple[str, ...], stdin: bytes) -> tuple[int, bytes, bytes]:
    """Run a program, and return its exit code, stdout and stderr.

    A late one gets SIGTERM before SIGKILL, because its trap may have to resume a suspended etcd.
    """
    from subprocess import PIPE, Popen, TimeoutExpired

    with Popen(words, stdin=PIPE, stdout=PIPE, stderr=PIPE, env=child_environment()) as process:
        try:
            output, errors = process.communicate(stdin, seconds)
        except TimeoutExpired:
            process.terminate()
            with suppress(TimeoutExpired):
                process.wait(CLEANUP_SECONDS)
            process.kill()
            raise
    return process.returncode, output, errors
