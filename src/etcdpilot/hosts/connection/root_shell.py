"""Opens a root shell over an SSH connection, and tests the way to it before it gets a script.

The login shell and sudo stand between sshd and that shell. After each of them, both outputs get a
mark of their own. The marks that arrive tell which layer has failed, in any language, and whether
the outputs are still separate. What precedes them, such as an `echo` in .bashrc, is dropped.
"""

import asyncio
import re
import socket
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import dataclass

import asyncssh

from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.connection import login_failures
from etcdpilot.hosts.connection.login_failures import NoRootShell
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.connection.sudo_password import SudoPassword, password_for
from etcdpilot.hosts.scripts.shell_words import command, line

Process = asyncssh.SSHClientProcess[bytes]

GREETING_SECONDS = 30.0
CLOSING_SECONDS = 5.0  # PAM delays its answer to a wrong password by up to 3 s
MOST_GREETING = 1 << 20  # bytes

LOGIN_OUT, LOGIN_ERR = b"\0login out\0", b"\0login err\0"
ROOT_OUT, ROOT_ERR = b"\0root out\0", b"\0root err\0"
NO_SUDO = b"\0no sudo\0"
PROMPT = "etcdpilot-asks-for-the-password"
# sudo replaces %p with the user whose password it wants, and uses this prompt for all questions.
WHOLE_PROMPT = re.compile(rf"{PROMPT}-of-([^:]*):")

# The login shell parses the next two scripts, and may be csh or fish. So they have no newline, no
# `!` and no double backslash. The locale keeps sudo's messages in English.
BECOME_ROOT = (
    r'printf "\0login out\0"; printf "\0login err\0" >&2; '
    r'[ "$(id -u)" = 0 ] && exec /bin/sh -c "$@"; '
    r'command -v sudo >/dev/null || { printf "\0no sudo\0"; exit 127; }; '
    r"export LC_ALL=C; "
)
# Reads a mark, then the script as one line, with `$n` instead of newlines. `read` stops at its end,
# so that the rest is the input of the script. The exit status follows the mark on the output,
# because a wrapper of the login may lose it, or print more. Under sudo's `noexec`, a shell starts,
# but can run no program.
WAIT_FOR_SCRIPT = (
    f"/bin/sh -c : || {{ echo {login_failures.NO_EXEC} >&2; exit 126; }}; "
    r'printf "\0root out\0"; printf "\0root err\0" >&2; n=$(printf "\n."); n=${n%.}; '
    r'read -r mark && IFS= read -r line || exit; (eval "$line"); printf "%s%03d" "$mark" "$?"'
)
STATUS_DIGITS = 3


def waiting_command(*, with_password: bool) -> str:
    """Return the command line of a root shell that waits for its script.

    Without a password, sudo must not ask: pam_faillock counts an unanswered question as a failure.
    """
    if with_password:
        through = BECOME_ROOT + f'exec sudo -S -p {PROMPT}-of-%p: /bin/sh -c "$@"'
    else:
        through = BECOME_ROOT + 'exec sudo -n /bin/sh -c "$@"'
    return command(WAIT_FOR_SCRIPT, through=through)


def script_lines(end_mark: bytes, script: str, *arguments: str) -> bytes:
    """Return what to send to a waiting shell, so that it runs this script."""
    text = line(command(script, *arguments)).encode(errors="surrogateescape")
    return b"%s\n%s\n" % (end_mark, text)


