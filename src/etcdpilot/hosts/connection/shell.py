"""Runs scripts on one host, over one connection with at most eight channels at a time."""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, closing, suppress
from functools import partial

import asyncssh
from msgspec import Struct

from etcdpilot.hosts.connection.login_failures import REACHING, NoRootShell, quoted, unreachable
from etcdpilot.hosts.connection.root_shell import (
    STATUS_DIGITS,
    PreopenedShell,
    Process,
    RootShells,
    script_lines,
)
from etcdpilot.hosts.connection.ssh_login import SshLogin, log_in
from etcdpilot.hosts.lock_on_host import CHECK, LOST, NO_CHECK, HostLock
from etcdpilot.hosts.scripts.old_systems import portable
from etcdpilot.libs.request_log import traced
from etcdpilot.model.advice import Advice
from etcdpilot.model.errors import HostFailed, LockLost
from etcdpilot.model.state.locks import CONTINUE, STOPPED, printable

STALLED_SECONDS = 120.0  # for one piece of a script's input
PIECE = 1 << 20
MOST_PRINTED = 64 << 20  # by one script; a host that was taken over may never stop

CHANNELS = 7  # and one waiting shell; sshd's MaxSessions is 10 by default
CHANNEL_SECONDS = 5.0  # sshd may still count a channel that has just been closed
QUEUE_SECONDS = 2.0
PATIENCE = 60.0


# A script in a root shell: sends its input, and reads its outputs up to its end.


class Stalled(Exception):
    """The host does not read the input of a script any more."""


class Printed(Struct, frozen=True):
    """The result of a script. `status` is None if its end was not seen. `ended` may say why."""

    out: bytes
    err: bytes
    status: int | None
    ended: str


class RunningScript:
    """Its output ends at a random mark, which the root shell prints with the exit status."""

    def __init__(self, process: Process, script: str, *arguments: str) -> None:
        self._process, self._mark = process, secrets.token_hex(12).encode()
        self._held = b""  # the last bytes, which may be the beginning of the mark
        self._status: int | None = None
        with suppress(BrokenPipeError, ConnectionResetError):  # the caller reads why it has ended
            process.stdin.write(script_lines(self._mark, script, *arguments))

    def close(self) -> None:
        self._process.close()

    def end_input(self) -> None:
        self._process.stdin.write_eof()

    async def read(self) -> bytes:
        """Return the next piece of its output, or nothing at the end."""
        length = len(self._mark) + STATUS_DIGITS
        while self._status is None and (piece := await self._process.stdout.read(PIECE)):
            text = self._held + piece
            at = text.find(self._mark)
            digits = text[at + len(self._mark) : at + length]
            if at >= 0 and len(digits) == STATUS_DIGITS and digits.isdigit():
                self._status = int(digits)
                return text[:at]
            ready, self._held = text[:-length], text[-length:]
            if ready:
                return ready
        return b""

    async def converse(self, stdin: Iterable[bytes], patience: float) -> Printed:
        """Write its input and read both outputs. It must end `patience` seconds after its input."""
        process = self._process
        # If the connection is lost, both raise. An error that is not retrieved prints a traceback.
        errors = partial(process.stderr.read, PIECE)
        reading = asyncio.gather(read_all(self.read), read_all(errors), return_exceptions=True)
        reading.add_done_callback(lambda done: done.cancelled() or done.exception())
        try:
            await self._feed(stdin)
            self.end_input()
            deadline = asyncio.get_running_loop().time() + patience
            async with asyncio.timeout_at(deadline):
                out, err = await reading
        finally:
            reading.cancel()
        if isinstance(out, BaseException):
            raise out
        if isinstance(err, BaseException):
            raise err
        async with asyncio.timeout_at(deadline):
            await process.wait_closed()
        signal = process.exit_signal
        return Printed(out, err, self._status, f"signal {signal[0]}" if signal else "")

    async def _feed(self, stdin: Iterable[bytes]) -> None:
        try:
            for piece in stdin:
                self._process.stdin.write(piece)
                async with asyncio.timeout(STALLED_SECONDS):
                    await self._process.stdin.drain()
        except TimeoutError:
            raise Stalled from None
        except BrokenPipeError, ConnectionResetError:
            return  # the caller reads why it has ended


