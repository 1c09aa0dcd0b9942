"""Start stopped members exactly as they were: `up` changes nothing else on a cluster that exists.

Other changes of the cluster file have checks of their own, which need a cluster that answers. They
wait for `apply`.
"""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import Files, FileSpec, Text
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.steps.certificate_steps import IssueOperatorCertificate
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import InstallBinaries, StartMembers, Step, WriteFiles
from etcdpilot.planning.checks.adopted_checks import is_as_found
from etcdpilot.planning.checks.certificate_needs import authority_steps, operator_due
from etcdpilot.planning.checks.data_checks import (
    crashing_members,
    data_refusals,
    lost_data,
    lost_refusal,
    lost_warnings,
    once_others_run,
)
from etcdpilot.planning.checks.file_differences import all_changes
from etcdpilot.planning.checks.general_checks import NOTHING_TO_DO, OptOuts, plan_of
from etcdpilot.planning.checks.lifetimes import is_ending, renewals_of_leaving, untrusted_refusals
from etcdpilot.planning.checks.ownership_checks import unreachable_refusals
from etcdpilot.planning.checks.running_releases import (
    behind,
    files_as_they_were,
    missing_release_refusals,
)
from etcdpilot.planning.checks.scattered import moved_members
from etcdpilot.planning.checks.version_checks import install_steps
from etcdpilot.planning.converge.service_order import enable_steps, installs_of_leaving, start_steps
from etcdpilot.platforms.member_files import all_files
from etcdpilot.platforms.platform_registry import platform_of


def start_plan(inputs: PlanningInput) -> Plan:
    """The steps that start every stopped member that has its data and whose host can be reached;
    none if all run. Then the control planes of kubeadm that `down` has stopped."""
    steps = tuple(starting_steps(inputs))
    if inputs.wanted.abilities.follows_manager:
        from etcdpilot.planning.commands.kubeadm_plans import control_plane_steps

        steps = (*steps, *control_plane_steps(inputs, steps))
    if not steps:
        return plan_of(inputs, warnings=lost_warnings(inputs), without=NOTHING_TO_DO)
    refusals = (
        *data_refusals(inputs, formed=True, only_starting=True),
        *missing_release_refusals(inputs),
        *(untrusted_refusals(inputs) if any(step.signs for step in steps) else ()),
    )
    # What is to be done about them is known only once the others run.
    return plan_of(inputs, steps, refusals, lost_warnings(inputs, advice=""))


def member_start_plan(inputs: PlanningInput, names: tuple[str, ...]) -> Plan:
    """Start these members. Others that are down start too only if a quorum needs them."""
    wanted, observed = inputs.wanted, inputs.observed
    stops = tuple((name, at) for name, at in inputs.recorded.stops if name not in names)
    inputs = replace(inputs, recorded=replace(inputs.recorded, stops=stops))
    refusals = list(unreachable_refusals(frozenset(names), observed))
    for name, why in lost_data(inputs).items():
        if name in names:
            refusals.append(lost_refusal(inputs, wanted.member(name), why))
    start = StartMembers(tuple(name for name in names if name in observed.membership.unusable))
    if refusals or not start.members:
        return plan_of(inputs, () if refusals else enable_steps(inputs), refusals)
    whole = start_plan(inputs)
    if whole.refusals or not start.after(observed.membership).quorum.holds:
        return whole
    steps = (start if isinstance(x, StartMembers) else x for x in starting_steps(inputs))
    return plan_of(inputs, steps)


STARTS_FIRST = (
    "The members start at their old addresses first, because they would not find each other at the new ones. Then "
    "`apply` plans the other changes, and asks again."
)


AS_THEY_RAN = (
    "There is no quorum, so the members start as they last ran. A second plan then gives them the edited settings, "
    "one at a time. If they do not start without these, they all get them at once."
)


def start_before_edits(inputs: PlanningInput) -> Plan | None:
    """Plan a start with the files that the members have, if that can give them their quorum back.

    It cannot if the quorum needs a member that crashes, has a failed change, or has moved, or if
    all that could start run already.
    """
    observed, rollout = inputs.observed, inputs.recorded.rollout
    if observed.membership.quorum.holds or any(moved_members(inputs)):
        return None
    failing = {*crashing_members(inputs), *lost_data(inputs)}
    failing |= rollout.unreliable(inputs.wanted) if rollout else set()
    stopped = {name for name, host in observed.reachable.items() if not host.runs} - failing
    if stopped.isdisjoint(observed.membership.voters):
        return None
    if not once_others_run(failing, observed).holds:
        return None
    starting = start_plan(inputs)
    if starting.refusals or not starting.steps:
        return None
    return replace(starting, warnings=(*starting.warnings, AS_THEY_RAN), continues=True)


