"""Plans changes of an existing cluster."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.files import Files, FileSpec
from etcdpilot.model.state.last_run import LastRun
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.steps.member_steps import MoveLeader, UpdateMember
from etcdpilot.model.steps.steps import InstallBinaries, MoveData, Step, StopMembers, WriteFiles
from etcdpilot.planning.checks.adopted import cannot_start_as_found, is_as_found
from etcdpilot.planning.checks.certificates import authority_steps
from etcdpilot.planning.checks.data import data_elsewhere, lost_data
from etcdpilot.planning.checks.files import all_changes, without
from etcdpilot.planning.checks.last_runs import as_it_was, behind, files_as_they_were, releases
from etcdpilot.planning.checks.lifetimes import ABOUT_TO_EXPIRE, renewals_first, renewals_of_leaving
from etcdpilot.planning.checks.versions import install_steps, preparing_steps
from etcdpilot.planning.converge.encryption import (
    needs_tls_migration,
    steps_after_transition,
    transition_steps,
)
from etcdpilot.planning.converge.members import leftovers, membership_steps, needs_binary, voting
from etcdpilot.planning.converge.services import (
    enable_steps,
    is_authority,
    is_silent,
    newer_bundle,
    reason_to_restart,
    rolling_steps,
    start_steps,
)
from etcdpilot.platforms.registry import platform_of


def change(before: PlanningInput) -> Iterator[Step]:
    """The steps from the present to the desired cluster. Every part makes the next one safer:

    1. Certificates are renewed, which needs no restart. With an expired certificate, a member that
       restarts could not connect to its peers.
    2. Stopped members start, with the release that they had. All later steps need a majority, and
       with every member back the cluster can afford that one of them restarts.
    3. Members join and leave while all others run as before.
    4. Files that need no restart are written.
    5. Members restart one at a time, the leader last.
    """
    wanted, observed = before.wanted, before.observed
    migrates = needs_tls_migration(before)
    lost = lost_data(before)
    last_runs = behind(before)
    had = {name: run for name, run in last_runs.items() if name not in lost}
    files = {
        member.name: before.files[member.name]
        for member in wanted.members
        if is_member(member.name, observed)
    }
    old_files: Files = {}
    if not migrates:
        old_files = {name: files_as_they_were(name, run, before) for name, run in last_runs.items()}
    changes = all_changes(before, files | old_files)
    reasons = restart_reasons(before, changes)
    changes = {
        name: each
        for name, each in changes.items()
        if name in reasons
        or not is_as_found(wanted, observed.reachable[name])
        or cannot_start_as_found(before, name)
    }

    yield from authority_steps(before)
    renewed, changes = renewals_first(changes, before)
    if renewed := renewed | renewals_of_leaving(before):
        yield WriteFiles(tuple(renewed.items()), because=ABOUT_TO_EXPIRE)

    if migrates:
        yield from start_stopped_members(before, {}, had)
    else:
        updates = tuple(peer_url_updates(before, reasons))
        yield from updates
        before = once_updated(before, updates)
        yield from start_stopped_members(before, changes, had)
    for name, old in old_files.items():
        changes[name] = without(files[name], old)
    for name, run in had.items():
        reasons[name] = f"it runs etcd {run.release}, not {wanted.version}"

    inputs = replace(before, observed=once_started(before, had))
    yield from leftovers(inputs)
    running = {name: release for name, release in releases(before).items() if name not in lost}
    prepared = tuple(preparing_steps(wanted, observed, reasons, running))
    members = tuple(membership_steps(inputs, prepared))
    yield from members
    inputs = replace(inputs, handed_to=last_successor(members))

    yield from writes_without_restart(changes, reasons, observed)
    yield from installs_without_restart(wanted, reasons, observed)
    yield from enable_steps(wanted, observed)
    yield from (step for step in prepared if step not in members)

    migration: tuple[Step, ...] = ()
    if migrates:
        migration, written = transition_steps(inputs)
        yield from migration
        inputs = replace(inputs, handed_to=last_successor((*members, *migration)))
        changes, crossings = steps_after_transition(changes, written, inputs)
        reasons |= crossings
    yield from (step for step in rolling_steps(inputs, changes, reasons) if step not in migration)


def once_started(inputs: PlanningInput, had: dict[str, LastRun]) -> Observation:
    """The expected state after the stopped members have started, each with its last release.

    If no member answers now, the recorded member list is used. Every step checks the membership
    that it relies on, so if the list is out of date, the run stops before the next change.
    """
    observed = inputs.observed
    hosts = tuple(
        (name, Known(host_once_started(host.value, had[name])))
        if name in had and isinstance(host, Known)
        else (name, host)
        for name, host in observed.hosts
    )
    membership = observed.membership
    for step in start_steps(inputs):
        membership = step.after(membership)
    etcd = observed.etcd
    if not isinstance(etcd.members, Known):
        etcd = replace(etcd, members=Known(tuple(recorded_members(inputs))))
    return replace(observed, hosts=hosts, etcd=etcd, membership=membership)


def host_once_started(host: HostObservation, run: LastRun) -> HostObservation:
    """With its last release, and with its data where the cluster file says."""
    data = replace(host.data, has_member=True)
    return replace(host, binary=Known(run.release), installed=True, data=data)


def recorded_members(inputs: PlanningInput) -> Iterator[MemberEntry]:
    """The member list as it was when the cluster last answered."""
    places = {member.name: member for member in (*inputs.wanted.members, *inputs.wanted.former)}
    for name, number in inputs.recorded.member_ids:
        place = places.get(name)
        if place is not None:
            yield MemberEntry(
                int(number, 16), name, place.advertise_peer_urls, place.advertise_client_urls, False
            )


def last_successor(steps: tuple[Step, ...]) -> str:
    """The leader after these steps, if one of them moves the leadership."""
    return next((step.to for step in reversed(steps) if isinstance(step, MoveLeader)), "")


def is_member(name: str, observed: Observation) -> bool:
    return observed.membership.state_of(name) in (
        MemberState.VOTING,
        MemberState.DOWN,
        MemberState.LEARNING,
    )


def peer_url_updates(inputs: PlanningInput, reasons: dict[str, str]) -> Iterator[UpdateMember]:
    """Update the peer URLs of members that already use the new ones, or will after their next
    start.

    For members that restart, this is done right before the restart.
    """
    for member in inputs.wanted.members:
        entry = inputs.entries.get(member.name)
        if entry is None or member.name in reasons or member.name not in inputs.observed.reachable:
            continue
        if entry.is_learner:  # see `learners_to_add_again`
            continue
        if not entry.is_at(member.advertise_peer_urls) and inputs.observed.membership.quorum.holds:
            yield UpdateMember(member.name, as_hex(entry.id), member.advertise_peer_urls)


def once_updated(inputs: PlanningInput, updates: tuple[UpdateMember, ...]) -> PlanningInput:
    """With the new peer URLs in the member list, which new members use."""
    listed, urls = (
        inputs.observed.etcd.members,
        {each.member_id: each.peer_urls for each in updates},
    )
    if not urls or not isinstance(listed, Known):
        return inputs
    entries = (
        replace(each, peer_urls=urls.get(as_hex(each.id), each.peer_urls)) for each in listed.value
    )
    etcd = replace(inputs.observed.etcd, members=Known(tuple(entries)))
    return replace(inputs, observed=replace(inputs.observed, etcd=etcd))


def start_stopped_members(
    inputs: PlanningInput, changes: Files, had: dict[str, LastRun]
) -> Iterator[Step]:
    """Start stopped members with their last release, and write the files that they need for it."""
    wanted, observed = inputs.wanted, inputs.observed
    silent = {
        name: each
        for name, each in changes.items()
        if observed.membership.state_of(name) is MemberState.DOWN
    }
    # A member without its data keeps its release, too: its disk may only be missing. But the
    # source may lack that release by now, which must not keep the others from starting.
    installs, lost = tuple(install_steps(wanted, observed, behind(inputs))), lost_data(inputs)
    later = tuple(step for step in installs if lost.keys() >= set(step.members))
    yield from (step for step in installs if step not in later)
    for name, place in data_elsewhere(wanted, observed).items():
        if observed.membership.state_of(name) is MemberState.DOWN:
            yield MoveData(
                name,
                place,
                platform_of(wanted).data_place(wanted.member(name)),
                because="the cluster file names this directory",
            )
    if adopted := tuple(name for name in silent if cannot_start_as_found(inputs, name)):
        yield InstallBinaries(adopted, str(wanted.version))
    if silent:
        yield WriteFiles(
            tuple(silent.items()), because="the files on the host differ from the cluster file"
        )
    yield from stop_outdated(inputs, silent, had)
    yield from start_steps(inputs)
    yield from later


def stop_outdated(
    inputs: PlanningInput, silent: Files, had: dict[str, LastRun]
) -> Iterator[StopMembers]:
    """Stop members that run with outdated files and do not answer: starting them would change
    nothing.

    For example, a host that was down during a change of addresses comes back with the old ones.
    """
    outdated: dict[str, list[str]] = {}  # by reason
    for member in inputs.wanted.members:
        name, own = member.name, inputs
        if not is_silent(member, inputs.observed):
            continue
        if name in had:
            own = replace(inputs, wanted=as_it_was(inputs.wanted, name, had[name]))
        if why := outdated_by(own, name, silent.get(name, ())):
            outdated.setdefault(why, []).append(name)
    for why, names in outdated.items():
        yield StopMembers(tuple(names), because=why, is_change=True)


def outdated_by(inputs: PlanningInput, name: str, changed: tuple[FileSpec, ...]) -> str:
    if not inputs.observed.reachable[name].runs:
        return ""
    if name in data_elsewhere(inputs.wanted, inputs.observed):
        return ""
    if any(is_authority(file) for file in changed) or newer_bundle(inputs, name):
        return "etcd reads CAs only when it starts"
    return reason_to_restart(inputs, name, changed)


def writes_without_restart(
    changes: Files, reasons: dict[str, str], observed: Observation
) -> Iterator[Step]:
    """Files of members that need no restart for them."""
    found = {
        name: each
        for name, each in changes.items()
        if name not in reasons and observed.membership.state_of(name) is not MemberState.DOWN
    }
    if found:
        yield WriteFiles(
            tuple(found.items()), because="the files on the host differ from the cluster file"
        )


def installs_without_restart(
    wanted: ClusterSpec, reasons: dict[str, str], observed: Observation
) -> Iterator[Step]:
    """Install the right release on hosts where it still runs, but another program was put in its
    place."""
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
    """Running members that must restart, and why."""
    reasons = {}
    for name in inputs.observed.reachable:
        state = inputs.observed.membership.state_of(name)
        if name in inputs.wanted.names and state in (MemberState.VOTING, MemberState.LEARNING):
            reasons[name] = reason_to_restart(inputs, name, changes.get(name, ()))
    return {name: reason for name, reason in reasons.items() if reason}
