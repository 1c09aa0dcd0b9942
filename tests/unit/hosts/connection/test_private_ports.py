"""Tunnels over SSH and to pods serve only the user who has opened them."""

import asyncio
import os
import re
import socket
import sys
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

import etcdpilot
from etcdpilot.hosts.connection.tunnels import Forwarding
from etcdpilot.kube.port_forward import PodRoutes
from etcdpilot.libs import private_ports

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the user")


@pytest.fixture(params=["ssh", "pod"])
async def tunnel(request):
    """`open` returns its port. The far end says hello, and `dial` counts its connections."""
    read = AsyncMock(side_effect=[b"hello", b""])
    far = SimpleNamespace(read=read, close=AsyncMock())
    if request.param == "pod":
        dial = AsyncMock(return_value=far)
        routes = PodRoutes(SimpleNamespace(forward=dial), "n", {}, {})
        listen = AsyncMock(side_effect=lambda: routes.address_for("etcd-0.etcd.n.svc", 2379)[1])
        yield SimpleNamespace(open=listen, dial=dial)
        routes.close()
    else:
        to = SimpleNamespace(close=lambda: None, can_write_eof=lambda: False)
        dial = AsyncMock(return_value=(far, to))
        login = AsyncMock(return_value=SimpleNamespace(open_connection=dial))
        forwarding = Forwarding(SimpleNamespace(open=login))
        yield SimpleNamespace(open=lambda: forwarding.listen("etcd", 2379), dial=dial)
        await forwarding.close()


async def greeting(port, client=None):
    client = client or socket.socket()
    client.connect(("127.0.0.1", port))
    reader, writer = await asyncio.open_connection(sock=client)
    with closing(writer), suppress(ConnectionResetError):
        return await reader.read()
    return b""


def socket_of_another_user(monkeypatch):
    """Only root can make one. Otherwise, the tunnel takes itself for somebody else."""
    if os.geteuid():
        monkeypatch.setattr(private_ports, "os", SimpleNamespace(geteuid=lambda: 0))
        return socket.socket()
    os.seteuid(65534)
    try:
        return socket.socket()
    finally:
        os.seteuid(0)


@on_linux
async def test_a_tunnel_forwards_nothing_for_another_user(tunnel, monkeypatch):
    port = await tunnel.open()
    with monkeypatch.context() as meanwhile:
        assert await greeting(port, socket_of_another_user(meanwhile)) == b""
    tunnel.dial.assert_not_called()
    assert await greeting(port) == b"hello"


@on_linux
async def test_a_failed_lookup_admits_nobody(tunnel, monkeypatch, tmp_path):
    port = await tunnel.open()
    monkeypatch.setattr(private_ports, "TABLES", tmp_path)
    assert await greeting(port) == b""
    tunnel.dial.assert_not_called()


async def test_a_child_process_is_served(tunnel):
    address = ("127.0.0.1", await tunnel.open())
    program = f"import socket; assert socket.create_connection({address}).recv(5) == b'hello'"
    child = await asyncio.create_subprocess_exec(sys.executable, "-S", "-c", program)
    assert await child.wait() == 0


@pytest.mark.parametrize("has_heading", [False, True])
async def test_a_system_that_lists_no_sockets_has_tunnels(
    tunnel, monkeypatch, tmp_path, has_heading
):
    monkeypatch.setattr(private_ports, "TABLES", tmp_path)
    if has_heading:
        (tmp_path / "tcp").write_text("sl local_address rem_address st\n")
    assert await greeting(await tunnel.open()) == b"hello"


def test_no_other_module_listens():
    """A new one that forwards needs `private_server`."""
    package = Path(etcdpilot.__file__).parent
    listens = re.compile(
        r"\b(start|create)_(unix_)?server\(|\.forward_(local|socks)|\.listen\(\d*\)"
    )
    files = (each for each in package.rglob("*.py") if listens.search(each.read_text()))
    assert {str(each.relative_to(package)) for each in files} == {
        "libs/private_ports.py",
        "etcd/transport/tls_relay.py",  # has no port, but a Unix socket with mode 0600
        "features/dashboard/logins_and_sessions.py",  # only finds a free port
        "hosts/setup/probe_listener.py",  # gives a fixed answer
    }
