"""Does TLS for gRPC, whose own library fails with certificates that etcd accepts: P-521, Ed25519,
and RSA without the usage "digital signature".

gRPC speaks plain HTTP/2 to a Unix socket, and a thread passes it on with Python's TLS. Whoever can
open that socket has our client certificate, so only this user can.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import ssl
import tempfile
import threading
from contextlib import ExitStack, suppress
from copy import replace
from pathlib import Path

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.model.unreachable import RELAY_NAME

LONGEST_DIRECTORY = 70  # the path of a socket has at most 104 bytes on macOS
PIECE = 256 * 1024
# A TLS alert. Newer releases of etcd do not log a handshake that is only closed.
USER_CANCELED = bytes.fromhex("15 0303 0002 02 5a")
CONNECT_SECONDS = 20.0  # gRPC gives up earlier


class TlsRelay:
    """Leads to one endpoint, whose certificate must have `name`. It has its own thread, because
    gRPC's pings must be answered while the caller's event loop is busy."""

    def __init__(self, endpoint: Endpoint, context: ssl.SSLContext, name: str) -> None:
        """Raise OSError if there is no place for the socket."""
        self._endpoint, self._context, self._name = endpoint, context, name
        with ExitStack() as stack:
            self._listener, self.path = private_listener(stack)
            self._loop = asyncio.new_event_loop()
            self._resources = stack.pop_all()
        self._is_closed = asyncio.Event()
        threading.Thread(target=self._run, name="etcdpilot-tls", daemon=True).start()

    def close(self) -> None:
        """Call this after the channels are closed: the path may soon mean something else."""
        with suppress(RuntimeError):  # closed before
            self._loop.call_soon_threadsafe(self._is_closed.set)
        self._resources.close()

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._serve())

    async def _serve(self) -> None:
        server = await asyncio.start_unix_server(self._relay, sock=self._listener, limit=PIECE)
        await self._is_closed.wait()
        server.close()

    async def _relay(self, requests: asyncio.StreamReader, to_grpc: asyncio.StreamWriter) -> None:
        """No byte passes before the server is verified. After a failure, gRPC only sees a closed
        connection, and `find_connection_problem` names the cause."""
        host, port = self._endpoint.host, self._endpoint.port
        with ExitStack() as stack, suppress(OSError, asyncio.CancelledError):
            stack.callback(to_grpc.close)
            async with asyncio.timeout(CONNECT_SECONDS):
                answers, to_etcd = await dialer.connect(
                    host, port, ssl=self._context, server_hostname=self._name, limit=PIECE
                )
            stack.callback(to_etcd.transport.abort)
            ways = (pass_on(requests, to_etcd), pass_on(answers, to_grpc))
            tasks = [asyncio.create_task(way) for way in ways]
            for task in tasks:
                stack.callback(task.cancel)
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)


async def sign_failed_handshakes(endpoint: Endpoint) -> None:
    """Leave a line in the member's log, by which `doctor` knows whose gRPC has just failed."""
    hello = dialer.client_hello(replace(endpoint, name=RELAY_NAME))
    await dialer.answer_to(hello + USER_CANCELED, endpoint, 1.0)


async def pass_on(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while piece := await reader.read(PIECE):
            writer.write(piece)
            await writer.drain()


def private_listener(stack: ExitStack) -> tuple[socket.socket, str]:
    """Return a socket in a directory with mode 0700, and a path that lasts as long as `stack`.

    On Linux, the directory is deleted at once, and the path is that of an open file. So a killed
    process leaves nothing, and nobody can take the name after /tmp was cleaned.
    """
    is_short = len(tempfile.gettempdirb()) <= LONGEST_DIRECTORY
    directory = tempfile.mkdtemp(prefix="etcdpilot-", dir=None if is_short else "/tmp")
    with ExitStack() as named:
        named.callback(shutil.rmtree, directory, ignore_errors=True)
        path = f"{directory}/tls"
        listener = socket.create_server(path, family=socket.AF_UNIX)
        Path(path).chmod(0o600)
        if hasattr(os, "O_PATH") and Path("/proc/self/fd").is_dir():
            descriptor = os.open(path, os.O_PATH)
            stack.callback(os.close, descriptor)
            return listener, f"/proc/self/fd/{descriptor}"
        stack.push(named.pop_all())
    return listener, path
