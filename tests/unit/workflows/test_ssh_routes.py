"""An address that is meant for a host never leads to an etcd on this machine, or on a third one."""

from copy import replace
from datetime import UTC, datetime
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.channels import tls_for
from etcdpilot.etcd.transport.dialer import NOWHERE
from etcdpilot.hosts import cluster_hosts
from etcdpilot.hosts.connection import route_hints
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.member_routes import needs_tunnels
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.observing.installed import routes
from etcdpilot.observing.installed.container_members import port_bindings
from etcdpilot.observing.installed.routes import HostAddresses
from etcdpilot.pki.authority import issue, make_authority
from etcdpilot.workflows.clients.etcdctl_run import tunnelled_url
from etcdpilot.workflows.context.over_ssh import (
    HostFindings,
    common_credentials,
    require_routes,
    with_exceptions,
)
from etcdpilot.workflows.context.own_listeners import own_listener
from etcdpilot.workflows.context.ssh_routes import SshRoutes

HOST, SECOND, CONTROLLER, THIRD = "192.0.2.1", "192.0.2.2", "192.0.2.8", "192.0.2.9"
BRIDGE = "198.51.100.1"  # both machines have it, as they have Docker's
NAMES = {"localhost": "::1", "alias": "127.0.1.1", "db": HOST, "me": CONTROLLER, "etcd": THIRD}
ROUTED = HostAddresses(HOST, frozenset({HOST, SECOND, BRIDGE}))
BEHIND_JUMP_HOST = replace(ROUTED, login="")
BEHIND_LOCAL_PORT = replace(ROUTED, login="127.0.0.1")
BEHIND_GATEWAY = replace(ROUTED, login=THIRD)
MACHINE = LocalMachine()


@pytest.fixture(autouse=True)
def network(monkeypatch):
    for module in (routes, route_hints):
        monkeypatch.setattr(module, "resolve", lambda host: [NAMES.get(host, host)])
    monkeypatch.setattr(routes, "is_here", lambda host: host in (CONTROLLER, BRIDGE))


def member(url, manager=PLAIN):
    options = {"advertise-client-urls": f"{url}:2379", "listen-client-urls": "http://0.0.0.0:2379"}
    return InstalledMember("etcd", options, manager, LogSource(), MACHINE)


def container(url, published_at="", target="2379/tcp", address="198.51.100.2"):
    bindings = port_bindings({target: [{"HostIp": published_at, "HostPort": "12379"}]})
    return member(url, Engine(address=address, bindings=bindings))


def without_forwarding(installed, addresses):
    require_routes([installed], [HostFindings(MACHINE, (installed,), {}, addresses)])
    return dialer.by_way_of(SshRoutes([installed], {MACHINE.name: addresses}, None))


def dialled(url):
    endpoint = dialer.near(Endpoint.parse(url))
    return endpoint.host, endpoint.port


@pytest.mark.parametrize(
    ("installed", "addresses", "expected"),
    [
        (container("http://127.0.0.1"), ROUTED, (HOST, 12379)),
        (container("http://etcd", SECOND), ROUTED, (SECOND, 12379)),
        (container("http://127.0.0.1", address=""), ROUTED, NOWHERE),
        (container("https://etcd", target="1/tcp", address=THIRD), ROUTED, (THIRD, 2379)),
        (member("http://db"), ROUTED, (HOST, 2379)),
        (member(f"http://{SECOND}"), ROUTED, (SECOND, 2379)),
        (member(f"https://{HOST}"), BEHIND_JUMP_HOST, (HOST, 2379)),
        (
            member("http://me"),
            HostAddresses(CONTROLLER, frozenset({CONTROLLER})),
            (CONTROLLER, 2379),
        ),
    ],
)
def test_a_member_is_reached_at_an_address_of_its_host(installed, addresses, expected):
    with without_forwarding(installed, addresses):
        assert dialled(installed.options["advertise-client-urls"]) == expected


