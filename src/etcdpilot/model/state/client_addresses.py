"""Decides by its endpoints whether a program uses a cluster.

Its certificate cannot tell: one of another CA is just what the cluster refuses.
"""

from collections.abc import Collection, Iterable
from urllib.parse import urlsplit

from msgspec import Struct

from etcdpilot.model.addresses import is_own_machine

USUAL_PORT = 2379


def place(url: str) -> tuple[str, int]:
    """Return the host and the port, without the scheme: programs write it in different ways."""
    try:
        parts = urlsplit(url if "://" in url else f"//{url}")
        return parts.hostname or "", parts.port or USUAL_PORT
    except ValueError:  # a place to fill in, such as `:$PORT`
        return url, 0


class ClientAddresses(Struct, frozen=True):
    """Holds the hosts and ports at which the clients on one machine reach a cluster."""

    places: frozenset[tuple[str, int]]  # without loopback
    local_ports: frozenset[int]  # of the members on that machine

    @staticmethod
    def of(
        urls: Iterable[str], local_urls: Iterable[str], names: Iterable[str] = ()
    ) -> ClientAddresses:
        """Collect them from the client URLs of all members, and of those on that machine.

        `names` are further hosts of the cluster, such as a load balancer in its certificates.
        """
        local = set(map(place, local_urls))
        places = {*map(place, urls), *local}
        places |= {(name.lower(), port) for name in names for _, port in places}
        remote = frozenset(each for each in places if not is_own_machine(each[0]))
        return ClientAddresses(remote, frozenset(port for _, port in local))

    def are_among(self, endpoints: Iterable[str]) -> bool:
        """Tell whether one of a program's endpoints leads to this cluster."""
        return any(
            port in self.local_ports if is_own_machine(host) else (host, port) in self.places
            for host, port in map(place, endpoints)
        )

    def may_serve(self, endpoints: Collection[str]) -> bool:
        """Tell whether a program counts as a client. One whose endpoints are not known does."""
        return not endpoints or self.are_among(endpoints)
