"""A host that was declared lost is not waited for, until it answers."""

import asyncio
import socket
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.etcd.transport import dialer
from etcdpilot.hosts import lost_host_watch
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.errors import HostFailed

HOST = "127.0.0.2"
MEMBER = SimpleNamespace(
    name="m1",
    host=HOST,
    ssh=SimpleNamespace(port=22),
    advertise_client_urls=(f"http://{HOST}:2379",),
    advertise_peer_urls=(f"http://{HOST}:2380",),
)
CLUSTER = SimpleNamespace(
    machines=(MEMBER,), abilities=SimpleNamespace(uses_ssh=True), machine=lambda _: MEMBER
)


@pytest.fixture
def network(monkeypatch):
    network = SimpleNamespace(ports=set(), delay=0, sshd=(HOST, 22), log_in=AsyncMock())

    async def answers(_, port):
        return await asyncio.sleep(network.delay, port in network.ports)

    monkeypatch.setattr(lost_host_watch, "host_answers", answers)
    monkeypatch.setattr(lost_host_watch, "direct_sshd", lambda _: asyncio.sleep(0, network.sshd))
    monkeypatch.setattr(lost_host_watch, "ROUND_SECONDS", 0.005)
    return network


@pytest.fixture
async def hosts(network):
    hosts = ClusterHosts(CLUSTER, network.log_in)
    yield hosts
    await hosts.close()
    assert not dialer.WATCHED


@pytest.mark.parametrize("port", [22, 2379, 2380])
async def test_a_silent_host_gets_no_login_until_any_port_answers(hosts, network, port):
    await hosts.watch_lost(["m1"])
    with pytest.raises(HostFailed):
        await hosts.host("m1")
    assert dialer.is_mute(HOST, 2379) and not network.log_in.called
    network.ports.add(port)
    await hosts.probe_lost("m1")
    assert not dialer.is_mute(HOST, 2379)
    assert await hosts.host("m1") is network.log_in.return_value


async def test_a_host_that_answers_is_like_any_other(hosts, network):
    network.ports.add(22)
    await hosts.watch_lost(["m1"])
    assert not dialer.is_mute(HOST, 2379)


async def test_a_distant_host_is_noticed_in_the_background(hosts, network, monkeypatch):
    monkeypatch.setattr(lost_host_watch, "PAUSE_SECONDS", 0.01)
    await hosts.watch_lost(["m1"])
    assert dialer.is_mute(HOST, 2379)
    network.ports, network.delay = {22}, 0.1
    async with asyncio.timeout(30):
        while dialer.is_mute(HOST, 2379):
            await asyncio.sleep(0.01)


async def test_behind_a_jump_host_only_a_login_can_tell(hosts, network):
    network.sshd = None
    await hosts.watch_lost(["m1"])
    assert dialer.is_mute(HOST, 2379)
    await hosts.host("m1")
    assert not dialer.is_mute(HOST, 2379)


async def test_a_refused_connection_is_an_answer():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert await lost_host_watch.host_answers(*closed.getsockname())
