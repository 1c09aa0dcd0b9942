"""Names the members that run on deleted or moved files, and copies these before a restore."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Remedy
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.planning.checks.stops import DELETED, WAY_OUT
from etcdpilot.platforms.registry import platform_of


def with_deleted_data(inputs: PlanningInput) -> list[str]:
    """Name the members that run on a deleted or moved database or WAL."""
    return [name for name, host in inputs.observed.reachable.items() if host.runs_on_deleted_data]


def keeping_steps(inputs: PlanningInput, stopping: Sequence[str]) -> Iterator[KeepDeletedFiles]:
    """Yield a step that rescues the deleted, open files of each stopping member that has any."""
    for name in stopping:
        holder = inputs.observed.reachable[name].holder_of_deleted_data
        if holder is not None:
            data = platform_of(inputs.wanted).data_place(inputs.wanted.machine(name))
            yield KeepDeletedFiles(name, holder, data)


def deleted_data_warnings(inputs: PlanningInput) -> Iterator[Remedy]:
    """Warn not to restart the members that run on deleted files."""
    for name in with_deleted_data(inputs):
        yield Remedy(f"Do not restart {name}. {DELETED}", WAY_OUT)
