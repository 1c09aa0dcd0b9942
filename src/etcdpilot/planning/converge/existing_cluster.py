"""Plans changes of an existing cluster."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import Files, FileSpec
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.steps.member_steps import MoveLeader, UpdateMember
from etcdpilot.model.steps.step_facts import membership_after
from etcdpilot.model.steps.steps import InstallBinaries, MoveData, Step, StopMembers, WriteFiles
from etcdpilot.planning.checks.adopted_checks import cannot_start_as_found, is_as_found
from etcdpilot.planning.checks.certificate_needs import authority_steps
from etcdpilot.planning.checks.data_checks import data_elsewhere, lost_data
from etcdpilot.planning.checks.file_differences import all_changes, without
from etcdpilot.planning.checks.lifetimes import ABOUT_TO_EXPIRE, renewals_first, renewals_of_leaving
from etcdpilot.planning.checks.running_releases import (
    as_it_was,
    behind,
    files_as_they_were,
    releases,
)
from etcdpilot.planning.checks.version_checks import install_steps, preparing_steps
from etcdpilot.planning.converge import encryption, service_order
from etcdpilot.planning.converge.member_changes import (
    leftovers,
    membership_steps,
    needs_binary,
    voting,
)
from etcdpilot.planning.converge.revocation_changes import revoking_steps, without_lists
from etcdpilot.platforms.platform_registry import platform_of

FILES_DIFFER = "the files on the host differ from the cluster file"


def change_steps(before: PlanningInput, *, only_starting: bool = False) -> Iterator[Step]:
    """Yield the steps from the present to the desired cluster. Each part makes the next safer:

    1. Certificates are revoked and renewed, which needs no restart. With an expired one, a member
       that restarts could not connect to its peers.
    2. Stopped members start, with the release that they had. All later steps need a majority, and
       with every member back the cluster can afford that one of them restarts.
    3. Members join and leave while all others run as before.
    4. Files that need no restart are written.
    5. Members restart one at a time, the leader last.

    With `only_starting`, the steps end after part 2.
    """
    wanted = before.wanted
    observed = before.observed
    migrates = encryption.needs_tls_migration(before)
    lost = lost_data(before)
    last_runs = behind(before)
    old_runs = {name: run for name, run in last_runs.items() if name not in lost}
    files = {
        member.name: before.files[member.name]
        for member in wanted.members
        if observed.membership.state_of(member.name) not in (MemberState.ABSENT, MemberState.ADDED)
    }
    old_files: Files = {}
    if not migrates:
        old_files = {name: files_as_they_were(name, run, before) for name, run in last_runs.items()}
    changes = with_reverts(before, all_changes(before, files | old_files))
    reasons = restart_reasons(before, changes)
    changes = without_untouched_adopted(before, changes, reasons)

    # 1. Renew certificates.
    yield from authority_steps(before)
    revoking = tuple(revoking_steps(before))
    yield from revoking
    changes = without_lists(changes, revoking)
    renewed, changes = renewals_first(changes, before)
    renewed = renewed | renewals_of_leaving(before)
    if renewed:
        yield WriteFiles(tuple(renewed.items()), because=ABOUT_TO_EXPIRE)

    # 2. Start stopped members. Those with an old release get the new one in part 5.
    if migrates:
        yield from start_stopped_members(before, {}, old_runs)
    else:
        updates = tuple(peer_url_updates(before, reasons))
        yield from updates
        before = once_updated(before, updates)
        yield from start_stopped_members(before, changes, old_runs)
    if only_starting:
        return
    for name, old in old_files.items():
        changes[name] = without(files[name], old)
    for name, run in old_runs.items():
        reasons[name] = f"it runs etcd {run.release}, not {wanted.version}"

    # 3. Let members join and leave.
    inputs = replace(before, observed=once_started(before, old_runs))
    yield from leftovers(inputs)
    running = {name: release for name, release in releases(before).items() if name not in lost}
    prepared = tuple(preparing_steps(wanted, observed, reasons, running))
    joins_and_leaves = tuple(membership_steps(inputs, prepared))
    yield from joins_and_leaves
    inputs = replace(inputs, handed_to=last_successor(joins_and_leaves))

    # 4. Do what needs no restart.
    yield from writes_without_restart(changes, reasons, observed)
    yield from installs_without_restart(wanted, reasons, observed)
    yield from service_order.enable_steps(inputs)
    yield from (step for step in prepared if step not in joins_and_leaves)

    # 5. Restart members.
    if migrates:
        yield from restarts_with_tls_migration(inputs, changes, reasons)
    else:
        yield from service_order.rolling_steps(inputs, changes, reasons)


def without_untouched_adopted(
    inputs: PlanningInput, changes: Files, reasons: dict[str, str]
) -> Files:
    """Drop the file changes of adopted members that can keep running with their own files.

    They get ours only if they restart anyway, or cannot start with theirs. A revocation list is
    always ours.
    """
    kept: Files = {}
    for name, files in changes.items():
        is_untouched = name not in reasons and is_as_found(
            inputs.wanted, inputs.observed.reachable[name]
        )
        if not is_untouched or cannot_start_as_found(inputs, name):
            kept[name] = files
        elif lists := tuple(file for file in files if isinstance(file.content, RevocationList)):
            kept[name] = lists
    return kept


def restarts_with_tls_migration(
    inputs: PlanningInput, changes: Files, reasons: dict[str, str]
) -> Iterator[Step]:
    """Take all members through the transition between http and https, then to their final files.

    The transition comes first, so that members which have moved still reach those which have not.
    """
    transition, written = encryption.transition_steps(inputs)
    yield from transition
    leader = last_successor(transition) or inputs.handed_to
    inputs = replace(inputs, handed_to=leader)
    changes, crossings = encryption.steps_after_transition(changes, written, inputs)
    restarts = service_order.rolling_steps(inputs, changes, reasons | crossings)
    yield from (step for step in restarts if step not in transition)


def once_started(inputs: PlanningInput, old_runs: dict[str, LastRun]) -> Observation:
    """Predict the state after the stopped members have started, each with its last release.

    If no member answers now, the recorded member list is used. Every step checks the membership
    that it relies on, so if the list is out of date, the run stops before the next change.
    """
    observed = inputs.observed
    hosts = []
    for name, host in observed.hosts:
        if name in old_runs and isinstance(host, Known):
            host = Known(host_once_started(host.value, old_runs[name]))
        hosts.append((name, host))
    membership = membership_after(service_order.start_steps(inputs), observed.membership)
    etcd = observed.etcd
    if not isinstance(etcd.members, Known):
        entries = tuple(recorded_members(inputs))
        etcd = replace(etcd, members=Known(entries))
    return replace(observed, hosts=tuple(hosts), etcd=etcd, membership=membership)


def host_once_started(host: HostObservation, run: LastRun) -> HostObservation:
    """Predict a host with its last release, and with its data where the cluster file says."""
    data = replace(host.data, has_member=True)
    return replace(host, binary=Known(run.release), installed=True, data=data)


def recorded_members(inputs: PlanningInput) -> Iterator[MemberEntry]:
    """Yield the member list as it was when the cluster last answered."""
    members = {member.name: member for member in inputs.wanted.machines}
    for name, member_id in inputs.recorded.member_ids:
        member = members.get(name)
        if member is not None and member.retire == member_id:
            member = members.get(retired(name), member)  # its successor may have other URLs
        if member is not None:
            urls = (member.advertise_peer_urls, member.advertise_client_urls)
            yield MemberEntry(int(member_id, 16), name, *urls, is_learner=False)


def last_successor(steps: tuple[Step, ...]) -> str:
    """Name the member to which these steps last move the leadership, or return an empty text."""
    return next((step.to for step in reversed(steps) if isinstance(step, MoveLeader)), "")


def peer_url_updates(inputs: PlanningInput, reasons: dict[str, str]) -> Iterator[UpdateMember]:
    """Yield a step for each voter whose listed peer URLs differ from the cluster file.

    Members that restart, which `reasons` names, are left out: theirs are updated right before the
    restart. So are those on unreachable hosts. Without a quorum there are no steps.
    """
    for member in inputs.wanted.members:
        entry = inputs.entries.get(member.name)
        if entry is None or member.name in reasons or member.name not in inputs.observed.reachable:
            continue
        if entry.is_learner:  # see `learners_to_add_again`
            continue
        if not entry.is_at(member.advertise_peer_urls) and inputs.has_quorum:
            yield UpdateMember(member.name, as_hex(entry.id), member.advertise_peer_urls)


def once_updated(inputs: PlanningInput, updates: tuple[UpdateMember, ...]) -> PlanningInput:
    """Predict the member list with the new peer URLs, which joining members must be given."""
    listed = inputs.observed.etcd.members
    urls = {each.member_id: each.peer_urls for each in updates}
    if not urls or not isinstance(listed, Known):
        return inputs
    entries = (
        replace(each, peer_urls=urls.get(as_hex(each.id), each.peer_urls)) for each in listed.value
    )
    etcd = replace(inputs.observed.etcd, members=Known(tuple(entries)))
    return replace(inputs, observed=replace(inputs.observed, etcd=etcd))


def start_stopped_members(
    inputs: PlanningInput, changes: Files, old_runs: dict[str, LastRun]
) -> Iterator[Step]:
    """Start stopped members with their last release, after the binaries and files for it.

    Only members that do not answer are stopped or started, so this cannot cost the quorum.
    """
    wanted = inputs.wanted
    observed = inputs.observed
    silent = {name: files for name, files in changes.items() if observed.membership.is_down(name)}
    # A member without its data keeps its release, too: its disk may only be missing. But the
    # source may lack that release by now, which must not keep the others from starting.
    installs = tuple(install_steps(wanted, observed, behind(inputs)))
    lost = lost_data(inputs)
    later = tuple(step for step in installs if lost.keys() >= set(step.members))
    yield from (step for step in installs if step not in later)
    for name, place in data_elsewhere(wanted, observed).items():
        if observed.membership.is_down(name):
            yield MoveData(
                name,
                place,
                platform_of(wanted).data_place(wanted.member(name)),
                because="the cluster file names this directory",
            )
    if adopted := tuple(name for name in silent if cannot_start_as_found(inputs, name)):
        yield InstallBinaries(adopted, str(wanted.version))
    if silent:
        yield WriteFiles(tuple(silent.items()), because=FILES_DIFFER)
    yield from stop_outdated(inputs, silent, old_runs)
    yield from service_order.installs_of_leaving(inputs)
    yield from service_order.start_steps(inputs)
    yield from later


def stop_outdated(
    inputs: PlanningInput, silent: Files, old_runs: dict[str, LastRun]
) -> Iterator[StopMembers]:
    """Stop members that run with outdated files and do not answer, so that a start takes effect.

    For example, a host that was down during a change of addresses comes back with the old ones.
    """
    outdated: dict[str, list[str]] = {}  # by reason
    for member in inputs.wanted.members:
        name = member.name
        if not service_order.is_silent(member, inputs.observed):
            continue
        member_inputs = inputs
        if name in old_runs:
            member_inputs = replace(inputs, wanted=as_it_was(inputs.wanted, name, old_runs[name]))
        if why := reason_to_stop(member_inputs, name, silent.get(name, ())):
            outdated.setdefault(why, []).append(name)
    for why, names in outdated.items():
        yield StopMembers(tuple(names), because=why, is_change=True)


def reason_to_stop(inputs: PlanningInput, name: str, changed: tuple[FileSpec, ...]) -> str:
    """Say why a silent member must stop before it is started, or return an empty text.

    It must if its process runs with outdated CAs, or has any other reason to restart. One whose
    data moves is left out, because the move stops it.
    """
    if not inputs.observed.reachable[name].runs:
        return ""
    if name in data_elsewhere(inputs.wanted, inputs.observed):
        return ""
    if any(service_order.is_authority(file) for file in changed) or service_order.newer_bundle(
        inputs, name
    ):
        return "etcd reads CAs only when it starts"
    return service_order.reason_to_restart(inputs, name, changed)


def writes_without_restart(
    changes: Files, reasons: dict[str, str], observed: Observation
) -> Iterator[Step]:
    """Write the files of running members that need no restart for them."""
    writes = {
        name: files
        for name, files in changes.items()
        if name not in reasons and not observed.membership.is_down(name)
    }
    if writes:
        yield WriteFiles(tuple(writes.items()), because=FILES_DIFFER)


def installs_without_restart(
    wanted: ClusterSpec, reasons: dict[str, str], observed: Observation
) -> Iterator[Step]:
    """Reinstall the wanted release where it still runs, but another binary has taken its place."""
    hosts = {name: host for name, host in observed.reachable.items() if name in wanted.names}
    running = [name for name in voting(observed) if name in hosts and name not in reasons]
    changed = tuple(
        name
        for name in running
        if needs_binary(wanted, hosts[name]) and not is_as_found(wanted, hosts[name])
    )
    if changed:
        yield InstallBinaries(changed, str(wanted.version))


def restart_reasons(inputs: PlanningInput, changes: Files) -> dict[str, str]:
    """Return why each working member of the cluster file must restart to match it.

    Those that need no restart, or whose hosts are unreachable, are left out.
    """
    reasons = {}
    for name in inputs.observed.reachable:
        state = inputs.observed.membership.state_of(name)
        if name in inputs.wanted.names and state in (MemberState.VOTING, MemberState.LEARNING):
            reasons[name] = service_order.reason_to_restart(inputs, name, changes.get(name, ()))
    return {name: reason for name, reason in reasons.items() if reason}


def with_reverts(inputs: PlanningInput, changes: Files) -> Files:
    """Add the files whose writing reverts the drift of working members.

    A member that is down gets its objects when it starts. An open operation is finished first, so
    that no restart comes between its steps.
    """
    if inputs.recorded.has_open_operation:
        return changes
    platform, changes = platform_of(inputs.wanted), dict(changes)
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        is_voting = inputs.observed.membership.is_voting(member.name)
        if is_voting and any(not each.may_be_old for each in platform.drift(host)):
            changed = changes.get(member.name, ())
            reverting = filter(platform.reverts_drift, inputs.files[member.name])
            changes[member.name] = (*changed, *(x for x in reverting if x not in changed))
    return changes


def drift_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Name each edited object once, although all members see those that they share."""
    platform = platform_of(inputs.wanted)
    hosts = (host for _, host in inputs.observed.with_hosts(inputs.wanted.members))
    for drift in dict.fromkeys(each for host in hosts for each in platform.drift(host)):
        if drift.may_be_old:
            yield Remedy(drift.sentence, platform.way_to_release(drift))
        elif inputs.recorded.has_open_operation:
            yield f"{drift.sentence} It is reverted after the open operation."
        else:
            yield f"{drift.sentence} This plan reverts that."