async def read_all(read: Callable[[], Awaitable[bytes]]) -> bytes:
    """Everything until the end. OSError if it is too much to be an answer."""
    found = bytearray()
    while piece := await read():
        found += piece
        if len(found) > MOST_PRINTED:
            raise OSError(f"the host sent more than {MOST_PRINTED >> 20} MiB")
    return bytes(found)


class Shell:
    """Runs scripts as root. After a lost connection, the next script opens a new one."""

    def __init__(self, name: str, login: SshLogin) -> None:
        self.name, self.login = name, login
        self.connections = 0  # how many were opened, for the tests
        self.scripts = 0
        self._connection: asyncssh.SSHClientConnection | None = None
        self._opening = asyncio.Lock()
        self._channels = asyncio.Semaphore(CHANNELS)
        self._roots = RootShells(login)
        self._waiting = PreopenedShell(self._roots)
        self._sessions: list[Process] = []
        self._spare: Shell | None = None
        self._done: list[str] = []
        self.lock: HostLock | None = None  # if set, scripts that change something check it

    async def open(self) -> asyncssh.SSHClientConnection:
        async with self._opening:
            if self._connection is None or self._connection.is_closed():
                try:
                    with traced("ssh", self.login.host, "logging in"):
                        self._connection = await log_in(self.login)
                except REACHING as error:
                    raise unreachable(self.name, self.login, error) from error
                self.connections += 1
            return self._connection

    async def close(self) -> None:
        await self._roots.settle()
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()
            await connection.wait_closed()
        await self._waiting.close()
        if self._spare is not None:
            await self._spare.close()

    async def run(
        self,
        doing: str,
        script: str,
        *arguments: str,
        stdin: Iterable[bytes] = (),
        patience: float = PATIENCE,
        changes: bool = True,
    ) -> bytes:
        """The output of the script. `doing` completes "failed while …" in errors.

        HostFailed if the script fails, takes longer than `patience` seconds after its input was
        sent, or the connection is lost. Sending lasts as long as the host accepts more. LockLost if
        the script changes something, and another etcdpilot has taken the lock.
        """
        if changes and self.lock is not None:
            await self.lock.require()
            script, arguments = CHECK + portable(script), (*self.lock.arguments, *arguments)
        elif changes:
            script = NO_CHECK + portable(script)
        async with self._traced_channel(doing):
            async with self._blamed(doing, patience):
                with closing(await self._begin(script, *arguments)) as running:
                    printed = await running.converse(stdin, patience)
            self._judge(doing, printed)
        self._done.append(doing)
        return printed.out

    async def pour(
        self,
        doing: str,
        script: str,
        *arguments: str,
        into: Callable[[bytes], None],
        absent: int = 0,
    ) -> bool:
        """Pass the output of a script that changes nothing to `into`, in pieces. HostFailed as for
        `run`. Returns False if the script ended with the status `absent`."""
        async with self._traced_channel(doing), self._blamed(doing, PATIENCE):
            with closing(await self._begin(script, *arguments)) as running:
                running.end_input()
                while piece := await asyncio.wait_for(running.read(), PATIENCE):
                    try:
                        await asyncio.to_thread(into, piece)
                    except OSError as error:
                        raise not_written_here(doing, error) from error
                printed = await running.converse((), PATIENCE)
        if absent and printed.status == absent:
            return False
        self._judge(doing, printed)
        return True

    @asynccontextmanager
    async def hold(self, doing: str, script: str, *arguments: str) -> AsyncIterator[None]:
        """Run a script that ends with its input, for the time of this block. HostFailed as for
        `run`."""
        async with self._traced_channel(doing):
            async with self._blamed(doing, PATIENCE):
                running = await self._begin(script, *arguments)
            try:
                yield
            finally:
                async with self._blamed(doing, PATIENCE):
                    with closing(running):
                        printed = await running.converse((), PATIENCE)
                self._judge(doing, printed)

    @asynccontextmanager
    async def _traced_channel(self, doing: str) -> AsyncIterator[None]:
        with traced("ssh", self.login.host, doing):
            async with self._channels:
                yield

    async def _begin(self, script: str, *arguments: str) -> RunningScript:
        process = await self._session()
        self.scripts += 1
        return RunningScript(process, script, *arguments)

    async def _session(self) -> Process:
        """Return a shell that waits for its script.

        If sshd's MaxSessions are in use, queue. Behind a slow script, such as a copy, take another
        connection if sshd allows one: the lock must be renewed meanwhile.
        """
        connection = await self.open()
        process = await self._waiting.take(connection)
        began = busy_at = time.monotonic()
        may_log_in = True
        while process is None:
            try:
                process = await self._roots.open(connection)
            except asyncssh.ChannelOpenError:
                if process := await self._waiting.take(connection, another=False):
                    break
                now = time.monotonic()
                is_busy = not all(each.is_closing() for each in self._sessions)
                busy_at = now if is_busy else busy_at
                if connection.is_closed() or now - busy_at > CHANNEL_SECONDS:
                    raise
                if is_busy and may_log_in and (self._spare or now - began > QUEUE_SECONDS):
                    self._spare = self._spare or Shell(self.name, self.login)
                    with suppress(HostFailed):
                        return await self._spare._session()
                    may_log_in = False
                await asyncio.sleep(0.02 if may_log_in else 0.5)
        self._sessions = [process, *(each for each in self._sessions if not each.is_closing())]
        return process

    @asynccontextmanager
    async def _blamed(self, doing: str, patience: float) -> AsyncIterator[None]:
        try:
            yield
        except NoRootShell as error:
            raise self._failed(doing, error.why, error.remedy) from error
        except Stalled as error:
            raise self._failed(
                doing,
                f"The transfer stalled: the host accepted no more data for {STALLED_SECONDS:.0f} s.",
                "Check the host and the connection to it, then run the same etcdpilot command again.",
            ) from error
        except TimeoutError as error:
            raise self._failed(
                doing,
                f"It took longer than {patience:.0f} s.",
                "Check the host, then run the same etcdpilot command again.",
            ) from error
        except (OSError, asyncssh.Error) as error:
            reason = printable(getattr(error, "reason", "") or str(error))
            is_connected = self._connection is not None and not self._connection.is_closed()
            if isinstance(error, asyncssh.ChannelOpenError) and is_connected:
                why = f"Its sshd refuses a session ({reason})."
                raise self._failed(doing, why, "Check `MaxSessions` in its sshd_config.") from error
            raise self._lost(doing, reason) from error

    def _judge(self, doing: str, printed: Printed) -> None:
        if printed.status is None:
            raise self._lost(doing, printed.ended)
        if printed.status == LOST and self.lock is not None:
            raise lock_lost_on(self.name, printed.err.decode(errors="replace").strip())
        if printed.status:
            output = printed.err.decode(errors="replace").strip()
            raise self._failed(
                doing,
                quoted(output)
                or f"The command on the host failed with exit code {printed.status} and printed no message.",
                "Correct the cause on the host, then run the same etcdpilot command again.",
            )

    def _lost(self, doing: str, why: str) -> HostFailed:
        done = f" Already done there: {', '.join(dict.fromkeys(self._done))}." if self._done else ""
        return self._failed(
            doing,
            f"The connection was lost{f' ({why})' if why else ''}.{done}",
            "Run the same command again. It continues where it stopped.",
        )

    def _failed(self, doing: str, why: str, remedy: Advice) -> HostFailed:
        host = "" if self.name == self.login.host else f" ({self.login.host})"
        return HostFailed(
            self.name,
            f"{self.name}{host} failed while {doing}.",
            why=why,
            remedy=remedy,
        )


def not_written_here(doing: str, error: OSError) -> HostFailed:
    return HostFailed(
        "this machine",
        f"This machine failed while {doing}.",
        why=f"{error.strerror or error}.",
        remedy="Correct that, then run the same command again.",
    )


def lock_lost_on(name: str, owner: str) -> LockLost:
    """`owner`: as printed by CHECK."""
    if owner == "nobody":
        why = f"The host of {name} does not hold it any more: the host has restarted, or another etcdpilot has taken over."
    else:
        why = f"The host of {name} is now locked by another etcdpilot: {printable(owner)}."
    return LockLost(STOPPED, why=why, remedy=CONTINUE)
