"""Decides where this machine connects if the sshd of a host forwards no connections.

An address in the options of a member is meant for its host. Here, the same address can lead to
another etcd: 127.0.0.1, the name of a container, or a private address behind NAT. Comparing IDs
would not show that, because two members with the default options have the same ones.
"""

from collections.abc import Sequence

from msgspec import Struct

from etcdpilot.hosts.connection.route_hints import resolve
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.spec.containers import PortBinding
from etcdpilot.observing.installed.consumers import is_here
from etcdpilot.observing.installed.routes import Address

ALL_INTERFACES = ("", "0.0.0.0", "::")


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
