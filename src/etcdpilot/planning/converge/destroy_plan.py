"""Plans `destroy`: all members stop together, their data is renamed, and what
etcdpilot has installed is removed.

A host is touched only if its marker says that it belongs to this cluster. The marker is removed
last, so a run that was interrupted is finished by the next one.
"""

from collections.abc import Iterator
from typing import assert_never

from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.etcd.database_files import DEADLINE
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.steps import FreeHosts, RenameData, Step, StopAndDisable, StopMembers
from etcdpilot.planning.checks.adopted_checks import is_untouched, not_taken_over
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.old_chart_checks import takeover_refusals
from etcdpilot.planning.checks.ownership_checks import (
    shared_reason,
    unreachable_by_cause,
    unreadable_marker,
)
from etcdpilot.planning.checks.stopped import is_started
from etcdpilot.platforms.cluster_marks import is_a_strangers
from etcdpilot.platforms.platform_registry import platform_of

WITHOUT: OptOuts = {
    "deleted data": "The user has asked to give the cluster up.",
    "ownership": "`is_ours` decides for each host, also without the state directory.",
    "login": "Only the hosts are needed.",
    "one cluster": "All members stop, and no data is chosen.",
    "stopped majority": "The user has asked to end the cluster.",
}


def destroy_plan(
    inputs: PlanningInput,
    gone: frozenset[str],
    *,
    contained: bool,
    only_host: bool = False,
    has_begun: bool = False,
) -> Plan:
    """Plan `destroy`: stop all members, rename their data, and remove what etcdpilot installed.

    `gone` names members whose machines are gone for good. With `contained`, all files of the
    members are in the state directory, which is renamed as a whole afterwards. With `only_host`,
    the cluster may keep running without this host.

    With `has_begun`, no member can be restarted any more. So an adopted one without etcdpilot's
    files is stopped and its data renamed, and it keeps its own files.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    machines = [each for each in wanted.machines if each.name in hosts]
    untouched = [each for each in machines if has_begun and is_untouched(wanted, hosts[each.name])]
    machines = [each for each in machines if each not in untouched]
    if refusals := (*takeover_refusals(inputs), *refused(inputs, machines, gone)):
        return plan_of(inputs, refusals=refusals, without=WITHOUT)
    ours = [
        member
        for member in machines
        if is_ours(wanted, member, hosts[member.name], inputs.recorded)
    ]
    steps = list(stop(wanted, [*ours, *untouched], inputs.observed))
    if not contained:
        steps += free(inputs, ours, untouched)
    warnings = (
        *not_reached(inputs.observed, gone),
        *(() if only_host else ownership_warnings(inputs, ours)),
        *of_other_clusters(inputs, machines),
        *data_that_ends(inputs, [*ours, *untouched]),
    )
    return plan_of(inputs, steps, warnings=warnings, without=WITHOUT)


def data_that_ends(inputs: PlanningInput, stopping: list[MemberSpec]) -> Iterator[Remedy]:
    """Warn of members whose data cannot be kept, because there is nothing left to rename."""
    for member in stopping:
        if inputs.observed.reachable[member.name].runs_on_deleted_data:
            yield Remedy(
                f"The data of {member.name} will not be kept: the files that it has open are no longer in its data directory.",
                DEADLINE,
                "To see how to save it first:",
                Command("doctor"),
            )


def is_ours(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation, recorded: RecordedState
) -> bool:
    """Tell whether the member on this host belongs to this cluster, by the marker file there.

    Without the state directory, the name of the cluster decides. Without a marker, the host must
    have our service. An unreadable marker counts as not ours.
    """
    match host.marker:
        case Known(marker):
            return marker.cluster == wanted.name and not (
                recorded.formed and is_a_strangers(marker, recorded)
            )
        case Absent():
            return platform_of(wanted).has_our_service(member, host)
        case Unknown():
            return False
        case _:
            assert_never(host.marker)


def stop(wanted: ClusterSpec, ours: list[MemberSpec], observed: Observation) -> Iterator[Step]:
    """Yield one step that stops these members together, and disables them if they start at boot.

    Those that neither run nor would start at boot are left out. If none remains, there is no step.
    """
    started = tuple(
        member.name for member in ours if is_started(wanted, observed.reachable[member.name])
    )
    if not started:
        return
    why = "the cluster is not needed any more"
    if wanted.abilities.starts_at_boot:
        yield StopAndDisable(started, why)
    else:
        yield StopMembers(started, why)


def free(
    inputs: PlanningInput, ours: list[MemberSpec], untouched: list[MemberSpec]
) -> Iterator[Step]:
    """Yield the steps that rename the members' data, and remove etcdpilot's files from `ours`.

    The snapshots of their backup timers are renamed too. `untouched` members keep their own files.
    """
    hosts = inputs.observed.reachable
    with_data = [member for member in (*ours, *untouched) if hosts[member.name].data.has_files]
    platform = platform_of(inputs.wanted)
    data = tuple((member.name, platform.data_place(member)) for member in with_data)
    on_hosts = {member.host: member for member in ours}  # members of one host share the directory
    for member in on_hosts.values():  # another cluster there would delete old snapshots
        if timer := platform.backup_timer(member):
            data += ((member.name, timer.snapshots),)
    if data:
        suffix = f"{inputs.wanted.name}-{inputs.now:%Y%m%dT%H%M%SZ}"
        yield RenameData(data, suffix, platform.wording)
    if ours:
        yield free_hosts(inputs, ours)


def free_hosts(inputs: PlanningInput, machines: list[MemberSpec]) -> FreeHosts:
    """Return the step that removes everything etcdpilot may have written for these members."""
    installed = platform_of(inputs.wanted).installed_paths
    return FreeHosts(
        tuple((each.name, installed(each, inputs.files[each.name])) for each in machines),
        platform_of(inputs.wanted).wording,
    )


def refused(
    inputs: PlanningInput, machines: list[MemberSpec], gone: frozenset[str]
) -> Iterator[Refusal]:
    """Refuse `destroy` for hosts that may not be ours, or if the file lacks running members.

    An adopted member that does not have etcdpilot's files yet is refused too.
    """
    wanted, recorded = inputs.wanted, inputs.recorded
    for member in machines:
        host = inputs.observed.reachable[member.name]
        if isinstance(host.marker, Unknown):
            yield unreadable_marker(wanted, member, host.marker.why)
        marker = host.marker.value if isinstance(host.marker, Known) else None
        if marker and marker.cluster == wanted.name and not is_ours(wanted, member, host, recorded):
            yield Refusal(
                f"{member.host} belongs to another cluster that is also called {wanted.name}.",
                f"Its token differs from the one in the state directory. Its ID is {marker.cluster_id or 'not known yet'}.",
                Remedy("Use the state directory of that cluster:", Command("destroy --state DIR")),
                "I24",
            )
        if is_untouched(wanted, host):
            yield not_taken_over(member.name, "etcdpilot removes only what it has installed.")
        elif isinstance(host.marker, Absent):
            yield from platform_of(wanted).removal_refusals(inputs, member, host)
    present = [member for member in machines if member.name not in gone]
    yield from missing_member_refusals(inputs, present)


def missing_member_refusals(inputs: PlanningInput, machines: list[MemberSpec]) -> Iterator[Refusal]:
    """Refuse `destroy` if the cluster file has only some of the running cluster's members."""
    wanted = inputs.wanted
    of_the_cluster: set[str] = set()
    stops = []
    for member in machines:
        host = inputs.observed.reachable[member.name]
        if (
            not host.runs
            or host.is_starting  # alone, it waits for a leader
            or host.data.cluster_id in inputs.recorded.former_ids  # replaced by a restore
            or not is_ours(wanted, member, host, inputs.recorded)
            or not isinstance(host.marker, Known)
        ):
            continue
        of_the_cluster.add(host.marker.value.member)
        stops.append(platform_of(wanted).stop_command(member, host))
        if not inputs.recorded.formed:  # the state directory, which knows the members, is missing
            of_the_cluster |= dict(host.marker.value.member_ids).keys()
    missing = sorted(of_the_cluster - wanted.names)
    if missing:
        former = Remedy()
        if not inputs.recorded.formed and wanted.abilities.has_separate_machines:
            former = Remedy(
                "If the member that runs there was removed from the cluster before, stop it on its host:",
                *dict.fromkeys(stops),
                THEN_AGAIN,
            )
        yield Refusal(
            f"The running cluster {wanted.name} has members that the cluster file lacks: {listed(tuple(missing))}.",
            "This might stop only a part of a running cluster. Nothing was changed.",
            Remedy(
                "To stop all of it, use the cluster file that contains every member:",
                Command("destroy -f FILE"),
                "To remove a single member, use that file too:",
                Command("member remove NAME -f FILE"),
                former,
            ),
            "I2",
            facts={"unlisted": list(missing)},
        )


