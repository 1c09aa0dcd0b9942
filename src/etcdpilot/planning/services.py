"""Decides which services start or restart, and in which order."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.adoption_steps import MoveIntoService
from etcdpilot.model.cluster import ClusterSpec, HostKind, MemberSpec
from etcdpilot.model.files import AuthorityBundle, Files, FileSpec, ProvidedFile, Text
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.member_steps import UpdateMember
from etcdpilot.model.membership import MemberState
from etcdpilot.model.observation import HostObservation, Observation, Process
from etcdpilot.model.plans import PlanningInput
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps import (
    EnableServices,
    InstallBinaries,
    MoveData,
    RestartMember,
    StartMembers,
    Step,
    WriteFiles,
)
from etcdpilot.model.versions import Version
from etcdpilot.planning.adopted import comparable, is_as_found, started_by_hand
from etcdpilot.planning.data import can_start, data_elsewhere, host_name, lost_data, once_others_run
from etcdpilot.planning.members import hand_over, leader_last, needs_binary
from etcdpilot.rendering.member_files import initial_cluster
from etcdpilot.rendering.options import member_options
from etcdpilot.rendering.running import flag_options, options_that_differ, running_options
from etcdpilot.rendering.unit_quoting import glob_path


def start_steps(inputs: PlanningInput) -> Iterator[StartMembers]:
    """Start all members that do not answer together, because none gets ready alone.

    This includes members that run but do not answer: starting them again changes nothing, but the
    step waits for them. A member that has lost its data never starts.
    """
    lost = lost_data(inputs)
    silent = tuple(
        member.name
        for member in inputs.wanted.members
        if is_silent(member, inputs.observed) and member.name not in lost
    )
    needed = leaving_but_needed(inputs, lost, silent)
    if silent or needed:
        yield StartMembers((*silent, *needed))


def leaving_but_needed(
    inputs: PlanningInput, lost: Collection[str], started: tuple[str, ...]
) -> tuple[str, ...]:
    """Stopped members that will leave, but are needed for a majority to agree to it."""
    observed = inputs.observed
    leaving = sorted(observed.membership.voters - inputs.wanted.names - set(lost))
    if not leaving or once_others_run({*lost, *leaving}, observed).holds:
        return ()
    stopped = [
        name
        for name in leaving
        if observed.membership.state_of(name) is MemberState.DOWN and can_start(name, observed)
    ]
    return tuple(host for name in stopped if (host := host_name(name, observed)) not in started)


def is_silent(member: MemberSpec, observed: Observation) -> bool:
    return (
        member.name in observed.reachable
        and observed.membership.state_of(member.name) is MemberState.DOWN
    )


def enable_steps(wanted: ClusterSpec, observed: Observation) -> Iterator[EnableServices]:
    if wanted.kind is HostKind.LOCAL:
        return
    disabled = tuple(
        name
        for name, host in observed.reachable.items()
        if name in wanted.names
        and not host.service.enabled
        and is_voter_or_unknown(name, observed)
        and not started_by_hand(wanted, host)
    )
    if disabled:
        yield EnableServices(disabled)


def is_voter_or_unknown(name: str, observed: Observation) -> bool:
    """New members are enabled when they join, except on a first start."""
    return not isinstance(observed.etcd.members, Known) or name in observed.membership.voters


def rolling_steps(inputs: PlanningInput, changes: Files, reasons: dict[str, str]) -> Iterator[Step]:
    """Change and restart one member at a time, the leader last, after it has handed over.

    If the leader restarted earlier, it would hand over to a member that restarts later, and clients
    would wait for a new leader more than once. Files are written right before each restart. So if
    one is wrong, members that crash meanwhile still have their old files.
    """
    elsewhere, names = data_elsewhere(inputs.wanted, inputs.observed), sorted(inputs.wanted.names)
    for name in leader_last(reasons, inputs):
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
            yield MoveData(name, elsewhere[name], member.paths.data, because=reasons[name])
        if files := changes.get(name):
            yield WriteFiles(((name, files),), because=reasons[name])
        if name not in elsewhere:
            yield from hand_over(name, inputs, names)
        if installs:
            yield InstallBinaries((name,), str(inputs.wanted.version))
        if pid := started_by_hand(inputs.wanted, host):
            yield MoveIntoService(name, pid, because=reasons[name])
        elif name in elsewhere:
            yield StartMembers((name,))
        else:
            yield RestartMember(name, because=reasons[name])


def restarts_alone(
    inputs: PlanningInput, reasons: dict[str, str], changes: Files
) -> Iterator[Step]:
    """Without other changes of the cluster file, such as another release, which need `apply`.

    `changes`: files of members that still run as they were found, which they get at this restart.
    """
    for name in leader_last(reasons, inputs):
        host = inputs.observed.reachable[name]
        if name in changes:
            yield from rolling_steps(inputs, changes, {name: reasons[name]})
            continue
        yield from hand_over(name, inputs, sorted(inputs.wanted.names))
        pid = started_by_hand(inputs.wanted, host)
        if pid and not is_as_found(inputs.wanted, host):  # it has the files for its service already
            yield MoveIntoService(name, pid, because=reasons[name])
        else:
            yield RestartMember(name, because=reasons[name])


def reason_to_restart(inputs: PlanningInput, name: str, changed: tuple[FileSpec, ...]) -> str:
    """Why a running member must restart, as a text; empty if it need not.

    The options of its process are compared, not its files: a file that was changed and restored
    needs no restart, but a member that did not restart after a change does. `initial-*` and
    `discovery*` are ignored.
    """
    wanted, host, status = (
        inputs.wanted,
        inputs.observed.reachable[name],
        inputs.observed.etcd.status(name),
    )
    version = wanted.version
    if started_by_hand(wanted, host):
        return "it was started by hand, and would not start again after a reboot"
    if host.process is None:
        return ""
    if version is not None and isinstance(status, Known):  # else the running binary is its own
        running = status.value.version
        if Version.parse(running) != version:
            return f"it runs etcd {running}, not {version}"
    as_found = is_as_found(wanted, host)
    if wanted.kind is HostKind.SSH and not as_found:
        if not host.process.executable.rpartition("/")[2].startswith("etcd"):
            return ""  # systemd or the guard, which will start it
        if not host.process.executable.endswith(f"/lib/etcdpilot/etcd-{version}/etcd"):
            # Another program was installed, for example by an interrupted run.
            return f"it still runs {host.process.executable}"
        if isinstance(host.binary, Unknown):
            return "its etcd program was changed after it was installed"
    if differing := differing_options(inputs, name, host.process):
        return f"{listed(differing)} {'changes' if len(differing) == 1 else 'change'}"
    return "" if as_found else reason_in_files(inputs, name, changed)


def reason_in_files(inputs: PlanningInput, name: str, changed: tuple[FileSpec, ...]) -> str:
    """Files that etcd or systemd reads only when the member starts."""
    host = inputs.observed.reachable[name]
    bundle = next((file for file in changed if is_authority(file)), None)
    if bundle is None:
        bundle = newer_bundle(inputs, name)
    if bundle is not None:
        return "its trusted authorities have changed"
    member = inputs.wanted.member(name)
    for file in changed:
        if file.path.endswith(".service") and needs_restart(file, member, host):
            return f"{file.path.rsplit('/', 1)[-1]} changed"
    return ""


def differing_options(inputs: PlanningInput, name: str, process: Process) -> tuple[str, ...]:
    """Options that a restart would change, except those from the user's own environment file."""
    wanted, member = inputs.wanted, inputs.wanted.member(name)
    options = member_options(wanted, member, initial_cluster(wanted, inputs.recorded))
    running = running_options(process)
    if member.service.users_env_file:
        own = {*options, *flag_options(process.arguments)}
        running = {option: value for option, value in running.items() if option in own}
    if is_as_found(wanted, inputs.observed.reachable[name]):
        options, running = comparable(wanted, options), comparable(wanted, running)
    return options_that_differ(options, running, wanted.version)


