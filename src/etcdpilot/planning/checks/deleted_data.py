"""Names the members that run on deleted or moved files, and copies these before their stop."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Remedy
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.stops import DELETED, WAY_OUT, deleted_files, needs_copy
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


def with_deleted_files_kept(inputs: PlanningInput, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Copy the deleted files that these steps would free, first: a removed member exits at once."""
    members = inputs.observed.membership
    names = [each.member for each in deleted_files(inputs) if needs_copy(each, steps, members)]
    return (*keeping_steps(inputs, names), *steps)


def deleted_data_warnings(inputs: PlanningInput) -> Iterator[Remedy]:
    """Warn not to restart the members that run on deleted files."""
    for name in with_deleted_data(inputs):
        yield Remedy(f"Do not restart {name}. {DELETED}", WAY_OUT)
