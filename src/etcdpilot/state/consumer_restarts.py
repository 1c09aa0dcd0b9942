"""Records what a restore still owes to the consumers. Each record precedes its deed."""

from collections.abc import Iterable
from copy import replace

from etcdpilot.model.state.consumer_restarts import HeldPatroni, LeftConsumer
from etcdpilot.model.state.patroni import PatroniCluster
from etcdpilot.state.directory import LockedState
from etcdpilot.state.records import CONSUMER_RESTARTS


def note_held(state: LockedState, held: HeldPatroni) -> None:
    """Write the record of one cluster of Patroni, in place of an earlier one."""
    record = state.read(CONSUMER_RESTARTS)
    others = tuple(each for each in record.held if each.prefix != held.prefix)
    state.write(CONSUMER_RESTARTS, replace(record, held=(*others, held)))


def note_released(state: LockedState, prefix: str) -> None:
    """Record that this cluster of Patroni runs as it did before the restore."""
    record = state.read(CONSUMER_RESTARTS)
    others = tuple(each for each in record.held if each.prefix != prefix)
    state.write(CONSUMER_RESTARTS, replace(record, held=others))


def note_prefixes(state: LockedState, clusters: Iterable[PatroniCluster]) -> None:
    """Record which keys belong to a listed Patroni, so that no steps are printed for them."""
    prefixes = tuple((name, each.prefix) for each in clusters for name in each.programs)
    state.write(CONSUMER_RESTARTS, replace(state.read(CONSUMER_RESTARTS), prefixes=prefixes))


def note_outcome(state: LockedState, title: str, why_not: str = "") -> None:
    """Record why a consumer could not be restarted. Without a reason, it owes no restart."""
    record = state.read(CONSUMER_RESTARTS)
    left = tuple(each for each in record.left if each.consumer != title)
    if why_not:
        left += (LeftConsumer(title, why_not),)
    if left != record.left:
        state.write(CONSUMER_RESTARTS, replace(record, left=left))
