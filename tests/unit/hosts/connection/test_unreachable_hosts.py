"""Messages for hosts that cannot be reached over SSH. tests/hosts/test_ssh.py has real causes."""

from __future__ import annotations

import asyncio
import socket
from typing import Any

import asyncssh
import pytest

from etcdpilot.hosts.connection.login_failures import unreachable
from etcdpilot.hosts.connection.root_shell import new_session
from etcdpilot.hosts.connection.ssh_login import SshLogin


@pytest.mark.parametrize(
    ("code", "why"),
    [
        (socket.EAI_NONAME, "The name web.example.test cannot be resolved."),
        (socket.EAI_AGAIN, "No DNS server answered for web.example.test."),
    ],
)
def test_an_unknown_host_name_and_an_unavailable_name_server_are_distinguished(
    code: int, why: str
) -> None:
    failed = unreachable(
        "web", SshLogin(host="web.example.test"), socket.gaierror(code, "as the resolver words it")
    )
    assert failed.why == why


@pytest.mark.parametrize(
    ("error", "in_the_file", "option"),
    [
        (asyncssh.PermissionDenied("no"), "identity: PATH", "--identity"),
        (asyncssh.HostKeyNotVerifiable("no"), "host-keys: accept-new", "--accept-new-host-keys"),
    ],
)
def test_a_refused_login_names_the_setting_to_change(
    error: Exception, in_the_file: str, option: str
) -> None:
    failed = unreachable("web", SshLogin(host="web.example.test"), error)
    assert f"`{in_the_file}` below hosts.ssh" in str(failed.remedy)
    assert f"`etcdpilot init {option}" in str(failed.remedy)


async def test_a_host_that_closes_before_the_login_gets_the_usual_causes() -> None:
    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"SSH-2.0-test\r\n")
        writer.write_eof()
        await reader.read()
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        with pytest.raises(asyncssh.Error) as failed:
            await asyncssh.connect(*server.sockets[0].getsockname(), config=None, known_hosts=None)
    assert "no encryption" in unreachable("web", SshLogin(host="web"), failed.value).why


class EndedConnection:
    """Behaves like a connection of asyncssh that ends while a channel is being opened."""

    def __init__(self, error: type[Exception]) -> None:
        self.error = error

    def get_extra_info(self, name: str) -> None:
        return None

    def is_closed(self) -> bool:
        return True

    async def create_process(self, *_: Any, **__: Any) -> None:
        raise self.error


@pytest.mark.parametrize("error", [AttributeError, AssertionError])
async def test_a_connection_that_ends_early_is_not_reported_as_a_bug(
    error: type[Exception],
) -> None:
    with pytest.raises(asyncssh.ConnectionLost):
        await new_session(EndedConnection(error), "true")
