"""The files of a host over SSH, for finding an etcd that something else has installed there.

Commands select their cluster before they start an event loop, and some start several. So the SSH
connections live in a thread of their own. What is read from a host stays in memory.
"""

import asyncio
import base64
import errno
import os
import re
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from concurrent.futures import Future
from typing import Any

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.connection.ssh_login import SSH_PORT, SshLogin
from etcdpilot.hosts.foreign.this_machine import ANCESTORS, LARGEST, PROCESS_NAMES, UNITS, VARIABLES
from etcdpilot.hosts.scripts.script_output import UNLESS_KILLED
from etcdpilot.hosts.ssh import LOOK_SECONDS, SshHost
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.logins import HostArgument

MOST_ROUNDS = 100

# $1 a mark that no file contains, $2 a pattern for the units to send, or nothing, then the paths.
# Each part is: the mark, the path, NUL, the content. A folder has its names, each ended by NUL.
# A link has LINK after its path. Of a binary, only the first bytes are sent.
# The processes come with the units. The shell reads what it can itself: that starts no program.
LINK, PROCESS, CONTAINED = " ->", "/process", "/contained"
ENCODED = " base64"  # other users can see the mark, and write it into their arguments
BROKEN = "broken"  # in place of a path: files would pass for empty ones
SEND = UNLESS_KILLED + script_beside(
    __file__,
    "send_files.sh",
    PROCESS=PROCESS,
    LARGEST=LARGEST,
    BROKEN=BROKEN,
    ENCODED=ENCODED,
    VARIABLES=VARIABLES,
    LINK=LINK,
    A_WORD_FOR_EACH_ANCESTOR="- " * ANCESTORS,
    PROCESS_NAMES=PROCESS_NAMES,
    CONTAINED=CONTAINED,
    OTHER_UNITS=" ".join(UNITS[:-1]),
    LAST_UNITS=UNITS[-1],
    NEXT_TO_LAST_UNITS=UNITS[-2],
)


def parts_in(printed: bytes, mark: str) -> Iterator[tuple[str, bytes]]:
    for part in printed.split(mark.encode())[1:]:
        name, separator, content = part.partition(b"\0")
        path = name.decode(errors="surrogateescape")
        if path.endswith((f"/cmdline{ENCODED}", f"/environ{ENCODED}")) and separator:
            yield path.removesuffix(ENCODED), base64.b64decode(content)
        elif separator:
            yield path, content


class SshThread:
    """An event loop that runs beside those of the command."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def begin[Value](self, work: Coroutine[Any, Any, Value]) -> Future[Value]:
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def stop(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)


class NotSent(Exception):
    """Its arguments are paths that must be fetched first."""


class NotAsked(Exception):
    """Its arguments are those of a script that must be run first."""


class SentFiles:
    """The files that a host has sent. `units`: a pattern for the services that matter. They come
    with the first files."""

    is_remote = True
    login: HostArgument | None = None

    def __init__(self, host: SshHost, units: str, name: str) -> None:
        self.host, self._units, self.name = host, units, name
        self._files: dict[str, bytes | None] = {}
        self.answers: dict[tuple[str, ...], bytes] = {}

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
        sent = dict(parts_in(printed, mark))
        if BROKEN in sent:
            what = f"The files of {self.name} could not be read."
            raise HostFailed(self.name, what, why="The program `head` fails there.")
        if not self._units:  # a file of another user must not pass for a second one
            wanted = tuple(each.removesuffix(PROCESS) for each in paths)
            sent = {path: content for path, content in sent.items() if path.startswith(wanted)}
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

    def links(self, folder: str) -> dict[str, str]:
        process = re.match(r"/proc/\d+", folder)
        self.expect((process[0] + PROCESS,) if process else ())
        sent = ((*path.rpartition("/"), target) for path, target in tuple(self._files.items()))
        return {
            name.removesuffix(LINK): target.decode(errors="replace")
            for parent, _, name, target in sent
            if parent == folder and name.endswith(LINK) and target
        }

    def processes(self) -> dict[int, bool]:
        self.expect(())
        pids = re.findall(rf"\0/proc/(\d+)(?:{PROCESS}|{CONTAINED})", "\0".join(("", *self._files)))
        return {int(pid): f"/proc/{pid}{CONTAINED}" in self._files for pid in pids}

    def ask(self, doing: str, script: str, *arguments: str) -> bytes:
        question = (doing, script, *arguments)
        if question not in self.answers:
            raise NotAsked(*question)
        return self.answers[question]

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


async def read_from[Value](
    host: SshHost, units: str, reader: Callable[[SentFiles], Value]
) -> Value:
    """For a host of the running event loop. `reader` begins again whenever it needs more files."""
    files = SentFiles(host, units, host.name)
    for _ in range(MOST_ROUNDS):
        try:
            return reader(files)
        except NotSent as needed:
            await files.fetch(needed.args)
        except NotAsked as needed:
            files.answers[needed.args] = await files.run(*needed.args)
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

    def ask(self, doing: str, script: str, *arguments: str) -> bytes:
        return self._thread.begin(self._script(doing, script, *arguments)).result()

    async def run(self, doing: str, script: str, *arguments: str, **options: Any) -> bytes:
        running = super().run(doing, script, *arguments, **options)
        return await asyncio.wrap_future(self._thread.begin(running))

    async def close(self) -> None:
        await self.host.close()
