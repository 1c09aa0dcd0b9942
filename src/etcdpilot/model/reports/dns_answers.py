"""DNS records of a cluster, as its hosts receive them."""

from msgspec import Struct, field

from etcdpilot.model.addresses import MemberUrl


class SrvTarget(Struct, frozen=True):
    """One SRV record for peers, and the addresses of its name."""

    scheme: str
    name: str
    port: int
    addresses: tuple[str, ...]

    @property
    def url(self) -> str:
        return str(MemberUrl(self.scheme, self.name, self.port))


class Otherwise(Struct, frozen=True):
    """A DNS server whose answers differ from those of the first one, and the members that use it.

    `lacks` and `adds`: missing and additional records; both empty if it does not answer. `alone`:
    members that use no other server.
    """

    resolver: str
    members: tuple[str, ...]
    lacks: tuple[str, ...] = ()
    adds: tuple[str, ...] = ()
    alone: tuple[str, ...] = ()

    @property
    def silent(self) -> bool:
        return not self.lacks and not self.adds


class NamesObservation(Struct, frozen=True):
    """The answers of DNS. `own`: the addresses of each member's peer URL. `trouble`: why DNS could
    not be asked.

    `otherwise`: servers with other answers. `unasked`: members whose servers only answer their own
    host.
    """

    domain: str
    resolvers: tuple[str, ...]
    targets: tuple[SrvTarget, ...]
    own: dict[str, tuple[str, ...]]
    reverse: dict[str, tuple[str, ...]] = field(default_factory=dict)  # by address
    pinned: dict[str, tuple[str, ...]] = field(
        default_factory=dict
    )  # by member: lines of its /etc/hosts on the targets
    trouble: str = ""
    otherwise: tuple[Otherwise, ...] = ()
    unasked: tuple[str, ...] = ()
