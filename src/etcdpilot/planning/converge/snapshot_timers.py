"""Plans timers on the hosts that take snapshots."""

from collections.abc import Collection, Iterator, Sequence

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.reports.known_backups import MissingSchedule
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import (
    FOR_TIMERS,
    Trait,
    has_step,
    hosts_changed_by,
    membership_after,
)
from etcdpilot.model.steps.steps import FreeHosts, InstallBinaries, Step, WriteFiles
from etcdpilot.model.steps.timer_steps import StartTimers, StopTimers
from etcdpilot.model.steps.user_steps import EnableAuthentication
from etcdpilot.planning.checks.adopted_checks import is_as_found, is_untouched, not_taken_over
from etcdpilot.planning.checks.file_differences import (
    absent_optional,
    all_changes,
    with_files,
    without,
)
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.converge.member_changes import needs_binary
from etcdpilot.platforms.platform_interface import BackupTimer
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.certificate_files import client_authority, snapshot_pair


def with_member_schedules(inputs: PlanningInput, steps: Sequence[Step]) -> tuple[Step, ...]:
    """Append the steps that keep the backup timers of reachable members as the cluster file says.

    They come after the members' own steps, because new members have etcdctl and their certificates
    by then. A member that does not vote after those steps gets its timer once it does.
    """
    after = membership_after(steps, inputs.observed.membership)
    voting = set(filter(after.is_voting, after.names))
    return (*steps, *schedule_steps(inputs, steps, voting))


def schedule_steps(
    inputs: PlanningInput, earlier: Sequence[Step], running: Collection[str]
) -> Iterator[Step]:
    """Yield the steps that install and start the timers of the `running` members, or stop timers.

    A timer is stopped if the cluster file turns it off, or if etcd would refuse its snapshots.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    is_wanted = inputs.recorded.members_back_up or wanted.wants_snapshots
    if not (is_wanted or wanted.declines_snapshots):
        return
    timers = own_timers(inputs)
    enabled = {name for name, timer in timers.items() if hosts[name].file(timer.link)}
    idle = set(without_login(inputs, earlier) if is_wanted else timers)
    for timer, names in by_name(timers, idle & enabled):
        yield StopTimers(names, timer)
    working = {name: timer for name, timer in timers.items() if name in set(running) - idle}
    if working:
        yield from tool_steps(inputs)
        yield from file_steps(inputs, working, earlier)
    for timer, names in by_name(working, working.keys() - enabled):
        yield StartTimers(names, timer)


def timers_last(steps: Sequence[Step]) -> tuple[Step, ...]:
    """Move the start of timers to the end, so that the first snapshot has the cluster's users."""
    return tuple(sorted(steps, key=lambda step: isinstance(step, StartTimers)))


def without_timer_steps(plan: Plan) -> tuple[Step, ...]:
    """Return the plan's other steps. Timers hold up no command: each change ends with their steps,
    as housekeeping."""

    def is_for_timers(step: Step) -> bool:
        if isinstance(step, WriteFiles):
            return step.is_for_timers
        return Trait.SWITCHES_TIMERS in step.traits

    return tuple(step for step in plan.bare_steps if not is_for_timers(step))


