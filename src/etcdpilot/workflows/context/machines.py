"""Records the machines of members, so that those of former members can be freed later."""

import re
from collections.abc import Container
from copy import replace
from pathlib import Path
from typing import Any

from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.member_refs import MemberRef, MemberRole, plain_name, retired
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.logins import HostKeys
from etcdpilot.rendering import first_release
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.record_types import Stored
from etcdpilot.state.records import FORMER_MACHINES, LEFT, LOGINS, MACHINES, MachineDocuments

Machines = tuple[MemberSpec, ...]
MOST_FORMER = 12


def machines_in(record: Stored[MachineDocuments], state: StateFolder) -> Machines:
    """SpecError if an entry does not describe a member."""
    try:
        return tuple(from_json(MemberSpec, document) for document in state.read(record))
    except ValueError as error:
        raise SpecError(
            f"{state.places.of(record.name)} is damaged.",
            why=f"It is not a valid record: {error}.",
            remedy=Remedy(
                "Delete it. Hosts that the cluster file no longer names are forgotten then:",
                state.places.removal(record.name),
            ),
        ) from None


def left_by_host(state: StateFolder) -> dict[str, dict[str, Any]]:
    """Return the recorded machines that were out of reach when their members left."""
    return {str(document["host"]): document for document in state.read(LEFT)}


def former_machines(wanted: ClusterSpec, state: StateFolder) -> tuple[Machines, Machines]:
    """Machines of members that an earlier cluster file named, and that this one removes or
    replaces; and those of members that still use other ports or addresses."""
    gone, moving = [], []
    machines_in(LEFT, state)  # every command begins here, and may then rely on both records
    for old in machines_in(MACHINES, state):
        now = next((each for each in wanted.members if each.name == old.name), None)
        if now is None:
            gone.append(old)
        elif now.host != old.host and (now.retire or missed_a_restore(old, state)):
            gone.append(replace(old, name=retired(old.name)))
        elif (old.advertise_client_urls, old.advertise_peer_urls) != (
            now.advertise_client_urls,
            now.advertise_peer_urls,
        ):
            moving.append(old)
    return tuple(gone), tuple(moving)


def with_kept_timers(wanted: ClusterSpec, state: StateFolder) -> ClusterSpec:
    """A cluster of the first release keeps its timers, unless the cluster file sets them."""
    if not wanted.unset_timers:
        return wanted
    had = [*map(first_options_in, state.read(MACHINES))]
    if not had and wanted.abilities.lives_in_its_folder:  # exports of its state have no machines
        had = [*map(first_options_on_disk, wanted.members)]
    kept = [
        name
        for name in wanted.unset_timers
        if had and all(each.get(name) == first_release.TIMERS[name] for each in had)
    ]
    return first_release.with_its_timers(wanted, kept)


def first_options_in(machine: dict[str, Any]) -> dict[str, str]:
    """The options of a recorded machine, if its timers come from the first release. That release's
    own records are those without `users_env_file`."""
    is_of_it = machine.get("has_first_timers") or "users_env_file" not in machine["service"]
    return dict(machine["options"]) if is_of_it else {}


def first_options_on_disk(member: MemberSpec) -> dict[str, str]:
    """The options of a local member, if the first release has written its files."""
    from etcdpilot.model.spec.host_files import Text  # not for `status`, which has the record
    from etcdpilot.rendering.guard import guard_path
    from etcdpilot.rendering.local_script import script_path

    try:
        guard, script = Path(guard_path(member)).read_text(), Path(script_path(member)).read_text()
    except OSError, ValueError:
        return {}
    is_of_it = Text(guard).sha256 == first_release.GUARD_SHA256
    return dict(re.findall(r"^  --([a-z-]+)=(\S+)", script, re.MULTILINE)) if is_of_it else {}


def missed_a_restore(old: MemberSpec, state: StateFolder) -> bool:
    """Whether a restore went on without the member on this machine. Then another host in the
    cluster file means a new member, although there is none to retire."""
    identity = state.identity() if state.was_restored else None
    if identity is None:
        return False
    is_left = any(document["host"] == old.host for document in state.read(LEFT))
    return is_left or old.name not in dict(identity.member_ids)


def note_machines(wanted: ClusterSpec, state: LockedState, not_reached: Container[str]) -> None:
    """Record the machines of all members after a completed change. `not_reached`: the members whose
    hosts were out of reach."""
    note_former_machines(wanted, state)
    state.write(MACHINES, tuple(map(document_of, wanted.members)))
    note_left_machines(wanted, state, not_reached)
    if wanted.auth is not None:
        programs: dict[str, tuple[str, ...]] = {}
        for consumer in wanted.consumers:
            programs[consumer.etcd_user] = (*programs.get(consumer.etcd_user, ()), consumer.title)
        state.write(LOGINS, replace(state.read(LOGINS), programs=programs))


