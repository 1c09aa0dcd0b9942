"""Checks that the operating system of a host has what a member needs, and tries new services before
members stop together."""

from collections.abc import Callable, Collection, Iterable, Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.state.observation import Machine
from etcdpilot.model.steps.adoption_steps import TryServices
from etcdpilot.model.steps.step_facts import Trait, hosts_changed_by, hosts_with_trait
from etcdpilot.model.steps.steps import InstallBinaries, Step, WriteFiles
from etcdpilot.planning.checks.adopted_checks import is_as_found
from etcdpilot.planning.checks.data_checks import data_elsewhere
from etcdpilot.planning.checks.file_differences import lasting_lines, setting_lines
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.process_options import options_in_force

OLDEST_SYSTEMD = 230  # has `systemctl show --value`
# Older ones skip `SystemCallFilter=@system-service`, and then allow etcd almost no system call.
OLDEST_FOR_SANDBOX = 239
PACKAGES = {"namei": "util-linux", "useradd": "shadow-utils (or passwd)"}
NEEDING = Trait.INSTALLS | Trait.STARTS | Trait.RESTARTS


def system_refusals(inputs: PlanningInput, steps: Collection[Step]) -> Iterator[Refusal]:
    """Refuse steps on hosts with too old a systemd, missing tools, or a read-only install path."""
    yield from unfit_system_refusals(inputs, hosts_with_trait(steps, NEEDING))
    yield from read_only_refusals(inputs, hosts_changed_by(steps, InstallBinaries))


def read_only_refusals(inputs: PlanningInput, members: Collection[str]) -> Iterator[Refusal]:
    """Refuse these members' hosts if etcd cannot be installed there."""
    for place, names in grouped(inputs, members, lambda machine: machine.read_only):
        yield Refusal(
            f"etcd cannot be installed on {listed(names)}: {place} is read-only.",
            "The links to etcd's binaries are in `paths.bin`, and the binaries in `libexec` beside it.",
            "Choose a directory that root can write to. On Flatcar, write `bin: /opt/bin` below hosts.paths in "
            "the cluster file.",
            "REF-014",
            members=names,
        )


def unfit_system_refusals(inputs: PlanningInput, members: Collection[str]) -> Iterator[Refusal]:
    """Refuse these members' hosts if their systemd is too old, or if tools are missing."""

    def too_old(machine: Machine) -> str:
        """Return the machine's systemd version if it is too old, or else an empty text."""
        return str(machine.systemd) if 0 < machine.systemd < OLDEST_SYSTEMD else ""

    for version, names in grouped(inputs, members, too_old):
        yield Refusal(
            f"The systemd of {listed(names)} is too old: it is {version}, and etcdpilot needs {OLDEST_SYSTEMD}.",
            "CentOS 7, RHEL 7, Amazon Linux 2 and Ubuntu 16.04 are affected.",
            Remedy(
                "Use hosts with RHEL 8, Amazon Linux 2023, Debian 10, Ubuntu 20.04, SLES 15 SP3 or newer. If etcd "
                "already runs on the old ones, save its data, and restore it on the new ones:",
                Command("backup save --host HOST", selects=False),
            ),
            "REF-014",
            members=names,
        )
    yield from sandbox_refusals(inputs, members)
    for lacking, names in grouped(inputs, members, lambda machine: " ".join(machine.lacks)):
        packages = dict.fromkeys(PACKAGES.get(each, "coreutils") for each in lacking.split())
        yield Refusal(
            f"Tools are missing on {listed(names)}: {listed(tuple(lacking.split()))}.",
            "etcdpilot needs them to install and change a member.",
            f"Install {listed(tuple(packages))} there, and run this again.",
            "REF-014",
            members=names,
        )


def sandbox_refusals(inputs: PlanningInput, members: Collection[str]) -> Iterator[Refusal]:
    """Refuse sandboxed members on hosts whose systemd is too old for the sandbox."""

    def too_old(machine: Machine) -> str:
        """Return the systemd version if it is too old only for the sandbox, or an empty text."""
        is_old = OLDEST_SYSTEMD <= machine.systemd < OLDEST_FOR_SANDBOX
        return str(machine.systemd) if is_old else ""

    platform = platform_of(inputs.wanted)
    sandboxed = {each.name for each in inputs.wanted.members if platform.is_sandboxed(each)}
    for version, names in grouped(inputs, sandboxed.intersection(members), too_old):
        yield Refusal(
            f"The systemd of {listed(names)} is too old for the sandbox: it is {version}, and the "
            f"sandbox needs {OLDEST_FOR_SANDBOX}.",
            "etcd would not start with the system call filter in its unit.",
            "Write `sandbox: false` below hosts.service in the cluster file, and run this again.",
            "REF-014",
            members=names,
        )


def grouped(
    inputs: PlanningInput, members: Collection[str], flaw_of: Callable[[Machine], str]
) -> Iterable[tuple[str, tuple[str, ...]]]:
    """Group these members by the flaw that `flaw_of` finds in their machines."""
    members_by_flaw: dict[str, tuple[str, ...]] = {}
    for name, host in inputs.observed.reachable.items():
        if name in members and (flaw := flaw_of(host.machine)):
            members_by_flaw[flaw] = (*members_by_flaw.get(flaw, ()), name)
    return members_by_flaw.items()


# Tries new services before members stop together.
#
# Unlike in a rolling change, no first member shows a mistake while the others still serve.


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
