"""Decides which services start or restart, and in which order."""

from collections.abc import Collection, Iterable, Iterator

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.host_files import AuthorityBundle, Files, FileSpec, ProvidedFile
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.steps.adoption_steps import MoveIntoService
from etcdpilot.model.steps.member_steps import UpdateMember
from etcdpilot.model.steps.step_facts import hosts_changed_by
from etcdpilot.model.steps.steps import (
    EnableServices,
    InstallBinaries,
    MoveData,
    RestartMember,
    StartMembers,
    Step,
    WriteFiles,
)
from etcdpilot.planning.checks.adopted_checks import comparable, has_wrong_binary, is_as_found
from etcdpilot.planning.checks.data_checks import (
    can_start,
    crashing_members,
    data_elsewhere,
    lost_data,
    once_others_run,
)
from etcdpilot.planning.checks.file_differences import all_changes
from etcdpilot.planning.checks.running_releases import last_run_of, running_releases
from etcdpilot.planning.checks.stopped import stopped_members
from etcdpilot.planning.converge.member_changes import hand_over, leader_last, needs_binary, voting
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.options import initial_cluster, member_options
from etcdpilot.rendering.process_options import options_that_differ

NEW_CERTIFICATE = Capability.RELOAD_CERTIFICATES.lack


def start_steps(inputs: PlanningInput) -> Iterator[StartMembers]:
    """Yield one step that starts all members that are down together, as none gets ready alone.

    This includes members that run but do not answer: starting them again changes nothing, but the
    step waits for them, and restarts those that hang. It includes leaving members if the quorum
    needs them. A member without its data or on an unreachable host never starts, nor does one that
    `member stop` keeps down.
    """
    lost = {*lost_data(inputs), *stopped_members(inputs)}
    silent = tuple(
        member.name
        for member in inputs.wanted.members
        if is_silent(member, inputs.observed) and member.name not in lost
    )
    needed = leaving_but_needed(inputs, lost, silent)
    if silent or needed:
        yield StartMembers((*silent, *needed))


def installs_of_leaving(inputs: PlanningInput) -> Iterator[InstallBinaries]:
    """Yield the steps that give leaving members their last release back, if they must start.

    That is needed only where another binary is installed now. An adopted member whose own etcd
    cannot read its data gets the cluster file's release instead.
    """
    if not inputs.wanted.abilities.installs_binaries:
        return
    starting = hosts_changed_by(start_steps(inputs), StartMembers)
    for name in sorted(starting - inputs.wanted.names):
        host = inputs.observed.reachable[name]
        run = last_run_of(inputs, name)
        if is_as_found(inputs.wanted, host):
            if has_wrong_binary(inputs, name):
                yield InstallBinaries((name,), str(inputs.wanted.version))
        elif run and host.binary != Known(run.release):
            yield InstallBinaries((name,), str(run.release))


def leaving_but_needed(
    inputs: PlanningInput, lost: Collection[str], started: tuple[str, ...]
) -> tuple[str, ...]:
    """Name the stopped members that will leave, but must start for a quorum to agree to that.

    There are none if the others can form a quorum. Those that are `lost`, already `started` or
    unreachable are left out. One that is replaced on its own host has the name of its replacement.
    """
    observed = inputs.observed
    leaving = sorted(observed.membership.voters - inputs.wanted.names - set(lost))
    if not leaving or once_others_run({*lost, *leaving, *crashing_members(inputs)}, observed).holds:
        return ()
    stopped = [
        name for name in leaving if observed.membership.is_down(name) and can_start(name, observed)
    ]
    hosts = [observed.host_name(name) for name in stopped]
    return tuple(host for host in hosts if host not in started)


def is_silent(member: MemberSpec, observed: Observation) -> bool:
    """Tell whether a member is down while its host is reachable, so that it can be started."""
    is_down = observed.membership.is_down(member.name)
    return is_down and member.name in observed.reachable


def enable_steps(inputs: PlanningInput) -> Iterator[EnableServices]:
    """Yield the step that makes the voters' services start at boot, where they would not.

    Members that were started by hand, or that `member stop` keeps down, are left out.
    """
    wanted, observed = inputs.wanted, inputs.observed
    if not wanted.abilities.starts_at_boot or wanted.abilities.stays_stopped:
        return
    disabled = tuple(
        name
        for name, host in observed.reachable.items()
        if name in wanted.names.difference(stopped_members(inputs))
        and not host.is_enabled
        and is_voter_or_unknown(name, observed)
        and not platform_of(wanted).started_by_hand(host)
    )
    if disabled:
        yield EnableServices(disabled)


