"""Through which machine each address of a cluster is reached, and where it leads there."""

from collections.abc import Sequence

from msgspec import Struct

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.dialer import NOWHERE
from etcdpilot.hosts.connection.route_hints import resolve
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.spec.containers import PortBinding
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.local_consumers import is_here
from etcdpilot.observing.installed.own_machine import client_url, web_urls

Address = tuple[str, int]

ALL_INTERFACES = ("", "0.0.0.0", "::")


class Route(Struct, frozen=True):
    """`grpc`, `http`: where to connect on that machine."""

    machine: str
    grpc: Address
    http: Address
    inner: Address | None = None  # of its container; certificates name `grpc` all the same
    bindings: tuple[PortBinding, ...] = ()  # of its container


def routes_to(installed: Sequence[InstalledMember]) -> dict[Address, Route]:
    """Each member is asked from its own machine, so that a broken network does not hide it. If two
    have one address, it leads to the first."""
    routes: dict[Address, Route] = {}
    for member in installed:
        own = address_of(client_url(member))
        apart = web_urls(member, "listen-client-http-urls") if member.manager.owns_members else []
        inner = in_container(member, "listen-client-urls", own)
        bindings = member.engine.bindings if member.engine else ()
        route = Route(member.machine.name, own, next(map(address_of, apart), own), inner, bindings)
        routes.setdefault(address_of(distinct_url(member, installed)), route)
        for url in (client_url(member), *web_urls(member, "advertise-client-urls")):
            if address_of(url)[1] == own[1]:
                routes.setdefault(address_of(url), route)
        for peer in peer_addresses(member):
            inner = in_container(member, "listen-peer-urls", peer)
            routes.setdefault(peer, Route(member.machine.name, peer, peer, inner, bindings))
    return routes


def in_container(member: InstalledMember, option: str, advertised: Address) -> Address | None:
    """A container that does not run has no address."""
    if member.engine is None or member.engine.address is None:
        return None
    _, port = next(map(address_of, web_urls(member, option)), advertised)
    return (member.engine.address, port) if member.engine.address else NOWHERE


def distinct_url(member: InstalledMember, installed: Sequence[InstalledMember]) -> str:
    """Its client URL. If that names only the loopback address, the member is told from the others
    by the address of its machine, as `entrances.client_endpoint` does it."""
    own = Endpoint.parse(client_url(member))
    if not is_own_machine(own.host):
        return str(own)
    hosts = [host for host, _ in peer_addresses(member) if not is_own_machine(host)]
    if member.machine is not installed[0].machine:
        hosts.append(member.machine.name)
    return str(Endpoint(next(iter(hosts), own.host), own.port, own.secure))


def peer_addresses(member: InstalledMember) -> list[Address]:
    urls = web_urls(member, "initial-advertise-peer-urls") + web_urls(member, "listen-peer-urls")
    return [address_of(each) for each in urls]


def address_of(url: str) -> Address:
    endpoint = Endpoint.parse(url)
    return endpoint.host, endpoint.port


class DirectRoutes:
    """The `Detour` for members on this machine."""

    opening_seconds = 0.0

    def __init__(self, installed: Sequence[InstalledMember]) -> None:
        self.routes = routes_to(installed)

    def leads_to(self, host: str, port: int, *, for_http: bool = False) -> Address:
        route = self.routes.get((host, port))
        return route.http if route and for_http else (host, port)

    def socket_to(self, host: str, port: int, *, for_http: bool) -> None:
        return None

    def address_for(self, host: str, port: int) -> None:
        return None


# Decides where this machine connects if the sshd of a host forwards no connections.
#
# An address in the options of a member is meant for its host. Here, the same address can lead to
# another etcd: 127.0.0.1, the name of a container, or a private address behind NAT. Comparing IDs
# would not show that, because two members with the default options have the same ones.


class HostAddresses(Struct, frozen=True):
    """Holds the addresses of a host, as this machine and the host itself know them."""

    login: str  # to which SSH has connected; empty behind a jump host or a proxy
    own: frozenset[str]  # of its interfaces, without loopback

    @property
    def is_routed(self) -> bool:
        """Tell whether SSH has reached it without NAT, a forwarded port or a jump host."""
        return self.login in self.own

    def of_published_port(self, bindings: Sequence[PortBinding], port: int) -> Address | None:
        """Return where this port of a container is reached from here, if anywhere."""
        for binding in bindings:
            if self.is_routed and binding.target == port:
                host = self.login if binding.address in ALL_INTERFACES else binding.address
                if address := self.of_own_member((host, binding.port), has_tls=False):
                    return address
        return None

    def of_own_member(self, advertised: Address, *, has_tls: bool) -> Address | None:
        """Return the address if it leads to this host, or if a certificate has to prove that."""
        host, port = advertised
        for address in outward_addresses(host):
            if is_here(address):
                is_right = self.is_routed and is_here(self.login) and address in self.own
            else:
                is_own = self.is_routed and address in self.own
                is_right = has_tls or is_own or address == self.login
            if is_right:
                return address, port
        return None

    def of_other_member(self, advertised: Address, *, has_tls: bool) -> Address | None:
        """Return an address of the member list, unless it may mean something else here."""
        host, port = advertised
        for address in outward_addresses(host):
            if address in self.own:
                return self.of_own_member(advertised, has_tls=has_tls)
            if has_tls or (self.is_routed and (address == host or not is_here(address))):
                return address, port
        return None


def outward_addresses(host: str) -> list[str]:
    """Resolve a host, IPv4 first. Leave out the addresses by which each machine means itself."""
    outward = [each for each in resolve(host) if not is_own_machine(each)]
    return sorted(outward, key=lambda each: ":" in each)
