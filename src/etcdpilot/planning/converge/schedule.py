"""Plans timers on the hosts that take snapshots."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.steps.steps import InstallBinaries, Step, WriteFiles
from etcdpilot.model.steps.timer_steps import StartTimers, StopTimers
from etcdpilot.planning.checks.adopted import is_as_found, is_untouched, not_taken_over
from etcdpilot.planning.checks.files import all_changes
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.converge.members import needs_binary
from etcdpilot.platforms.interface import BackupTimer
from etcdpilot.platforms.registry import platform_of

WHY = "members take backups on a schedule"


def with_member_schedules(inputs: PlanningInput, steps: Sequence[Step]) -> tuple[Step, ...]:
    """Append the steps that keep the backup timers installed and running on reachable members.

    This applies once `backup schedule --on-members` has installed them. They come last, because new
    members have etcdctl and their certificates by then. Static pods and adopted members without our
    files are left out, unless kubeadm manages the cluster.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    if not inputs.recorded.members_back_up:
        return tuple(steps)
    timers = {}
    for name, timer in timers_of(wanted).items():
        if name not in hosts:
            continue
        if wanted.abilities.follows_manager or not (
            wanted.member(name).is_static_pod or is_as_found(wanted, hosts[name])
        ):
            timers[name] = timer
    all_steps = [*steps, *tool_steps(inputs)]
    if changes := all_changes(inputs, {name: timer.files for name, timer in timers.items()}):
        all_steps.append(WriteFiles(tuple(changes.items()), because=WHY))
    stopped = {name: timer for name, timer in timers.items() if not hosts[name].file(timer.link)}
    all_steps += [StartTimers(names, timer) for timer, names in by_name(stopped)]
    return tuple(all_steps)


def schedule_plan(inputs: PlanningInput, *, access_control: bool) -> Plan:
    """Plan `backup schedule --on-members`: install and start a backup timer on each member.

    The timers are always started, because starting a running one changes nothing. `access_control`
    says that etcd's auth is enabled, so that only its users may take snapshots.
    """
    wanted = inputs.wanted
    timers = timers_of(wanted)
    files = {name: timer.files for name, timer in timers.items()}
    steps: list[Step] = list(tool_steps(inputs))
    if changes := all_changes(inputs, files):
        steps.append(WriteFiles(tuple(changes.items()), because=WHY))
    steps += [StartTimers(names, timer) for timer, names in by_name(timers)]
    refusals = [
        not_taken_over(name, "Its backups need binaries and certificates that etcdpilot installs.")
        for name, host in inputs.observed.reachable.items()
        if is_untouched(wanted, host) and not wanted.abilities.follows_manager
    ]
    if access_control:
        refusals += access_refusals(wanted)
    return plan_of(inputs, steps, refusals)


def tool_steps(inputs: PlanningInput) -> Iterator[InstallBinaries]:
    """Yield the step that installs etcdctl on nodes whose etcd comes from a container image."""
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    lacking = tuple(
        name for name in hosts if name in wanted.names and needs_binary(wanted, hosts[name])
    )
    if wanted.abilities.follows_manager and lacking:
        yield InstallBinaries(lacking, str(wanted.version))


def access_refusals(wanted: ClusterSpec) -> Iterator[Refusal]:
    """Refuse backups on the members under authentication, unless they have a certificate for root.

    The members' own certificates do not belong to a user of etcd.
    """
    if wanted.tls.has_client_file:
        return
    remedy = Remedy("Let this machine take the backups:", Command("upkeep install"))
    if wanted.issues_certificates:
        remedy = Remedy(
            "Put a client certificate for root on the hosts: write `client-file: client` below `tls` in the "
            "cluster file. Then run:",
            Command("apply"),
            Command("backup schedule --on-members"),
            "Or let this machine take the backups:",
            Command("upkeep install"),
        )
    yield Refusal(
        "The members are not allowed to take snapshots.",
        "etcd's access control is on, and only a user with the role root may take snapshots.",
        remedy,
        "REF-032",
    )


def unschedule_plan(inputs: PlanningInput) -> Plan:
    """Plan to stop the backup timers on all members. Their snapshots and files stay."""
    return plan_of(
        inputs, [StopTimers(names, timer) for timer, names in by_name(timers_of(inputs.wanted))]
    )


def timers_of(wanted: ClusterSpec) -> dict[str, BackupTimer]:
    """Return the backup timer of each member. Members whose platform has none are left out."""
    platform = platform_of(wanted)
    return {each.name: timer for each in wanted.members if (timer := platform.backup_timer(each))}


def by_name(timers: dict[str, BackupTimer]) -> list[tuple[str, tuple[str, ...]]]:
    """Group the members by the name of their backup timer."""
    members_of_timer: dict[str, tuple[str, ...]] = {}
    for member, timer in timers.items():
        members_of_timer[timer.name] = (*members_of_timer.get(timer.name, ()), member)
    return list(members_of_timer.items())