def is_voter_or_unknown(name: str, observed: Observation) -> bool:
    """Tell whether this member is a voter, or no voter is known yet, as on a first start.

    Other new members are enabled when they join.
    """
    voters = observed.membership.voters
    return not voters or name in voters


def rolling_steps(inputs: PlanningInput, changes: Files, reasons: dict[str, str]) -> Iterator[Step]:
    """Change and restart one member at a time, the leader last, after it has handed over.

    If the leader restarted earlier, it would hand over to a member that restarts later, and clients
    would wait for a new leader more than once. Files are written right before each restart. So if
    one is wrong, members that crash meanwhile still have their old files. Members that may still
    have a failed change go first, because the quorum cannot rest on them.
    """
    elsewhere = data_elsewhere(inputs.wanted, inputs.observed)
    names = sorted(inputs.wanted.names)
    rollout = inputs.recorded.rollout
    unreliable = rollout.unreliable(inputs.wanted) if rollout else set()
    for name in sorted(leader_last(reasons, inputs), key=lambda name: name not in unreliable):
        member, entry = inputs.wanted.member(name), inputs.entries.get(name)
        host = inputs.observed.reachable[name]
        installs = needs_binary(inputs.wanted, host) or is_as_found(inputs.wanted, host)
        if installs and isinstance(host.binary, Absent):
            # Before a unit names this program: the member may crash at any time.
            yield InstallBinaries((name,), str(inputs.wanted.version))
            installs = False
        if entry is not None and not entry.is_at(member.advertise_peer_urls):
            yield UpdateMember(name, as_hex(entry.id), member.advertise_peer_urls)
        if name in elsewhere:  # moving the data stops it
            yield from hand_over(name, inputs, names)
            place = platform_of(inputs.wanted).data_place(member)
            yield MoveData(name, elsewhere[name], place, because=reasons[name])
        if files := changes.get(name):
            yield WriteFiles(((name, files),), because=reasons[name])
        if name not in elsewhere:
            yield from hand_over(name, inputs, names)
        if installs:
            yield InstallBinaries((name,), str(inputs.wanted.version))
        if pid := platform_of(inputs.wanted).started_by_hand(host):
            yield MoveIntoService(name, pid, because=reasons[name])
        elif name in elsewhere:
            yield StartMembers((name,))
        else:
            yield RestartMember(name, because=reasons[name])


def restarts_alone(
    inputs: PlanningInput, reasons: dict[str, str], changes: Files
) -> Iterator[Step]:
    """Restart these members one at a time, the leader last, without applying other changes.

    Another release, for example, needs `apply`. `changes` has the files of adopted members that
    still run as they were found, which they get at this restart.
    """
    for name in leader_last(reasons, inputs):
        host = inputs.observed.reachable[name]
        if name in changes:
            yield from rolling_steps(inputs, changes, {name: reasons[name]})
            continue
        yield from hand_over(name, inputs, sorted(inputs.wanted.names))
        pid = platform_of(inputs.wanted).started_by_hand(host)
        if pid and not is_as_found(inputs.wanted, host):  # it has the files for its service already
            yield MoveIntoService(name, pid, because=reasons[name])
        else:
            is_change = platform_of(inputs.wanted).may_restart_changed(host)
            yield RestartMember(name, because=reasons[name], is_change=is_change)


def files_when_restarted(inputs: PlanningInput) -> Files:
    """The files of members that were adopted and get those of etcdpilot at their next restart. If
    the cluster file names another release, they wait for `apply`, which has checks for that."""
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    running = running_releases(inputs.observed)
    found = {
        name: inputs.files[name]
        for name in wanted.names
        if name in hosts
        and is_as_found(wanted, hosts[name])
        and running.get(name) == wanted.version
    }
    return all_changes(inputs, found)


def reason_to_restart(inputs: PlanningInput, name: str, changed: tuple[FileSpec, ...]) -> str:
    """Say why a running member must restart to match the cluster file, or return an empty text.

    The options of its process are compared, not its files: a file that was changed and restored
    needs no restart, but a member that did not restart after a change does. `initial-*` and
    `discovery*` are ignored.
    """
    wanted = inputs.wanted
    host = inputs.observed.reachable[name]
    status = inputs.observed.etcd.status(name)
    version = wanted.version
    if platform_of(wanted).started_by_hand(host):
        return "it was started by hand, and would not start again after a reboot"
    if not host.runs:
        return ""
    if version is not None and isinstance(status, Known):  # else the running binary is its own
        running = status.value.version
        if Version.parse(running) != version:
            return f"it runs etcd {running}, not {version}"
    platform, as_found = platform_of(wanted), is_as_found(wanted, host)
    if not as_found:
        if not platform.has_reached_etcd(host):
            return ""
        if why := platform.outdated_binary(host):
            return why
    if differing := differing_options(inputs, name):
        return f"{listed(differing)} {'changes' if len(differing) == 1 else 'change'}"
    return "" if as_found else reason_in_files(inputs, name, changed)


