"""Opens a root shell before it is needed, so that the next script starts without a delay.

Opening a channel, requesting a shell and sending the script take three round trips, and sshd and
sudo have to start processes. With an open shell, a script takes one round trip.
"""

import asyncio
import socket
from contextlib import suppress

import asyncssh

from etcdpilot.hosts.shell_words import command, line

# On both outputs, after all that the login shell and sudo print, such as an `echo` in .bashrc.
BEGIN = b"\0etcdpilot\0"
# Reads the script as one line, with `$n` instead of newlines. `read` stops at its end, so that the
# rest is the input of the script. The login shell parses this text, and may be csh or fish. So it
# has no newline, no `!` and no double backslash.
WAIT_FOR_IT = (
    r'printf "\0etcdpilot\0"; printf "\0etcdpilot\0" >&2; n=$(printf "\n."); n=${n%.}; '
    'IFS= read -r line && eval "$line"'
)
WAITING_SHELL = command(WAIT_FOR_IT, become_root=True)

Process = asyncssh.SSHClientProcess[bytes]


def script_line(script: str, *arguments: str) -> bytes:
    """What to send to a waiting shell, so that it runs this script."""
    return line(command(script, *arguments)).encode(errors="surrogateescape") + b"\n"


class PreopenedShell:
    """Keeps one waiting shell, on the connection that was used last."""

    def __init__(self) -> None:
        self._opening: asyncio.Task[Process | None] | None = None
        self._on: asyncssh.SSHClientConnection | None = None

    async def take(
        self, connection: asyncssh.SSHClientConnection, *, another: bool = True
    ) -> Process | None:
        """The waiting shell, or None. Opens the next one in the background."""
        opening, on = self._opening, self._on
        self._opening, self._on = (
            asyncio.create_task(opened(connection)) if another else None,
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


async def opened(connection: asyncssh.SSHClientConnection) -> Process | None:
    """None if the host refuses another channel."""
    try:
        return await waiting_shell(connection)
    except (OSError, asyncssh.Error):
        return None


async def waiting_shell(connection: asyncssh.SSHClientConnection) -> Process:
    """A root shell that waits for its script. Raises OSError or asyncssh.Error."""
    # sshd sends its answer in two packets, and the second one only after the first was acknowledged
    # (Nagle's algorithm). Without an immediate acknowledgement, this takes 43 ms.
    asyncio.get_running_loop().call_soon(acknowledge_at_once, connection)
    try:
        return await connection.create_process(WAITING_SHELL, encoding=None, request_pty=False)
    except (AssertionError, AttributeError) as error:
        # asyncssh raises these if the connection has just ended.
        if not connection.is_closed():
            raise
        raise asyncssh.ConnectionLost(
            "The connection closed while a channel was being opened."
        ) from error


def acknowledge_at_once(connection: asyncssh.SSHClientConnection) -> None:
    wire = connection.get_extra_info("socket")  # None behind a jump host
    if wire is not None and hasattr(socket, "TCP_QUICKACK"):
        with suppress(OSError):
            wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
