"""Plans a first start, or the rest of an interrupted one."""

from collections.abc import Iterator, Mapping

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.hardware import shortcomings
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.steps.step_facts import HAS_FORMED
from etcdpilot.model.steps.steps import StartMembers, Step, StopMembers, WriteFiles
from etcdpilot.planning.checks.certificate_needs import authority_steps
from etcdpilot.planning.checks.data_checks import set_aside
from etcdpilot.planning.checks.file_differences import all_changes, without
from etcdpilot.planning.checks.version_checks import install_steps
from etcdpilot.planning.converge.service_order import enable_steps
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.rendering.options import initial_cluster, member_options
from etcdpilot.rendering.process_options import options_in_force

SETTLED_SECONDS = 10.0  # after this time a working member has written its first entry
ROOM_TO_BEGIN = 80 * 2**20  # the first file of its log takes 64 MB at once


def first_start_steps(inputs: PlanningInput) -> Iterator[Step]:
    """Write all files, then start all members together, because none gets ready alone.

    The files say that the cluster exists only once the members answer. Before that, a member could
    not start with them.
    """
    wanted = inputs.wanted
    observed = inputs.observed
    recorded = inputs.recorded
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
    yield from enable_steps(inputs)
    # Starting a member that already runs changes nothing.
    yield StartMembers(tuple(member.name for member in wanted.members))
    # `existing` keeps a member that has lost its data from forming a new cluster.
    settled = ((name, without(inputs.files[name], before)) for name, before in files.items())
    yield WriteFiles(tuple(settled), because=HAS_FORMED)


def waiting_with_other_token(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the members that an interrupted start has left waiting with an outdated token.

    The cluster has another discovery token now, or lists its members. Members that answer have
    found each other meanwhile, and need no other start.
    """
    wanted = inputs.wanted
    initial = initial_cluster(wanted, inputs.recorded, formed=False)
    waiting = []
    for member in wanted.members:
        host = inputs.observed.reachable.get(member.name)
        has_joined = inputs.observed.membership.is_voting(member.name)
        if host is None or not host.runs or has_joined:
            continue
        in_force = discovery_options(options_in_force(host))
        if not in_force:
            continue
        desired = discovery_options(member_options(wanted, member, initial))
        if in_force != desired:
            waiting.append(member.name)
    return tuple(waiting)


def reset_members_with_empty_log(wanted: ClusterSpec, observed: Observation) -> Iterator[Step]:
    """Stop the members with an empty WAL, and set their data aside.

    Such a member does not know the others, and would wait for them forever. Nothing is lost: it was
    killed between creating its WAL and the first entry, so it has never voted.
    """
    blank = [each.name for each in wanted.members if is_blank(observed.reachable.get(each.name))]
    if running := tuple(name for name in blank if observed.reachable[name].runs):
        yield StopMembers(
            running,
            because="their first start was interrupted, and they do not know the other members",
        )
    for name in blank:
        yield set_aside(wanted, name, "its first start was interrupted before it wrote any data")


def is_blank(host: HostObservation | None) -> bool:
    """Tell whether a member's WAL is empty, and not just because it has started a moment ago."""
    if host is None or not host.data.blank:
        return False
    return not host.runs or 0 < host.started < host.machine.clock - SETTLED_SECONDS


def discovery_options(options: Mapping[str, str]) -> dict[str, str]:
    """Pick the options that say where a member discovers the others."""
    return {
        name: options[name]
        for name in ("discovery", "discovery-token", "discovery-srv")
        if name in options
    }


def hardware_warnings(wanted: ClusterSpec, observed: Observation) -> Iterator[str]:
    """Warn of unsuitable hardware: once for each shortcoming, with the members that it affects."""
    for names, shortcoming in hardware_shortcomings(wanted, observed):
        yield f"{names}: {shortcoming}"


def hardware_shortcomings(wanted: ClusterSpec, observed: Observation) -> Iterator[tuple[str, str]]:
    """Yield each shortcoming of the hardware as a pair: the affected members, and its text."""
    if not (wanted.abilities.has_separate_machines and wanted.abilities.has_shell):
        return
    affected: dict[str, list[str]] = {}
    for name, host in observed.reachable.items():
        if name in wanted.names:
            for shortcoming in shortcomings(host.machine):
                affected.setdefault(shortcoming, []).append(name)
    for shortcoming, names in affected.items():
        yield listed(tuple(names)), shortcoming


def room_refusals(wanted: ClusterSpec, observed: Observation) -> Iterator[Refusal]:
    """Refuse a new member whose disk is too full for it to start."""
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
