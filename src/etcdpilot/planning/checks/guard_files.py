"""Takes the start guard and its marker out of a plan, so that it can be compared with a saved one.

Another release of etcdpilot may write them differently. They restart nobody, and follow from the
rest of the plan.
"""

from copy import replace

from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.host_files import FileSpec, Text
from etcdpilot.model.steps.steps import WriteFiles
from etcdpilot.planning.checks.file_differences import with_files, without
from etcdpilot.rendering.guard import is_guard
from etcdpilot.rendering.marker import is_marker


def without_guard_files(plan: Plan) -> Plan:
    """Return the plan without these files, and without the steps that write nothing else."""
    steps = []
    dropped: set[tuple[str, str]] = set()
    for planned in plan.steps:
        if not isinstance(planned.step, WriteFiles):
            steps.append(planned)
            continue
        others = {}
        for name, files in planned.step.files:
            of_guard = [file for file in files if is_guard_file(file)]
            dropped.update((name, file.path) for file in of_guard)
            others[name] = without(files, of_guard)
        if left := tuple(with_files(others).items()):
            steps.append(replace(planned, step=replace(planned.step, files=left)))
    changes = tuple(each for each in plan.changes if (each.member, each.path) not in dropped)
    return replace(plan, steps=tuple(steps), changes=changes)


def is_guard_file(file: FileSpec) -> bool:
    """Tell whether this is the guard of a member, or its marker."""
    text = file.content.text if isinstance(file.content, Text) else ""
    return is_guard(text) or is_marker(text)
