"""Keeps the other users of this machine out of ports on loopback.

Everybody can connect to such a port, but Linux reports whose socket the other end is.
"""

import asyncio
import os
import socket
import sys
from asyncio.trsock import TransportSocket
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from pathlib import Path

TABLES = Path("/proc/net")
ESTABLISHED = "01"  # in these tables


async def private_server(
    serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]],
    begin: Callable[[Awaitable[None]], object],
) -> asyncio.Server:
    """Listen on a free port, and `serve` only this user's programs. `begin` makes the task of each
    connection. A system that reports no users, such as macOS, serves everybody."""

    async def admit(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = writer.get_extra_info("socket")
        with closing(writer):
            # The tables of a busy machine are long, and the event loop has locks to renew.
            if not knows_users or await asyncio.to_thread(user_of, connection) == os.geteuid():
                await serve(reader, writer)

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        begin(admit(reader, writer))

    listener = socket.create_server(("127.0.0.1", 0))
    knows_users = lists_sockets()  # only once, so that a lookup that fails later admits nobody
    return await asyncio.start_server(accept, sock=listener)


def lists_sockets() -> bool:
    """Tell whether the table has a row, which it must while we listen."""
    try:
        with (TABLES / "tcp").open() as table:
            table.readline()  # the heading
            return bool(table.readline())
    except FileNotFoundError, PermissionError:
        return False


def user_of(connection: TransportSocket | socket.socket) -> int | None:
    """The user whose program has opened this connection to the server. None if the system does not
    say, as on macOS, or if it is closed: then it would count as one of root, or of another user who
    has got its port."""
    try:
        ends = kernel_address(*connection.getpeername()), kernel_address(*connection.getsockname())
        user = user_between(*ends)
        connection.getpeername()  # fails if it was closed before
    except OSError:
        return None
    return user


def user_between(client: str, server: str) -> int | None:
    for name in ("tcp", "tcp6"):
        with suppress(OSError), (TABLES / name).open() as connections:
            for line in connections:
                words = line.split()
                is_this = words[1].endswith(client) and words[2].endswith(server)
                if is_this and words[3] == ESTABLISHED:
                    return int(words[7])
    return None


def kernel_address(host: str, port: int) -> str:
    """As in /proc/net/tcp, and at the end of an IPv4 address in /proc/net/tcp6. The port alone is
    not enough: another user can use the same one of 127.0.0.2."""
    number = int.from_bytes(socket.inet_aton(host), sys.byteorder)
    return f"{number:08X}:{port:04X}"