def reason_in_files(inputs: PlanningInput, name: str, changed: tuple[FileSpec, ...]) -> str:
    """Say which change of files needs a restart of this member, or return an empty text.

    CAs, configuration and units are read only when the member starts.
    """
    host = inputs.observed.reachable[name]
    if any(map(is_authority, changed)) or newer_bundle(inputs, name):
        return "its trusted CAs have changed"
    if awaits_reload(inputs, name, changed):
        return NEW_CERTIFICATE
    if awaits_restart(inputs, name):
        return "its configuration was written after it started"
    return platform_of(inputs.wanted).outdated_service(inputs.wanted.member(name), host, changed)


def differing_options(inputs: PlanningInput, name: str) -> tuple[str, ...]:
    """Name the etcd options in which the running process differs from the cluster file."""
    wanted, member = inputs.wanted, inputs.wanted.member(name)
    initial = initial_cluster(wanted, inputs.recorded)
    options = member_options(wanted, member, initial, inputs.recorded)
    host = inputs.observed.reachable[name]
    running = platform_of(wanted).comparable_options(member, host, options)
    if is_as_found(wanted, host):
        options, running = comparable(wanted, options), comparable(wanted, running)
    return options_that_differ(options, running, wanted.version)


# The precision of the times of files and processes.
SAME_MOMENT = 0.05


def newer_bundle(inputs: PlanningInput, name: str) -> FileSpec | None:
    """Return a CA bundle of this member that was written after its process started, or None.

    That happens if a change was interrupted before its restart.
    """
    host = inputs.observed.reachable[name]
    bundles = filter(is_authority, inputs.files[name])
    return next((file for file in bundles if is_newer_than_process(file.path, host)), None)


def awaits_reload(inputs: PlanningInput, name: str, changed: Collection[FileSpec]) -> bool:
    """Tell whether only a restart makes this member serve its newest certificates.

    These are `changed` now, or were written after its process started.
    """
    release = running_releases(inputs.observed).get(name)
    if release is None or not Capability.RELOAD_CERTIFICATES.is_missing_in(release):
        return False
    wanted, host = inputs.wanted, inputs.observed.reachable[name]
    if not wanted.encrypted or is_as_found(wanted, host):
        return False
    own = wanted.certificate_paths(wanted.member(name))
    paths = (own.server_cert, own.peer_cert)
    if any(file.path in paths for file in changed):
        return True
    return any(is_newer_than_process(path, host) for path in paths)


def restarts_for_certificates(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Step]:
    """Restart the voters that would go on serving their old certificates after these steps."""
    written: Files = {}
    for step in steps:
        if isinstance(step, WriteFiles):
            written |= dict(step.files)
    reasons = {}
    for name in voting(inputs.observed):
        is_ours = name in inputs.wanted.names and name in inputs.observed.reachable
        if is_ours and awaits_reload(inputs, name, written.get(name, ())):
            reasons[name] = NEW_CERTIFICATE
    return restarts_alone(inputs, reasons, {})


def awaits_restart(inputs: PlanningInput, name: str) -> bool:
    """Tell whether an interrupted rollout has written this member's files, but not restarted it.

    This goes by the files' times, because a process does not show its unit.
    """
    rollout, host = inputs.recorded.rollout, inputs.observed.reachable[name]
    member = rollout.current(inputs.wanted).get(name) if rollout else None
    if member is None or member.has_answered:
        return False
    return any(is_newer_than_process(file.path, host) for file in member.files)


def is_newer_than_process(path: str, host: HostObservation) -> bool:
    """Tell whether this file on the host was modified after the member's etcd started."""
    on_host = host.file(path)
    if on_host is None or not host.started:
        return False
    return host.started + SAME_MOMENT < on_host.modified <= host.machine.clock


def is_authority(file: FileSpec) -> bool:
    """Tell whether this file holds CA certificates, ours or those that the user provides."""
    is_provided = isinstance(file.content, ProvidedFile) and file.content.is_authority
    return is_provided or isinstance(file.content, AuthorityBundle)
