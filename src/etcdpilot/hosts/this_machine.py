"""The files of this machine, for finding an etcd that something else has installed."""

import errno
import os
import stat
from collections.abc import Iterable, Iterator

from etcdpilot.files.environment import child_environment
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

        words = ("sh", "-c", script, "sh", *arguments)
        failed = f"This machine failed while {doing}."
        try:
            done = await asyncio.to_thread(
                subprocess.run,
                words,
                input=stdin,
                env=child_environment(),
                capture_output=True,
                timeout=seconds,
            )
        except subprocess.TimeoutExpired:
            why = f"It took longer than {seconds:.0f} s."
            raise HostFailed(self.name, failed, why=why) from None
        if done.returncode:
            raise HostFailed(self.name, failed, why=done.stderr.decode(errors="replace")[-300:])
        return done.stdout
