"""Opens a root shell before it is needed, so that the next script starts without a delay.

Opening a channel, requesting a shell and sending the script take three round trips, and sshd and
sudo have to start processes. With an open shell, a script takes one round trip.
"""

import asyncio
from contextlib import suppress

import asyncssh

from etcdpilot.hosts.connection.login_failures import NoRootShell
from etcdpilot.hosts.connection.root_shell import Process, RootShells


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