def own_timers(inputs: PlanningInput) -> dict[str, BackupTimer]:
    """Return the timers of the reachable members.

    Static pods and adopted members without our files are left out, unless kubeadm manages the
    cluster.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    timers = {name: timer for name, timer in timers_of(wanted).items() if name in hosts}
    if wanted.abilities.follows_manager:
        return timers
    return {
        name: timer
        for name, timer in timers.items()
        if not (wanted.member(name).is_static_pod or is_as_found(wanted, hosts[name]))
    }


def file_steps(
    inputs: PlanningInput, timers: dict[str, BackupTimer], earlier: Sequence[Step] = ()
) -> Iterator[WriteFiles]:
    """Yield the step that writes what these timers lack: their certificates, scripts and units."""
    changes = all_changes(inputs, {name: timer.files for name, timer in timers.items()})
    files = {
        name: (*missing_certificate(inputs, name, earlier), *changes.get(name, ()))
        for name in timers
    }
    if files := with_files(files):
        yield WriteFiles(tuple(files.items()), because=FOR_TIMERS)


def missing_certificate(
    inputs: PlanningInput, name: str, earlier: Sequence[Step]
) -> tuple[FileSpec, ...]:
    """Return the member's certificate for snapshots with its key, if its host lacks it.

    Once it is there, it is renewed and rotated like the member's other certificates.
    """
    host = inputs.observed.reachable.get(name)
    missing = absent_optional(inputs.files[name], host) if host else ()
    for step in earlier:
        if isinstance(step, WriteFiles):
            missing = without(missing, dict(step.files).get(name, ()))
    return missing


def without_login(inputs: PlanningInput, earlier: Sequence[Step]) -> tuple[str, ...]:
    """Name the members whose snapshots etcd's authentication would refuse, also after this plan."""
    wanted = inputs.wanted
    if not wanted.enables_auth:
        return ()
    names = tuple(own_timers(inputs))
    if not wanted.has_root_on_hosts:
        return names
    if can_sign(inputs, earlier):
        return ()
    return tuple(name for name in names if missing_certificate(inputs, name, earlier))


def can_sign(inputs: PlanningInput, earlier: Sequence[Step]) -> bool:
    """Tell whether the plan may issue certificates without a new reason to fail.

    A snapshot that nobody has asked for must not make a change or a repair depend on a passphrase,
    or on an outside signer.
    """
    recorded = inputs.recorded
    authority = recorded.authority(client_authority(inputs.wanted))
    if authority is None or recorded.members_back_up or any(step.signs for step in earlier):
        return True
    return not authority.is_outside and (recorded.has_ca_passphrase or not authority.sealed)


def missing_snapshots(inputs: PlanningInput, steps: Sequence[Step]) -> MissingSchedule | None:
    """Say which members take no snapshots after these steps, although they are to, and why."""
    wanted = inputs.wanted
    names = without_login(inputs, ()) if wanted.wants_snapshots else ()
    if wanted.has_snapshot_certificate:
        names = tuple(name for name in names if missing_certificate(inputs, name, steps))
    if not names:
        return None
    what = (
        f"No snapshots are taken on {listed(names)}: with authentication, only root may take them"
    )
    if wanted.has_snapshot_certificate:
        return MissingSchedule(
            f"{what}, and its certificate needs the CA's passphrase or signer.",
            Remedy("Issue it:", Command("backup schedule --on-members")),
        )
    return MissingSchedule(
        f"{what}, and etcdpilot cannot issue a certificate for it.", other_backups(wanted)
    )


def refused_snapshots(inputs: PlanningInput) -> MissingSchedule | None:
    """Say which members' snapshots fail if authentication was enabled outside the cluster file."""
    wanted, names = inputs.wanted, tuple(own_timers(inputs))
    if wanted.has_root_on_hosts or not (wanted.wants_snapshots and names):
        return None
    what = (
        f"The snapshots of {listed(names)} fail: authentication is on, and only root may take them."
    )
    return MissingSchedule(what, other_backups(wanted))


def other_backups(wanted: ClusterSpec) -> Remedy:
    """Advise how to get backups if etcdpilot issues no certificate for the members' snapshots."""
    from_here = Remedy(
        "Let this machine take the backups, and write `on-members: false` below `backup` in the cluster file:",
        Command("upkeep install"),
    )
    if not (wanted.encrypted and wanted.tls.issuer.installs_files):
        return from_here
    return Remedy(
        "Put a client certificate for root on the hosts: write `client-file: client` below `tls` in the cluster "
        "file. Then run:",
        Command("apply"),
        "Or:",
        from_here,
    )


