"""Says which members are reached through SSH, because clients may have no such way."""

from collections.abc import Iterator, Sequence
from enum import Enum

from msgspec import Struct

from etcdpilot.model.sentences import listed

NO_FORWARDING = "its sshd refuses TCP forwarding"
ALLOW_FORWARDING = (
    "Set `AllowTcpForwarding local` and `DisableForwarding no` in its sshd_config, and reload sshd. "
    "`PermitOpen`, and `restrict` in authorized_keys, can forbid it too."
)
OPEN_A_ROUTE = f"Open its client port for this machine, or allow a tunnel. {ALLOW_FORWARDING}"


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
        names = listed(tuple(sorted(alike)))
        if is_refused:
            yield f"No route to {names}: {reason.value}, and {NO_FORWARDING}."
        else:
            yield f"Reaching {names} through SSH: {reason.value}."