@pytest.mark.parametrize(
    ("installed", "addresses"),
    [
        (container("http://127.0.0.1", target="2380/tcp"), ROUTED),
        (container("http://127.0.0.1", target="2379/udp"), ROUTED),
        (container("http://127.0.0.1", "127.0.0.1"), ROUTED),
        (container("http://127.0.0.1", BRIDGE), ROUTED),
        (container("http://127.0.0.1"), BEHIND_LOCAL_PORT),
        (container("http://127.0.0.1"), BEHIND_GATEWAY),
        (container("http://etcd", target="1/tcp", address=THIRD), ROUTED),
        (container("https://etcd", target="1/tcp"), ROUTED),
        (member("http://0.0.0.0"), ROUTED),
        (member("https://localhost"), ROUTED),
        (member("https://alias"), ROUTED),
        (member("https://[::ffff:127.0.0.1]"), ROUTED),
        (member("https://me"), ROUTED),
        (member("http://etcd"), ROUTED),
        (member(f"http://{BRIDGE}"), ROUTED),
        (member(f"http://{HOST}"), BEHIND_JUMP_HOST),
    ],
)
def test_a_member_whose_address_may_lead_elsewhere_is_refused(installed, addresses):
    with pytest.raises(HostFailed) as failed:
        without_forwarding(installed, addresses)
    assert "AllowTcpForwarding" in failed.value.remedy


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "0.0.0.0", "alias", "me", BRIDGE])
async def test_no_endpoint_or_entry_of_the_member_list_leads_to_this_machine(host):
    with without_forwarding(member("http://db"), ROUTED):
        assert dialled(host) == NOWHERE
        with pytest.raises(ConnectionAbortedError, match="does not forward"):
            await dialer.connect(host, 2379)


def test_members_on_other_hosts_are_reached_but_not_the_names_of_other_containers():
    with without_forwarding(member("http://db"), ROUTED):
        assert dialled("etcd") == (THIRD, 2379)
    with without_forwarding(container("http://127.0.0.1"), ROUTED):
        assert dialled("etcd") == NOWHERE


@pytest.mark.parametrize("address", ["127.0.0.1", "localhost", "alias"])
async def test_a_member_of_a_cluster_file_is_not_looked_for_here_while_its_host_is_off(address):
    async def connect(_):
        raise HostFailed("a", "It is off.")

    wanted = load("name: prod\netcd: {version: 3.6.18}\nmembers: [{name: a, host: db}]").spec
    url = f"http://{address}:2379"
    wanted = replace(wanted, members=(replace(wanted.members[0], advertise_client_urls=(url,)),))
    hosts = cluster_hosts.ClusterHosts(wanted, connect)

    await hosts.routes.open(may_run=False)

    assert await needs_tunnels(wanted, probes=False)
    assert dialled(tunnelled_url(url, hosts.routes.tunnels.get("a"))) == NOWHERE


async def test_a_member_on_this_machine_needs_no_login_to_be_reached_by_its_name(monkeypatch):
    monkeypatch.setattr(route_hints.socket, "gethostname", lambda: "alias.example")
    monkeypatch.setattr(route_hints, "has_jump", lambda member: False)
    wanted = load("name: prod\netcd: {version: 3.6.18}\nmembers: [{name: a, host: alias}]").spec
    hosts = cluster_hosts.ClusterHosts(wanted, AsyncMock(side_effect=HostFailed("a", "No key.")))

    await hosts.routes.open(may_run=False)

    assert not hosts.routes.tunnels and not await needs_tunnels(wanted, probes=False)


@pytest.mark.parametrize(("advertised", "expected"), [(THIRD, (HOST, 2379)), (SECOND, None)])
async def test_a_member_that_advertises_another_machine_is_asked_on_its_own(advertised, expected):
    machine = AsyncMock()
    machine.host.shell.open.return_value = Mock(get_extra_info=lambda _: (HOST, 22))
    machine.run.return_value = f"own\0{HOST} {SECOND}\0meant\0{advertised}\0".encode()
    listener = await own_listener(member(f"http://{advertised}"), machine, is_answered=True)
    assert (listener and listener.inner) == expected


async def test_the_newest_ca_serves_only_for_the_host_that_has_it(monkeypatch):
    def issued(day):
        now = datetime(2026, 1, day, tzinfo=UTC)
        ca = make_authority(AuthoritySpec("ca", "ca"), now)
        leaf = issue(ca, CertificateSpec.of_client("root"), now)
        return TlsCredentials(ca.certificate_pem, leaf.certificate_pem, leaf.key_pem)

    monkeypatch.setattr(dialer, "connect", AsyncMock(side_effect=ConnectionRefusedError))
    sound, stray = issued(1), issued(2)
    of_hosts = {(HOST, 2379): stray, (SECOND, 2379): sound, (THIRD, 2379): sound}
    chosen = await with_exceptions(common_credentials(list(of_hosts.values())), of_hosts)
    assert chosen.key == sound.key
    for address, own in of_hosts.items():
        assert tls_for(Endpoint(*address, secure=True), chosen.as_tls()).key == own.key