def not_reached(observed: Observation, gone: frozenset[str]) -> Iterator[str]:
    """Warn of each unreachable host that was not declared gone: nothing is changed there."""
    for hosts in unreachable_by_cause(observed, observed.unreachable.keys() - gone):
        whose = f"{'hosts' if len(hosts) > 1 else 'host'} of {listed(tuple(hosts))}"
        yield f"The {whose} cannot be reached, so nothing is changed there: {shared_reason(hosts)}"


def ownership_warnings(inputs: PlanningInput, ours: list[MemberSpec]) -> Iterator[str]:
    """Ask the user to check the cluster ID, if there is no state directory to prove it is ours."""
    ids = set()
    for member in ours:
        marker = inputs.observed.reachable[member.name].marker
        if isinstance(marker, Known) and marker.value.cluster_id:
            ids.add(marker.value.cluster_id)
    cluster_ids = sorted(ids)
    if cluster_ids and not inputs.recorded.formed:
        yield (
            f"Make sure that this is the right cluster {inputs.wanted.name}: its ID is {listed(tuple(cluster_ids))}. "
            "There are no records of it here."
        )


def of_other_clusters(inputs: PlanningInput, machines: list[MemberSpec]) -> Iterator[str]:
    """Warn of each host that belongs to a cluster of another name, and is therefore left alone."""
    for member in machines:
        marker = inputs.observed.reachable[member.name].marker
        if isinstance(marker, Known) and marker.value.cluster != inputs.wanted.name:
            other = marker.value.cluster
            yield (
                f"{member.host} belongs to the cluster {other}, so nothing is changed there. To free this host, "
                f"write `name: {other}` into the cluster file, and run this again."
            )
