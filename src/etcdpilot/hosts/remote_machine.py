"""The files of a host over SSH, for finding an etcd that something else has installed there.

Commands select their cluster before they start an event loop, and some start several. So the SSH
connections live in a thread of their own. What is read from a host stays in memory.
"""

from __future__ import annotations

import asyncio
import errno
import os
import threading
from collections.abc import Callable, Coroutine, Iterable, Sequence
from concurrent.futures import Future
from typing import Any, TypeVar

from etcdpilot.hosts.login import SSH_PORT, SshLogin
from etcdpilot.hosts.ssh import LOOK_SECONDS, SshHost
from etcdpilot.hosts.this_machine import LARGEST, UNITS
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.logins import HostArgument

Value = TypeVar("Value")
MOST_ROUNDS = 100

# $1 a mark that no file contains, $2 a pattern for the units to send, or nothing, then the paths.
# Each part is: the mark, the path, NUL, the content. A folder has its names, each ended by NUL.
SEND = rf"""
mark=$1 pattern=$2
shift 2
send() {{
    case $1 in
    */) [ -d "$1" ] || return 0
        printf '%s%s\0' "$mark" "$1"
        for each in "$1"* "$1".[!.]*; do [ -e "$each" ] && printf '%s\0' "${{each##*/}}"; done ;;
    *) [ -f "$1" ] || return 0
        printf '%s%s\0' "$mark" "$1"
        head -c {LARGEST} -- "$1" ;;
    esac
}}
for path; do send "$path"; done
[ -n "$pattern" ] || exit 0
set -- {" ".join(UNITS[:-1])}
[ {UNITS[-1]} -ef {UNITS[-2]} ] || set -- "$@" {UNITS[-1]}
for folder; do grep -lsE -- "$pattern" "$folder"/*.service "$folder"/*.service.d/*.conf; done |
    while IFS= read -r path; do
        case $path in *.conf) path=${{path%.d/*}} ;; esac
        for folder; do
            unit=$folder/${{path##*/}}
            [ -c "$unit" ] && printf '%s%s\0' "$mark" "$unit"
            for file in "$unit" "$unit".d/*.conf; do send "$file"; done
        done
    done
exit 0
"""


class SshThread:
    """An event loop that runs beside those of the command."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def begin(self, work: Coroutine[Any, Any, Value]) -> Future[Value]:
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def stop(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)


class NotSent(Exception):
    """Its arguments are paths that must be fetched first."""


class SentFiles:
    """The files that a host has sent. `units`: a pattern for the services that matter. They come
    with the first files."""

    is_remote = True
    login: HostArgument | None = None

    def __init__(self, host: SshHost, units: str, name: str) -> None:
        self.host, self._units, self.name = host, units, name
        self._files: dict[str, bytes | None] = {}

    def expect(self, paths: Iterable[str]) -> None:
        wanted = [x for x in dict.fromkeys(paths) if x.startswith("/") and x not in self._files]
        wanted = [each for each in wanted if "\0" not in each]
        if wanted or self._units:
            self._require(wanted)

    def _require(self, paths: list[str]) -> None:
        raise NotSent(*paths)

    async def fetch(self, paths: Sequence[str]) -> None:
        mark = os.urandom(16).hex()
        printed = await self._script("looking for etcd", SEND, mark, self._units, *paths)
        parts = (each.partition(b"\0") for each in printed.split(mark.encode())[1:])
        sent = {path.decode(errors="surrogateescape"): content for path, _, content in parts}
        self._files |= dict.fromkeys(paths) | sent
        self._units = ""

    async def _script(self, doing: str, script: str, *arguments: str) -> bytes:
        """Run it in this event loop, which is that of the connection."""
        return await SentFiles.run(self, doing, script, *arguments)

    def read(self, path: str) -> bytes:
        self.expect((path,))
        content = self._files.get(path)
        if content is None or path.endswith("/"):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return content

    def names(self, folder: str) -> frozenset[str]:
        self.expect((f"{folder}/",))
        listed = (self._files.get(f"{folder}/") or b"").decode(errors="surrogateescape")
        return frozenset(filter(None, listed.split("\0")))

    def unit_files(self) -> list[str]:
        self.expect(())
        sent = [path for path, content in self._files.items() if content is not None]
        units = (path for folder in UNITS for path in sent if path.startswith(f"{folder}/"))
        return [each for each in units if each.endswith((".service", ".conf"))]

    async def run(
        self,
        doing: str,
        script: str,
        *arguments: str,
        stdin: bytes = b"",
        seconds: float = LOOK_SECONDS,
    ) -> bytes:
        shell = self.host.shell
        return await shell.run(
            doing,
            script,
            *arguments,
            stdin=(stdin,) if stdin else (),
            patience=seconds,
            changes=False,
        )


async def read_from(host: SshHost, units: str, reader: Callable[[SentFiles], Value]) -> Value:
    """For a host of the running event loop. `reader` begins again whenever it needs more files."""
    files = SentFiles(host, units, host.name)
    for _ in range(MOST_ROUNDS):
        try:
            return reader(files)
        except NotSent as needed:
            await files.fetch(needed.args)
    raise HostFailed(host.name, f"The units on {host.name} refer to too many files.")


class RemoteMachine(SentFiles):
    """Fetches files when they are read. The methods raise HostFailed, and must not be called from
    `thread`."""

    def __init__(self, login: SshLogin, thread: SshThread, units: str, name: str = "") -> None:
        super().__init__(SshHost(login.host, login), units, name or login.host)
        port = 0 if login.port == SSH_PORT else login.port
        self._thread, self.login = thread, HostArgument("", login.user, login.host, port)

    def _require(self, paths: list[str]) -> None:
        self._thread.begin(self.fetch(paths)).result()

    async def run(self, doing: str, script: str, *arguments: str, **options: Any) -> bytes:
        running = super().run(doing, script, *arguments, **options)
        return await asyncio.wrap_future(self._thread.begin(running))

    async def close(self) -> None:
        await self.host.close()
