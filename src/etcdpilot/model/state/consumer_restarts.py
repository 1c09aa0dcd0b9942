"""Describes what a restore or a rebuild still owes to the consumers of the cluster."""

from collections.abc import Collection, Iterator
from copy import replace
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.patroni import PatroniNode

if TYPE_CHECKING:  # `status` reads this record, and has to be quick
    from etcdpilot.model.spec.consumers import ConsumerSpec

APPLY = Command("apply")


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
