"""Plans a first start, or the rest of an interrupted one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.hardware import shortcomings
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.steps.step_facts import HAS_FORMED
from etcdpilot.model.steps.steps import StartMembers, Step, StopMembers, WriteFiles
from etcdpilot.planning.checks.certificates import authority_steps
from etcdpilot.planning.checks.data import set_aside
from etcdpilot.planning.checks.files import all_changes, without
from etcdpilot.planning.checks.versions import install_steps
from etcdpilot.planning.converge.services import enable_steps
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.rendering.options import initial_cluster, member_options
from etcdpilot.rendering.process_options import options_in_force


def build(inputs: PlanningInput) -> Iterator[Step]:
    """Write all files, then start all members together, because none gets ready alone. Only when
    they answer, the files say that the cluster exists: a member could not start with that
    before."""
    wanted, observed, recorded = inputs.wanted, inputs.observed, inputs.recorded
    files = {
        each.name: wanted_files(wanted, each, recorded, formed=False) for each in wanted.members
    }
    yield from authority_steps(inputs)
    yield from install_steps(wanted, observed)
    if waiting := waiting_with_other_token(inputs):
        yield StopMembers(
            waiting, because="they wait for a discovery service that is not used for this start"
        )
    yield from reset_members_with_empty_log(wanted, observed)
    changes = all_changes(inputs, files)
    if changes:
        yield WriteFiles(tuple(changes.items()), because="the cluster is new")
    yield from enable_steps(wanted, observed)
    # Starting a member that already runs changes nothing.
    yield StartMembers(tuple(member.name for member in wanted.members))
    # `existing` keeps a member that has lost its data from forming a new cluster.
    settled = ((name, without(inputs.files[name], before)) for name, before in files.items())
    yield WriteFiles(tuple(settled), because=HAS_FORMED)


def waiting_with_other_token(inputs: PlanningInput) -> tuple[str, ...]:
    """Members that wait since an interrupted start with another token, or with a token although the
    members are now listed. Those that answer have found each other meanwhile, and need no other
    start."""
    wanted = inputs.wanted
    initial = initial_cluster(wanted, inputs.recorded, formed=False)
    waiting = []
    for member in wanted.members:
        host = inputs.observed.reachable.get(member.name)
        has_joined = inputs.observed.membership.state_of(member.name) is MemberState.VOTING
        if host is None or not host.runs or has_joined:
            continue
        asked = discovery_of(options_in_force(host))
        if asked and asked != discovery_of(member_options(wanted, member, initial)):
            waiting.append(member.name)
    return tuple(waiting)


def reset_members_with_empty_log(wanted: ClusterSpec, observed: Observation) -> Iterator[Step]:
    """A member with an empty log does not know the other members, and would wait for them forever.

    It was killed between creating its log and the first entry, so it has never voted.
    """
    blank = [each.name for each in wanted.members if is_blank(observed.reachable.get(each.name))]
    if running := tuple(name for name in blank if observed.reachable[name].runs):
        yield StopMembers(
            running,
            because="their first start was interrupted, and they do not know the other members",
        )
    for name in blank:
        yield set_aside(wanted, name, "its first start was interrupted before it wrote any data")


SETTLED_SECONDS = 10.0  # after this time a working member has written its first entry


def is_blank(host: HostObservation | None) -> bool:
    if host is None or not host.data.blank:
        return False
    return not host.runs or 0 < host.started < host.machine.clock - SETTLED_SECONDS


def discovery_of(options: Mapping[str, str]) -> dict[str, str]:
    return {
        name: options[name]
        for name in ("discovery", "discovery-token", "discovery-srv")
        if name in options
    }


ROOM_TO_BEGIN = 80 * 2**20  # the first file of its log takes 64 MB at once


def hardware_warnings(wanted: ClusterSpec, observed: Observation) -> Iterator[str]:
    for names, shortcoming in hardware_shortcomings(wanted, observed):
        yield f"{names}: {shortcoming}"


def hardware_shortcomings(wanted: ClusterSpec, observed: Observation) -> Iterator[tuple[str, str]]:
    """Members, and what their machines lack."""
    if not (wanted.abilities.has_separate_machines and wanted.abilities.has_shell):
        return
    found: dict[str, list[str]] = {}
    for name, host in observed.reachable.items():
        if name in wanted.names:
            for shortcoming in shortcomings(host.machine):
                found.setdefault(shortcoming, []).append(name)
    for shortcoming, names in found.items():
        yield listed(tuple(names)), shortcoming


def room_refusals(wanted: ClusterSpec, observed: Observation) -> Iterator[Refusal]:
    """A new member does not start on a full disk."""
    for name, host in observed.reachable.items():
        free = host.machine.free_bytes
        if name in wanted.names and free < ROOM_TO_BEGIN and not host.data.has_member:
            yield Refusal(
                f"The disk of {name} is too full for a new member.",
                f"{free >> 20} MiB are free where its data will be, {ROOM_TO_BEGIN >> 20} MiB are needed.",
                f"Free space on the host of {name}, or choose another directory with `paths.data`.",
                "REF-015",
                members=(name,),
            )
