"""Records which programs have no automatic failover at the moment, because etcdpilot paused it."""

from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.state.directory import LockedState, StateFolder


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
