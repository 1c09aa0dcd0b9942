"""Describes the hosts of Patroni, and what it keeps in etcd."""

from msgspec import Struct


class PatroniNode(Struct, frozen=True):
    """Describes Patroni and its PostgreSQL on one host."""

    consumer: str  # title of its ConsumerSpec
    name: str  # as the leader key would have it
    prefix: str  # of the keys of its cluster: /service/SCOPE
    runs: bool = True  # False if its unit is inactive
    is_held: bool = False  # etcdpilot has stopped it, and has not started it again
    can_stop: bool = True  # etcdpilot can stop Patroni, and leave PostgreSQL running
    is_paused: bool = False
    leads: bool = False  # Patroni runs PostgreSQL as a primary or a standby leader
    is_writable: bool = False  # PostgreSQL runs as a primary, with or without Patroni
    was_primary: bool = False  # its data was last used by a primary
    timeline: int = 0
    position: int = 0  # in the WAL. It has at least this much
    has_replicas: bool = False  # that stream from it
    system_id: str = ""


class UnreadHost(Struct, frozen=True):
    """Names a host of Patroni of which nothing is known. It may run a primary."""

    consumer: str  # title of its ConsumerSpec, or Patroni's name for it if it is not listed
    why: str  # a sentence that names the host


class PatroniCluster(Struct, frozen=True):
    """Holds the hosts that share one leader key. `programs` has the names of their consumers."""

    prefix: str
    programs: tuple[str, ...]
    nodes: tuple[PatroniNode, ...]
    unread: tuple[UnreadHost, ...] = ()

    @property
    def names(self) -> frozenset[str]:
        return frozenset(node.name for node in self.nodes)

    @property
    def primaries(self) -> tuple[PatroniNode, ...]:
        """Return the nodes whose PostgreSQL accepts writes now."""
        return tuple(node for node in self.nodes if node.is_writable)

    @property
    def is_in_hand(self) -> bool:
        """Tell whether every Patroni is known, and is stopped or can be."""
        return not self.unread and all(node.can_stop or not node.runs for node in self.nodes)


class PatroniKeys(Struct, frozen=True):
    """Holds what etcd has of one cluster of Patroni."""

    leader: str = ""
    leader_revision: int = 0
    members: frozenset[str] = frozenset()
    has_config: bool = False
    is_paused: bool = False
    system_id: str = ""