@dataclass
class Greeting:
    """What a session has printed before its script."""

    out: bytes = b""
    err: bytes = b""
    is_late: bool = False  # the session still runs, but the time for its marks is over

    @property
    def is_complete(self) -> bool:
        return ROOT_OUT in self.out and ROOT_ERR in self.err

    @property
    def is_merged(self) -> bool:
        return LOGIN_ERR in self.out or ROOT_ERR in self.out or LOGIN_OUT in self.err

    @property
    def prompts(self) -> int:
        return self.err.partition(LOGIN_ERR)[2].count(PROMPT.encode())

    @property
    def of_sudo(self) -> str:
        """Return what sudo has printed, without its prompts."""
        return WHOLE_PROMPT.sub("", self._after_login)

    @property
    def _after_login(self) -> str:
        printed = self.out.partition(LOGIN_OUT)[2] + self.err.partition(LOGIN_ERR)[2]
        return printed.decode(errors="replace")

    def other_question(self, user: str) -> NoRootShell | None:
        """Explain a failed dialog, if sudo has wanted something else than this user's password."""
        parts = WHOLE_PROMPT.split(self._after_login)
        owners, replies = parts[1::2], parts[2::2]
        if self.prompts > 1 and replies and not replies[0].strip():
            return login_failures.second_question(user)
        if owners and owners[0] not in (user, "%p"):
            return login_failures.other_password(user, owners[0])
        return None

    @property
    def wants_password(self) -> bool:
        """Tell whether `sudo -n` has failed for a reason that a password may cure."""
        has_sudo = LOGIN_OUT in self.out and NO_SUDO not in self.out
        if not has_sudo or ROOT_OUT in self.out or self.is_merged or self.is_late:
            return False
        return login_failures.needs_password(self.of_sudo)

    def failure(self, user: str) -> NoRootShell:
        """Name the layer that has kept this greeting from being complete."""
        if self.is_merged:
            return login_failures.merged_outputs(user)
        if LOGIN_OUT not in self.out:
            printed = (self.out + self.err).decode(errors="replace")
            return login_failures.of_login_shell(user, printed, is_late=self.is_late)
        if NO_SUDO in self.out:
            return login_failures.no_sudo(user)
        if ROOT_OUT in self.out:
            return login_failures.lost_errors(user)
        return login_failures.of_sudo(user, self.of_sudo, is_late=self.is_late)


class RootShells:
    """Opens the root shells of one login. sudo gets a password only after it has asked for one."""

    def __init__(self, login: SshLogin) -> None:
        self._login = login
        self._needs_password = False
        self._dialogs: set[asyncio.Task[Process]] = set()
        self._one_dialog = asyncio.Lock()
        self._is_closing = False

    async def open(self, connection: asyncssh.SSHClientConnection) -> Process:
        """Return a shell that waits for its script. Raises NoRootShell, or errors of asyncssh and
        of sockets."""
        user = connection.get_extra_info("username") or self._login.user
        if not self._needs_password:
            process, greeting = await greeted_session(connection, None)
            if greeting.is_complete and not greeting.is_merged:
                return process
            if not greeting.wants_password:
                raise greeting.failure(user)
            self._needs_password = True
        password = await password_for(self._login, user)
        # A dialog is never cut short: its verdict decides whether other hosts get the password.
        dialog = asyncio.create_task(self._open_with(password, connection, user))
        self._dialogs.add(dialog)
        dialog.add_done_callback(self._dialogs.discard)
        try:
            return await asyncio.shield(dialog)
        except asyncio.CancelledError:
            dialog.add_done_callback(close_unused)
            raise

    async def settle(self) -> None:
        """Finish the dialog with sudo before the connection closes, and begin no other."""
        self._is_closing = True
        if self._dialogs:
            await asyncio.wait(self._dialogs, timeout=CLOSING_SECONDS)
            await cancel_all(*self._dialogs)
        self._is_closing = False

    async def _open_with(
        self, password: SudoPassword, connection: asyncssh.SSHClientConnection, user: str
    ) -> Process:
        """Hold one dialog at a time, so that a password that has just changed fails only once."""
        account = f"{user}@{self._login.host}:{self._login.port}"
        async with self._one_dialog, password.turn_of(account):
            if self._is_closing:
                raise asyncssh.ConnectionLost("The connection is being closed.")
            process, greeting = await greeted_session(connection, password.secret)
            if greeting.is_complete and not greeting.is_merged:
                password.note_accepted(account, was_asked=greeting.prompts > 0)
                return process
            host, printed = self._login.host, greeting.of_sudo
            if greeting.prompts > 1 or login_failures.WRONG_PASSWORD.search(printed):
                raise password.note_rejected(
                    account, user, host, printed, greeting.other_question(user)
                )
            if greeting.prompts and not login_failures.follows_right_password(printed):
                password.note_doubt(host)
            raise greeting.failure(user)


def close_unused(dialog: asyncio.Task[Process]) -> None:
    if not dialog.cancelled() and dialog.exception() is None:
        dialog.result().close()


