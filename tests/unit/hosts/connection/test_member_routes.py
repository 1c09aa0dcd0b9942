"""A tunnel is opened if SSH works and the client port does not, and only then."""

import errno
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.etcd.transport import dialer
from etcdpilot.hosts import member_routes
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.connection import route_hints
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.model.errors import HostFailed

FILE = "name: prod\netcd: {version: 3.6.18}\nmembers: [{name: a, host: 192.0.2.1}]"
OPEN = (None, Mock(wait_closed=AsyncMock()))
REFUSED, UNROUTED = ConnectionRefusedError(), OSError(errno.ENETUNREACH, "")


@pytest.fixture
async def routes_with(monkeypatch):
    """`from_here`: what the direct connections give. The last one repeats."""
    host = AsyncMock(SshHost, shell=Mock(run=AsyncMock(return_value=b"open")))
    hosts = ClusterHosts(load(FILE).spec, AsyncMock(return_value=host))
    monkeypatch.setattr(route_hints, "has_jump", lambda _: False)
    monkeypatch.setattr(member_routes, "SILENT_SECONDS", 60)

    async def opened(from_here, from_host):
        monkeypatch.setattr(
            dialer, "connect", AsyncMock(side_effect=from_here + from_here[-1:] * 9)
        )
        host.why_it_does_not_reach.return_value = from_host
        await hosts.routes.open()
        return hosts

    yield opened
    await hosts.close()
    assert not dialer.FORWARDS


@pytest.mark.parametrize(
    ("from_here", "from_host", "has_tunnel"),
    [
        pytest.param([REFUSED], "", True, id="a firewall rejects"),
        pytest.param([UNROUTED], "Connection refused", True, id="stopped behind NAT"),
        pytest.param([REFUSED], "Connection refused", False, id="stopped"),
        pytest.param([REFUSED, OPEN], "", False, id="just started"),
        pytest.param([UNROUTED], "No route to host", False, id="a wrong address"),
    ],
)
async def test_the_views_from_here_and_from_the_host_decide(
    routes_with, from_here, from_host, has_tunnel
):
    routes = (await routes_with(from_here, from_host)).routes
    assert bool(routes.tunnels) == bool(routes.needed) == has_tunnel


async def test_a_direct_route_needs_no_login_and_its_failure_is_not_hidden(routes_with):
    hosts = await routes_with([OPEN, REFUSED], "")
    assert hosts.login_to("a") is None
    await hosts.host("a")
    await hosts.routes.try_all(["a"])
    assert not hosts.routes.tunnels


async def test_refused_forwarding_ends_the_wait_for_a_member(routes_with):
    routes = (await routes_with([REFUSED], None)).routes
    with pytest.raises(HostFailed, match="refuses TCP forwarding"):
        routes.require(["a"], waited=60)


def test_a_jump_host_is_noticed_in_what_the_systems_file_includes(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(route_hints, "SYSTEM_FILE", tmp_path / "ssh_config")
    (tmp_path / "ssh_config").write_text("Include *.conf\n")
    (tmp_path / "a.conf").write_text("ProxyCommand /usr/lib/systemd/systemd-ssh-proxy %h %p\n")
    assert not route_hints.has_jump(load(FILE).spec.members[0])
    (tmp_path / "b.conf").write_text("ProxyJump bastion\n")
    assert route_hints.has_jump(load(FILE).spec.members[0])
