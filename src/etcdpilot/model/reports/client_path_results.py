"""What others meet at a member if they do not connect like etcdpilot does."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.etcd.v2_api import V2Store
    from etcdpilot.model.knowledge import Known, Unknown

NO_FORWARDING = "its sshd refuses TCP forwarding"
ALLOW_FORWARDING = (
    "Set `AllowTcpForwarding local` and `DisableForwarding no` in its sshd_config, and reload sshd. "
    "`PermitOpen`, and `restrict` in authorized_keys, can forbid it too."
)
OPEN_A_ROUTE = f"Open its client port for this machine, or allow a tunnel. {ALLOW_FORWARDING}"


class ClientApi(Enum):
    GRPC = "grpc"
    GATEWAY = "gateway"
    V2 = "v2"


class GatewayState(Enum):
    WORKS = "works"  # etcd answers through it, perhaps by asking for a login
    REFUSES_COMMON_NAME = "refuses-common-name"
    OFF = "off"
    BROKEN = "broken"  # it cannot connect to its own member
    ONLY_GRPC = "only-grpc"  # this port does not speak HTTP/1.1


class GatewayAnswer(Struct, frozen=True):
    """`auth_enabled` is None if the answer does not show it. `said`: the error of a broken one.
    `at_tls`: it has reached the port of its member, and fails in the handshake or after it."""

    state: GatewayState
    prefix: str = ""
    auth_enabled: bool | None = None
    said: str = ""
    at_tls: bool = False


class HttpApis(Struct, frozen=True):
    """The ways to a member's keys besides gRPC."""

    gateway: Known[GatewayAnswer] | Unknown
    v2: Known[V2Store] | Unknown


class Obstacle(Enum):
    """Why a URL does not lead to etcd."""

    UNKNOWN_NAME = "its name does not resolve"
    REFUSED = "it refuses connections"
    SILENT = "it does not answer"
    OTHER_SCHEME = "that port uses the other scheme"
    NOT_IN_SANS = "its host is not in the SANs of the certificate"
    OTHER_SERVER = "something else answers there"
    OTHER_CLUSTER = "it leads to another cluster"
    NOT_WHITELISTED = "`host-whitelist` lacks its host, so etcd refuses HTTP requests"
    PROXIED = "the proxy variables of this shell send other clients to a proxy"


class PeerPorts(Struct, frozen=True):
    """Tried only if the member may have moved. True: the port accepts connections. False: it
    refuses them. None: nothing comes back."""

    listed: bool | None
    other: bool | None


class Addresses(Struct, frozen=True):
    """The URLs in the member list, other than the one at which the member was asked."""

    blocked: tuple[tuple[str, Obstacle], ...] = ()  # client URLs
    peer_ports: PeerPorts | None = None


class ClientAdmission(Struct, frozen=True):
    """Who is let in. `without_certificate`: members that answer over https although the client
    shows none."""

    auth_enabled: bool | None = None
    without_certificate: tuple[str, ...] = ()


# Says which members are reached through SSH, because clients may have no such way.


class TunnelReason(Enum):
    CLOSED_PORT = "the client port is unreachable from this machine"
    JUMP_HOST = "the host is behind a jump host or a proxy"
    FOREIGN_NAME = "the client URL does not lead there from this machine"


class NeededTunnel(Struct, frozen=True):
    """Describes a member that SSH reaches, and a direct connection does not."""

    member: str
    reason: TunnelReason
    is_refused: bool = False  # by its sshd


def describe_tunnels(tunnels: Sequence[NeededTunnel]) -> Iterator[str]:
    for reason, is_refused in dict.fromkeys((x.reason, x.is_refused) for x in tunnels):
        alike = (x.member for x in tunnels if (x.reason, x.is_refused) == (reason, is_refused))
        names = listed(sorted(alike))
        if is_refused:
            yield f"No route to {names}: {reason.value}, and {NO_FORWARDING}."
        else:
            yield f"Reaching {names} through SSH: {reason.value}."