def schedule_warnings(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Advice]:
    """Warn if this plan leaves members without snapshots, or snapshots without their member."""
    enables_auth = has_step(steps, EnableAuthentication)
    stops_timers = has_step(steps, StopTimers)
    if (enables_auth or stops_timers) and (missing := missing_snapshots(inputs, steps)):
        yield Remedy(missing.what, missing.command)
    if losing := losing_root(inputs):
        yield (
            f"Without `auth` in the cluster file, the snapshots of {listed(losing)} no longer log in as root. "
            "If authentication stays enabled, they fail unless you write `client-file: client` below `tls`."
        )
    leaving = {step.member for step in steps if isinstance(step, RemoveMember)}
    leaving |= hosts_changed_by(steps, FreeHosts)
    for former in inputs.wanted.former:
        if former.name in leaving and (directory := left_snapshots(inputs, former)):
            name = plain_name(former.name)
            yield Remedy(
                f"The snapshots of {name} stay in {directory} on {former.host}. They contain all keys. "
                "To delete them, run there:",
                Command.shell("find {} -name {} -delete", directory, f"{name}-????????T*Z.db*"),
            )


def losing_root(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the members whose timers have a certificate that only the removed `auth` gave them."""
    wanted, names = inputs.wanted, []
    if wanted.auth is not None or wanted.has_root_on_hosts or not wanted.wants_snapshots:
        return ()
    for name, timer in own_timers(inputs).items():
        certificate, _ = snapshot_pair(wanted, wanted.member(name))
        installed = (inputs.observed.reachable[name].file(file.path) for file in timer.files)
        if any(file and f"--cert={certificate}" in file.text for file in installed):
            names.append(name)
    return tuple(names)


def left_snapshots(inputs: PlanningInput, former: MemberSpec) -> str:
    """Return the directory with a former member's snapshots, unless a timer goes on pruning it."""
    wanted, host = inputs.wanted, inputs.observed.reachable.get(former.name)
    timer = platform_of(wanted).backup_timer(former)
    place = (plain_name(former.name), former.host)
    if host is None or timer is None or any((x.name, x.host) == place for x in wanted.members):
        return ""
    return timer.snapshots if any(host.file(file.path) for file in timer.files) else ""


def schedule_plan(inputs: PlanningInput, *, access_control: bool) -> Plan:
    """Plan `backup schedule --on-members`: install and start a backup timer on each member.

    The timers are always started, because starting a running one changes nothing. `access_control`
    says that etcd's auth is enabled, so that only its users may take snapshots.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    timers = timers_of(wanted)
    steps: list[Step] = [*tool_steps(inputs), *file_steps(inputs, timers)]
    enabled = {name for name in timers if name in hosts and hosts[name].file(timers[name].link)}
    for timer, names in by_name(timers, enabled):
        steps.append(StartTimers(names, timer, takes_first=False))
    steps += [
        StartTimers(names, timer) for timer, names in by_name(timers, timers.keys() - enabled)
    ]
    refusals = [
        not_taken_over(name, "Its backups need binaries and certificates that etcdpilot installs.")
        for name, host in hosts.items()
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
    if wanted.has_root_on_hosts:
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
    timers = timers_of(inputs.wanted)
    return plan_of(inputs, [StopTimers(names, timer) for timer, names in by_name(timers, timers)])


def timers_of(wanted: ClusterSpec) -> dict[str, BackupTimer]:
    """Return the backup timer of each member. Members whose platform has none are left out."""
    platform = platform_of(wanted)
    return {each.name: timer for each in wanted.members if (timer := platform.backup_timer(each))}


def by_name(
    timers: dict[str, BackupTimer], members: Collection[str]
) -> list[tuple[str, tuple[str, ...]]]:
    """Group these members by the name of their backup timer."""
    members_of_timer: dict[str, tuple[str, ...]] = {}
    for member, timer in timers.items():
        if member in members:
            members_of_timer[timer.name] = (*members_of_timer.get(timer.name, ()), member)
    return list(members_of_timer.items())
