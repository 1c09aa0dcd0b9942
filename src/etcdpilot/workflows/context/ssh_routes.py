"""Leads the connections of a command with --host to the members, and to no other etcd."""

import asyncio
import socket
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from functools import cache

from etcdpilot.etcd.transport.dialer import NOWHERE, no_connection
from etcdpilot.hosts.foreign.remote_machine import RemoteMachine, SshThread
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.own_machine import client_url
from etcdpilot.observing.installed.routes import (
    Address,
    HostAddresses,
    Route,
    address_of,
    routes_to,
)
from etcdpilot.workflows.context.own_listeners import OwnListener


class SshRoutes:
    """This is the `Detour` through hosts. Addresses of no known member are reached from the first.

    `hosts` has the machine of each host whose sshd forwards connections. The others are reached
    directly, as far as their addresses allow that.
    """

    opening_seconds = 0.0

    def __init__(
        self,
        members: Sequence[InstalledMember],
        hosts: Mapping[str, RemoteMachine | HostAddresses],
        thread: SshThread,
        listeners: Sequence[OwnListener] = (),
    ) -> None:
        self._routes = routes_to(members)
        for listener in listeners:
            address = address_of(listener.url)
            named = (listener.certified, address[1])
            self._routes[address] = Route(
                self._routes[address].machine, named, named, listener.inner
            )
            for alias in listener.aliases:
                self._routes.setdefault(alias, self._routes[address])
        self._first = members[0]
        self._hosts = hosts
        self._thread = thread
        self._ports: dict[Route, int] = {}
        self._opening = threading.Lock()
        self._direct_address = cache(self._find_direct_address)  # it may wait for DNS

    def _route(self, host: str, port: int) -> Route:
        address = (host, port)
        return self._routes.get(address) or Route(self._first.machine.name, address, address)

    def _find_direct_address(self, route: Route, addresses: HostAddresses) -> Address | None:
        if route in self._routes.values():
            return direct_address(route, addresses, has_tls=uses_tls(self._first))
        if self._first.engine and self._first.engine.address is not None:
            return None  # it is meant for the network of the containers
        return addresses.of_other_member(route.grpc, has_tls=uses_tls(self._first))

    def leads_to(self, host: str, port: int, *, for_http: bool = False) -> Address:
        route = self._route(host, port)
        is_direct = isinstance(self._hosts[route.machine], HostAddresses)
        return route.http if for_http and not is_direct else route.grpc

    def socket_to(self, host: str, port: int, *, for_http: bool) -> Future[socket.socket]:
        route = self._route(host, port)
        machine = self._hosts[route.machine]
        if not isinstance(machine, HostAddresses):
            there = route.inner or self.leads_to(host, port, for_http=for_http)
            return self._thread.begin(machine.host.socket_to(*there))
        if address := self._direct_address(route, machine):
            return self._thread.begin(connected_socket(address))
        return no_connection(f"the sshd of {route.machine} does not forward connections")

    def address_for(self, host: str, port: int) -> Address:
        route = self._route(host, port)
        machine = self._hosts[route.machine]
        if isinstance(machine, HostAddresses):
            return self._direct_address(route, machine) or NOWHERE
        with self._opening:
            if route not in self._ports:
                tunnel = machine.host.tunnel(*(route.inner or route.grpc))
                self._ports[route] = self._thread.begin(tunnel).result()
            return "127.0.0.1", self._ports[route]


def uses_tls(member: InstalledMember) -> bool:
    return client_url(member).startswith("https:")


def client_route(member: InstalledMember) -> Route:
    return routes_to([member])[address_of(client_url(member))]


def direct_address(route: Route, addresses: HostAddresses, *, has_tls: bool) -> Address | None:
    """Return where a member is reached without SSH. Another program may have the published port
    of a container that does not run."""
    if route.inner == NOWHERE:
        return NOWHERE
    if not route.inner:
        return addresses.of_own_member(route.grpc, has_tls=has_tls)
    if published := addresses.of_published_port(route.bindings, route.inner[1]):
        return published
    # With macvlan, a container advertises an address of its own, and publishes no port.
    if has_tls and addresses.of_own_member(route.grpc, has_tls=True) == route.inner:
        return route.inner
    return None


def is_reached_directly(member: InstalledMember, addresses: HostAddresses) -> bool:
    """Tell whether this machine reaches the member without SSH, once it runs."""
    route = client_route(member)
    if route.inner == NOWHERE:
        return any(addresses.of_published_port(route.bindings, x.target) for x in route.bindings)
    return direct_address(route, addresses, has_tls=uses_tls(member)) is not None


def needs_forwarding(member: InstalledMember) -> HostFailed:
    obstacle = f"from here {client_url(member)} may lead to another machine"
    if client_route(member).inner:
        obstacle = (
            f"{member.where} publishes no client port at an address that is known to lead there"
        )
    return HostFailed(
        member.machine.name,
        f"The etcd of {member.machine.name} cannot be reached.",
        why=f"Its sshd does not forward connections, and {obstacle}.",
        remedy="Set `AllowTcpForwarding local` and `DisableForwarding no` in its sshd_config, "
        "or run etcdpilot on that host, without --host or --via.",
    )


async def connected_socket(address: Address) -> socket.socket:
    connection = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
    try:
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(connection, address)
    except BaseException:
        connection.close()
        raise
    return connection
