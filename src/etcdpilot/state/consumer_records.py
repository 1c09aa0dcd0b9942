"""Records what a restore still owes to the consumers, and whose automatic failover etcdpilot has
paused. Each record precedes its deed."""

from collections.abc import Iterable
from copy import replace

from etcdpilot.model.state.owed_restarts import HeldPatroni, LeftConsumer, PatroniCluster
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.state.directory import LockedState, StateFolder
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


# Records which programs have no automatic failover at the moment, because etcdpilot paused it.


def paused_programs(state: StateFolder) -> tuple[str, ...]:
    pause = state.operation(OperationKind.PAUSE)
    return pause.to_resume if pause else ()


def note_paused(state: LockedState, program: str) -> None:
    """Written before the pause, so that an interrupted command is followed by a resumption."""
    note_pause(state, {*paused_programs(state), program})


def note_resumed(state: LockedState, program: str) -> None:
    note_pause(state, set(paused_programs(state)) - {program})


def note_pause(state: LockedState, programs: set[str]) -> None:
    """Every change resumes it, also if the one that has paused it is not needed any more."""
    if programs:
        paused = tuple(sorted(programs))
        state.open_operation(OpenOperation(OperationKind.PAUSE, ("apply",), to_resume=paused))
    else:
        state.close_operation(OperationKind.PAUSE)
