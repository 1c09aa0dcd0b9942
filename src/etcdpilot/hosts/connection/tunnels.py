"""Opens TCP connections from a host, through its sshd."""

import asyncio
import errno
import os
import socket
from collections.abc import Awaitable
from contextlib import closing, suppress
from typing import Any

import asyncssh

from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.connection.shell import Shell
from etcdpilot.libs.private_ports import private_server
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.client_path_results import NO_FORWARDING
from etcdpilot.model.state.locks import printable

PIECE = 1 << 16
CONNECTION_LOST = "the SSH connection was lost"
Channel = tuple[asyncssh.SSHReader[bytes], asyncssh.SSHWriter[bytes]]


class Forwarding:
    """Holds the forwarded connections of one host, and the local ports that lead to them."""

    def __init__(self, shell: Shell) -> None:
        self._shell = shell
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Future[Any]] = set()
        self._login: asyncio.Future[asyncssh.SSHClientConnection] | None = None

    async def listen(self, host: str, port: int) -> int:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with suppress(OSError):  # the client sees a closed connection
                await carry(await self._channel(host, port), reader, writer)

        server = await private_server(serve, self._begin)
        self._servers.append(server)
        return int(server.sockets[0].getsockname()[1])

    async def socket_to(self, host: str, port: int) -> socket.socket:
        channel = await self._channel(host, port)
        ours, theirs = socket.socketpair()

        async def serve() -> None:
            await carry(channel, *await asyncio.open_connection(sock=ours))

        self._begin(serve())
        return theirs

    async def probe(self, host: str, port: int, seconds: float) -> str | None:
        connection = await self._shell.open()
        try:
            async with asyncio.timeout(seconds):
                _, to = await connection.open_connection(host, port)
        except TimeoutError:
            return f"no answer within {seconds:g} s"
        except asyncssh.ChannelOpenError as error:
            return None if is_prohibited(error) else error.reason
        except OSError, asyncssh.Error:
            return CONNECTION_LOST
        to.close()
        return ""

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        await cancel_all(*self._tasks)

    async def _channel(self, host: str, port: int) -> Channel:
        """A new login, as after a reboot, goes on although a probe gives up before its end."""
        if self._login is None or self._login.done():
            self._login = self._begin(self._shell.open())
        try:
            connection = await asyncio.shield(self._login)
            return await connection.open_connection(host, port)
        except asyncssh.ChannelOpenError as error:
            if is_prohibited(error):
                raise ConnectionAbortedError(NO_FORWARDING) from error
            raise as_of_socket(error.reason) from error
        except (HostFailed, asyncssh.Error) as error:
            raise OSError(f"the SSH connection to {self._shell.name} was lost") from error

    def _begin[Value](self, work: Awaitable[Value]) -> asyncio.Future[Value]:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Future[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # asyncio would print that of a login for which nobody waits


def is_prohibited(error: asyncssh.ChannelOpenError) -> bool:
    return error.code == asyncssh.OPEN_ADMINISTRATIVELY_PROHIBITED


async def carry(
    channel: Channel, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    there, to = channel
    with closing(writer), closing(to), suppress(OSError, asyncssh.Error):
        await asyncio.gather(pump(reader, to), pump(there, writer))


async def pump(
    reader: asyncio.StreamReader | asyncssh.SSHReader[bytes],
    writer: asyncio.StreamWriter | asyncssh.SSHWriter[bytes],
) -> None:
    while piece := await reader.read(PIECE):
        writer.write(piece)
        await writer.drain()
    if writer.can_write_eof():
        writer.write_eof()


def as_of_socket(reason: str) -> OSError:
    """sshd passes on only the words of its operating system."""
    for number in (errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ETIMEDOUT):
        if reason == os.strerror(number):
            return OSError(number, reason)
    if "name" in reason.lower():
        return socket.gaierror(socket.EAI_NONAME, printable(reason))
    return OSError(printable(reason))