async def greeted_session(
    connection: asyncssh.SSHClientConnection, password: bytes | None
) -> tuple[Process, Greeting]:
    """Start a session and read its greeting. It stays open only if that is as it must be."""
    process = await new_session(connection, waiting_command(with_password=password is not None))
    greeting = Greeting()
    try:
        async with asyncio.timeout(GREETING_SECONDS):
            await read_greeting(connection, process, greeting, password)
    except TimeoutError:
        greeting.is_late = True
    finally:
        if not greeting.is_complete or greeting.is_merged:
            process.close()
    if connection.is_closed():
        raise asyncssh.ConnectionLost("The connection closed before the script began.")
    return process, greeting


async def read_greeting(
    connection: asyncssh.SSHClientConnection,
    process: Process,
    greeting: Greeting,
    password: bytes | None,
) -> None:
    """Read until the greeting is decided. Answer sudo's first question, and no second one."""
    async with aclosing(printed_pieces(process)) as pieces:
        async for is_error, piece in pieces:
            if is_error:
                greeting.err += piece
            else:
                greeting.out += piece
            if greeting.is_complete or greeting.is_merged or greeting.prompts > 1:
                return
            if len(greeting.out) + len(greeting.err) > MOST_GREETING:
                return
            if greeting.prompts and password is not None:
                process.stdin.write(password + b"\n")
                password = None
            acknowledge_at_once(connection)


async def printed_pieces(process: Process) -> AsyncGenerator[tuple[bool, bytes]]:
    """Yield what arrives on either output, and whether it is on standard error, until both end."""
    streams = {False: process.stdout, True: process.stderr}
    reads = {asyncio.ensure_future(streams[x].read(MOST_GREETING)): x for x in streams}
    try:
        while reads:
            done, _ = await asyncio.wait(reads, return_when=asyncio.FIRST_COMPLETED)
            for read in done:
                is_error = reads.pop(read)
                if piece := read.result():
                    yield is_error, piece
                    reads[asyncio.ensure_future(streams[is_error].read(MOST_GREETING))] = is_error
    finally:
        await cancel_all(*reads)


async def new_session(connection: asyncssh.SSHClientConnection, command_line: str) -> Process:
    """Raise OSError or asyncssh.Error if sshd starts none."""
    asyncio.get_running_loop().call_soon(acknowledge_at_once, connection)
    try:
        process = await connection.create_process(command_line, encoding=None, request_pty=False)
    except (AssertionError, AttributeError) as error:
        # asyncssh raises these if the connection has just ended.
        if not connection.is_closed():
            raise
        raise asyncssh.ConnectionLost(
            "The connection closed while a channel was being opened."
        ) from error
    acknowledge_at_once(connection)
    return process


def acknowledge_at_once(connection: asyncssh.SSHClientConnection) -> None:
    """sshd sends a small packet only after the one before was acknowledged (Nagle's algorithm).
    Without an immediate acknowledgement, each takes 43 ms."""
    wire = connection.get_extra_info("socket")  # None behind a jump host
    if wire is not None and hasattr(socket, "TCP_QUICKACK"):
        with suppress(OSError):
            wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)


# Opens a root shell before it is needed, so that the next script starts without a delay.
#
# Opening a channel, requesting a shell and sending the script take three round trips, and sshd and
# sudo have to start processes. With an open shell, a script takes one round trip.


class PreopenedShell:
    """Keeps one waiting shell, on the connection that was used last."""

    def __init__(self, shells: RootShells) -> None:
        self._shells = shells
        self._opening: asyncio.Task[Process | None] | None = None
        self._on: asyncssh.SSHClientConnection | None = None

    async def take(
        self, connection: asyncssh.SSHClientConnection, *, another: bool = True
    ) -> Process | None:
        """The waiting shell, or None. Opens the next one in the background."""
        opening, on = self._opening, self._on
        self._opening, self._on = (
            asyncio.create_task(self._opened(connection)) if another else None,
            connection,
        )
        if opening is None or on is not connection:
            return None
        process = await opening
        return None if process is None or process.is_closing() else process

    async def close(self) -> None:
        """Called after its connection was closed."""
        opening, self._opening = self._opening, None
        if opening is not None:
            opening.cancel()
            with suppress(asyncio.CancelledError):
                await opening

    async def _opened(self, connection: asyncssh.SSHClientConnection) -> Process | None:
        """None if that fails. The next script then tries it again, and reports why."""
        try:
            return await self._shells.open(connection)
        except OSError, asyncssh.Error, NoRootShell:
            return None
