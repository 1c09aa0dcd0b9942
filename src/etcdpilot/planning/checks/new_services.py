"""Tries new services before members stop together.

Unlike in a rolling change, no first member shows a mistake while the others still serve.
"""

from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.files import FileSpec
from etcdpilot.model.steps.adoption_steps import TryServices
from etcdpilot.model.steps.step_facts import Trait, hosts_with_trait
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.adopted import is_as_found
from etcdpilot.planning.checks.data import data_elsewhere
from etcdpilot.planning.checks.files import lasting_lines, setting_lines
from etcdpilot.platforms.registry import platform_of
from etcdpilot.rendering.process_options import options_in_force


def with_services_tried(inputs: PlanningInput, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Put a trial of the new systemd units first, if running members stop together to get them.

    Otherwise, or if no unit or setting changes, the steps are returned as they are.
    """
    hosts = inputs.observed.reachable
    running = {name for name, host in hosts.items() if host.runs}
    stops = (step for step in steps if Trait.MAY_COST_QUORUM in step.traits)
    stop = next((step for step in stops if running & set(step.hosts)), None)
    if stop is None:
        return steps
    later = steps[steps.index(stop) :]
    starting = hosts_with_trait(later, Trait.STARTS)
    changed: dict[str, list[str]] = {}  # several steps may write the files of one member
    for step in later:
        if not isinstance(step, WriteFiles):
            continue
        for name, files in step.files:
            if name in starting and changes_service(inputs, name, files):
                changed.setdefault(name, []).extend(file.path for file in files)
    if not changed:
        return steps
    replaces_data = Trait.ENDS_CLUSTER in stop.traits
    # Without new data, members stop for certificates with which their own units cannot work.
    own = tuple(name for name in changed if replaces_data and has_own_unit(inputs, name))
    paths = tuple((name, tuple(dict.fromkeys(changed[name]))) for name in changed)
    return (TryServices(paths, replaces_data, own), *steps)


def changes_service(inputs: PlanningInput, name: str, files: tuple[FileSpec, ...]) -> bool:
    """Tell whether these files change the settings of a member that runs under our systemd unit."""
    unit = platform_of(inputs.wanted).unit_file(inputs.wanted.machine(name))
    host = inputs.observed.reachable[name]
    present = {each.path: lasting_lines(each.text) for each in host.files}
    has_unit = any(file.path == unit for file in inputs.files[name])
    return has_unit and any(
        setting_lines(written) != present.get(written.path, []) for written in files
    )


def has_own_unit(inputs: PlanningInput, name: str) -> bool:
    """Tell whether an adopted member runs under the user's unit, and could keep it after a restore.

    It could not if that unit has `force-new-cluster`, or if its data directory changes.
    """
    host = inputs.observed.reachable[name]
    splits = options_in_force(host).get("force-new-cluster", "false") != "false"
    moves = name in data_elsewhere(inputs.wanted, inputs.observed)
    return host.runs and is_as_found(inputs.wanted, host) and not (splits or moves)