SETTING = re.compile(r"^\s*[^#;\s]", re.MULTILINE)  # a line that is not a comment

# The precision of the times of files and processes.
SAME_MOMENT = 0.05


def newer_bundle(inputs: PlanningInput, name: str) -> FileSpec | None:
    """A file of authorities that is newer than the process, after an interruption before the
    restart."""
    host = inputs.observed.reachable[name]
    if host.process is None or not host.process.started:
        return None
    for file in filter(is_authority, inputs.files[name]):
        there = host.file(file.path)
        if there and host.process.started + SAME_MOMENT < there.modified <= host.machine.clock:
            return file
    return None


def is_authority(file: FileSpec) -> bool:
    return isinstance(file.content, AuthorityBundle) or (
        isinstance(file.content, ProvidedFile) and file.content.is_authority
    )


def needs_restart(unit: FileSpec, member: MemberSpec, host: HostObservation) -> bool:
    """Whether a changed unit would run etcd differently. Options for a first start make no
    difference, and neither does an environment file of the user that sets nothing."""
    there = host.file(unit.path)
    if there is None or not isinstance(unit.content, Text):
        return there is not None
    before, after = without_initial(there.text), without_initial(unit.content.text)
    if path := member.service.users_env_file:
        theirs, line = host.file(path), f"EnvironmentFile=-{glob_path(path)}"
        if (theirs is None or not SETTING.search(theirs.text)) and line not in before:
            after = [each for each in after if each != line]
    return before != after


def without_initial(unit: str) -> list[str]:
    return [
        line for line in unit.splitlines() if "--initial-" not in line and "--discovery" not in line
    ]