def note_former_machines(wanted: ClusterSpec, state: LockedState) -> None:
    """Remember the hosts and the paths that members leave, where their kept copies stay."""
    if wanted.abilities.provisions_volumes:  # claims have labels
        return
    before = machines_in(FORMER_MACHINES, state)
    leaving = (replace(each, name=plain_name(each.name)) for each in wanted.former)
    places = {(x.host, x.paths.data): x for x in (*before, *machines_in(MACHINES, state), *leaving)}
    for member in wanted.members:
        places.pop((member.host, member.paths.data), None)
    if (former := tuple(places.values())[-MOST_FORMER:]) != before:
        state.note(FORMER_MACHINES, tuple(map(document_of, former)))


def note_new_addresses(wanted: ClusterSpec, state: LockedState, rebuilt: Container[str]) -> None:
    """Record where a restore has found its members, so that they are looked for there to leave."""
    moved = {x.name: document_of(wanted.member(x.name)) for x in wanted.before if x.name in rebuilt}
    if moved:
        state.write(MACHINES, tuple(moved.get(x["name"], x) for x in state.read(MACHINES)))


def note_left_machines(
    wanted: ClusterSpec, state: LockedState, not_reached: Container[str]
) -> None:
    """Remember machines that were out of reach when their members left, for `destroy`."""
    left = left_by_host(state)
    for member in wanted.former:
        if member.name in not_reached:
            name = plain_name(member.name)
            left.setdefault(member.host, document_of(replace(member, name=name)))
        else:
            left.pop(member.host, None)
    for member in wanted.members:
        left.pop(member.host, None)
    state.write(LEFT, tuple(left.values()))


def note_second_replacement(
    now: MemberSpec, host: str | None, old: str, state: StateFolder
) -> None:
    """The cluster file still has an unfinished replacement by `now`, and the member is replaced
    again: the member `old` by one on `host`, or on the same host without one.

    The recorded host is that of the first replaced member. If the new member votes already, it is
    the one that leaves, and it would be looked for on the wrong host.
    """
    host_before = {each.name: each.host for each in machines_in(MACHINES, state)}.get(now.name)
    if not now.retire or host_before in (None, now.host):
        return
    if old != now.retire:
        machines, present = state.read(MACHINES), document_of(now)
        recorded = next(each for each in machines if each["name"] == now.name)
        state.assume(MACHINES, tuple(present if each is recorded else each for each in machines))
        state.assume(LEFT, (*state.read(LEFT), recorded))
    elif host not in (None, now.host):
        state.assume(LEFT, (*state.read(LEFT), document_of(now)))


def left_machines(wanted: ClusterSpec, state: StateFolder) -> Machines:
    """Those that were out of reach when their members left."""
    hosts = {each.host for each in wanted.machines}
    return tuple(
        replace(each, name=MemberRef(each.name, MemberRole.LEFT, each.host))
        for each in machines_in(LEFT, state)
        if each.host not in hosts
    )


def note_newcomers(wanted: ClusterSpec, state: LockedState) -> None:
    """Record new machines before anything is changed, so that they are known after an interruption,
    even if the cluster file no longer names them."""
    if not wanted.has_hosts:
        return
    there = state.read(MACHINES)
    hosts = {document["name"]: document["host"] for document in there}
    new = [document_of(member) for member in wanted.members if member.name not in hosts]
    if new:
        state.write(MACHINES, (*there, *new))
    # The new host of a member that is being replaced, until `note_left_machines` forgets it.
    replacing = [
        each for each in wanted.members if each.retire and each.host != hosts.get(each.name)
    ]
    # The old host of a member that missed a restore: once the new one votes, only this says so.
    missed = [
        replace(wanted.machine(retired(each.name)), name=each.name)
        for each in wanted.members
        if not each.retire and retired(each.name) in wanted.former_names
    ]
    if replacing or missed:
        left = left_by_host(state)
        left |= {each.host: document_of(each) for each in (*replacing, *missed)}
        state.write(LEFT, tuple(left.values()))


def document_of(member: MemberSpec) -> dict[str, Any]:
    """Earlier releases know only two values of `host_keys`. A recorded host was logged in to, so
    its key is known."""
    if member.ssh.host_keys is HostKeys.AS_CONFIGURED:
        member = replace(member, ssh=replace(member.ssh, host_keys=HostKeys.STRICT))
    document: dict[str, Any] = to_json(member)
    return document
