"""Describes what a restore or a rebuild still owes to the consumers of the cluster."""

from collections.abc import Collection, Iterator
from copy import replace
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.spec.consumers import ConsumerSpec

APPLY = Command("apply")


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


class HeldPatroni(Struct, frozen=True):
    """Records a cluster of Patroni from before its pause until it runs as it did before."""

    prefix: str
    programs: tuple[str, ...]  # names of its consumers
    nodes: tuple[PatroniNode, ...]  # as they were before the first stop
    is_paused_by_user: bool = False
    is_current: bool = False  # the new data of etcd is that of a member, and no backup
    stopped: tuple[str, ...] = ()  # titles of the consumers that etcdpilot has not started again
    why_left: str = ""  # empty until its restart was tried
    unread: tuple[str, ...] = ()  # the hosts that were in the way then


class LeftConsumer(Struct, frozen=True):
    """Names a consumer that could not be restarted, or did not work afterwards."""

    consumer: str  # title
    why: str


class ConsumerRestarts(Struct, frozen=True):
    """`prefixes` has the name of each Patroni that the last restore has read, with its prefix."""

    held: tuple[HeldPatroni, ...] = ()
    left: tuple[LeftConsumer, ...] = ()
    prefixes: tuple[tuple[str, str], ...] = ()

    def of(self, consumers: Collection[ConsumerSpec]) -> ConsumerRestarts:
        """Leave out what is about consumers that the cluster file no longer lists."""
        names, titles = {each.name for each in consumers}, {each.title for each in consumers}
        held = tuple(each for each in self.held if names.intersection(each.programs))
        left = tuple(each for each in self.left if each.consumer in titles)
        return replace(self, held=held, left=left)

    def held_at(self, prefix: str) -> HeldPatroni | None:
        return next((each for each in self.held if each.prefix == prefix), None)

    @property
    def held_programs(self) -> frozenset[str]:
        return frozenset(name for each in self.held for name in each.programs)

    def is_left(self, title: str) -> bool:
        return any(each.consumer == title for each in self.left)

    def problems(self) -> Iterator[tuple[str, str, Remedy]]:
        """Yield what is wrong with each consumer that is left, why, and what to do."""
        for held in self.held:
            what = f"Patroni ({held.prefix}) is not in service again after the restore."
            if held.stopped:
                what += f" etcdpilot has stopped {listed(held.stopped)}."
            why = held.why_left or "The restore was interrupted."
            yield what, why, remedy_for(held)
        for left in self.left:
            what = f"{left.consumer} is not known to work since the restore."
            yield what, left.why, Remedy("When that is corrected, this restarts it:", APPLY)


NOTHING_OWED = ConsumerRestarts()


def remedy_for(held: HeldPatroni) -> Remedy:
    """Say how a cluster of Patroni gets its primary and its failover back."""
    if not held.unread:
        return Remedy("Correct that. Then this starts it, the last primary first:", APPLY)
    return Remedy(
        "Bring that host back. If it is gone for good, make sure that its PostgreSQL cannot start, "
        "and take it out of `consumers` in the cluster file. Writes that only it has are lost then.",
        "Then this deletes the leader key, and starts Patroni, the last primary first:",
        APPLY,
    )