def would_not_meet(inputs: PlanningInput) -> bool:
    """Whether a stopped cluster would get no quorum at the peer URLs of its file: the data of its
    members has the old ones, and only a quorum can change them. An old address on another host does
    not exist any more."""
    wanted, observed = inputs.wanted, inputs.observed.membership
    moving = {x.name for x in with_old_peer_urls(wanted) if x.host == wanted.member(x.name).host}
    staying = Quorum(len(observed.voters), len(observed.voters - moving))
    return len(observed.voters) > 1 and not observed.quorum.holds and not staying.holds


def with_old_peer_urls(wanted: ClusterSpec) -> Iterator[MemberSpec]:
    for old in wanted.before:
        if old.advertise_peer_urls != wanted.member(old.name).advertise_peer_urls:
            yield old


def opt_outs_of_a_move(inputs: PlanningInput) -> OptOuts:
    """A process outlives the address on which it listens."""
    why = "The only voter cannot get another address without an interruption."
    return {"stopped majority": why} if moves_alone(inputs) else {}


def before_member_list(plan: Plan, inputs: PlanningInput) -> Plan:
    """Only a running member can correct its entry."""
    if plan.refusals or not plan.steps or not moves_alone(inputs):
        return plan
    note = "When the member runs at its new address, a second plan corrects the member list."
    return replace(plan, warnings=(*plan.warnings, note), continues=True)


def moves_alone(inputs: PlanningInput) -> bool:
    """Whether the only voter is stopped, and has other peer URLs in the cluster file than in its
    data. It starts anywhere, because it needs no peer."""
    wanted, observed = inputs.wanted, inputs.observed.membership
    is_moving = any(observed.voters == {old.name} for old in with_old_peer_urls(wanted))
    return is_moving and not observed.quorum.holds


def at_old_addresses(inputs: PlanningInput) -> PlanningInput:
    """The same cluster with the addresses that its members had, for which new certificates must be
    valid."""
    old = {each.name: each for each in inputs.wanted.before}
    members = tuple(
        replace(
            each,
            listen_peer_urls=old[each.name].listen_peer_urls,
            advertise_peer_urls=old[each.name].advertise_peer_urls,
            listen_client_urls=old[each.name].listen_client_urls,
            advertise_client_urls=old[each.name].advertise_client_urls,
        )
        if each.name in old and old[each.name].host == each.host
        else each
        for each in inputs.wanted.members
    )
    wanted = replace(inputs.wanted, members=members)
    return replace(inputs, wanted=wanted, files=all_files(wanted, inputs.recorded))


def starting_steps(inputs: PlanningInput) -> Iterator[Step]:
    """With the last release of each member, even if the cluster file has another one."""
    wanted, observed = inputs.wanted, inputs.observed
    start = tuple(start_steps(inputs))
    if not start:
        return
    if why := operator_due(inputs):  # otherwise the members would not seem to answer
        yield IssueOperatorCertificate(why)
    own = inputs.recorded.operator
    if wanted.tls.issuer.copies_operator and own and is_ending(own, inputs.now):
        yield from authority_steps(inputs)
    had = behind(inputs)
    stopped = {name for step in start for name in step.members}
    for step in install_steps(wanted, observed, had):
        if names := tuple(name for name in step.members if name in stopped):
            yield InstallBinaries(names, step.version)
    yield from installs_of_leaving(inputs)
    lacking = files_needed_to_start(inputs, had) | renewals_of_leaving(inputs)
    if lacking:
        yield WriteFiles(tuple(lacking.items()), because="the members cannot start without them")
    yield from enable_steps(inputs)
    yield from start


def files_needed_to_start(inputs: PlanningInput, had: dict[str, LastRun]) -> Files:
    """Files that are missing, certificates that the peers would no longer accept, and scripts that
    start another etcd."""
    states = inputs.observed.membership
    hosts = inputs.observed.reachable
    stopped = [
        each.name
        for each in inputs.wanted.members
        if states.is_down(each.name)
        and not (each.name in hosts and is_as_found(inputs.wanted, hosts[each.name]))
    ]
    files = {name: inputs.files[name] for name in stopped}
    files |= {name: files_as_they_were(name, run, inputs) for name, run in had.items()}
    needed: Files = {}
    for name, changed in all_changes(inputs, files).items():
        host = hosts[name]
        found = tuple(file for file in changed if is_needed(inputs.wanted, file, host))
        if not any(isinstance(file.content, Text) for file in found):
            # It starts with the files that it has. If `tls.mode` has changed, they name no
            # certificates yet.
            named = "".join(each.text for each in host.files)
            found = tuple(file for file in found if file.path in named)
        if found:
            needed[name] = found
    return needed


def is_needed(wanted: ClusterSpec, file: FileSpec, host: HostObservation) -> bool:
    there = host.file(file.path)
    if there is None or not isinstance(file.content, Text):
        return True
    platform = platform_of(wanted)
    return platform.binaries_in(file.content.text) != platform.binaries_in(there.text)


def is_housekeeping(plan: Plan) -> bool:
    """Whether a plan needs no restart, and only finishes what was interrupted."""
    return not plan.refusals and all(Trait.HOUSEKEEPING in step.traits for step in plan.bare_steps)
