"""Plans a rolling restart, the stop of all members or of one, and a transfer of the leadership."""

from collections.abc import Iterator

from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.model.steps.steps import StopAndDisable, StopForMaintenance, StopMembers
from etcdpilot.planning.checks.adopted_checks import not_taken_over
from etcdpilot.planning.checks.data_checks import data_refusals
from etcdpilot.planning.checks.general_checks import NO_HOST_CHANGES, OptOuts, plan_of
from etcdpilot.planning.checks.ownership_checks import runs_for_another, unreachable_refusals
from etcdpilot.planning.checks.proof import out_of_reach, short_of, start_first
from etcdpilot.planning.checks.running_releases import missing_release_refusals
from etcdpilot.planning.checks.stopped import is_started, stopped_members
from etcdpilot.planning.commands.up_plan import starting_steps
from etcdpilot.planning.converge.destroy_plan import not_reached
from etcdpilot.planning.converge.member_changes import (
    can_hand_over,
    hand_over,
    leads,
    successor,
    voting,
)
from etcdpilot.planning.converge.service_order import files_when_restarted, restarts_alone
from etcdpilot.platforms.platform_registry import platform_of


def restart_plan(inputs: PlanningInput, done: frozenset[str] = frozenset()) -> Plan:
    """Restart all running members that are not `done`, one at a time, the leader last.

    Stopped members start first, so that an interrupted restart is finished.
    """
    names = [name for name in voting(inputs.observed) if name in inputs.wanted.names - done]
    if unseen := tuple(unreachable_refusals(frozenset(names), inputs.observed)):
        return plan_of(inputs, refusals=unseen)
    reasons = dict.fromkeys(names, "it was requested")
    steps = (
        *starting_steps(inputs),
        *restarts_alone(inputs, reasons, files_when_restarted(inputs)),
    )
    refusals = (
        *missing_release_refusals(inputs),
        *learner_refusals(inputs.observed),
        *data_refusals(inputs, formed=True),
    )
    return plan_of(inputs, steps, refusals)


def learner_refusals(observed: Observation) -> Iterator[Refusal]:
    """A learner needs the others to copy their data, so they are not restarted meanwhile."""
    for name in sorted(observed.membership.learners):
        yield Refusal(
            f"{name} is joining the cluster and does not vote yet.",
            "It copies the data from the other members, so they are not restarted now.",
            Remedy("Let it finish first:", Command("apply")),
            "I23",
        )


def stop_plan(inputs: PlanningInput, because: str) -> Plan:
    """All members together, because the last ones would otherwise wait for a quorum.

    On hosts, they do not start at the next boot either, until `apply` or `up` enables them again.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    running = tuple(
        name
        for name, host in hosts.items()
        if is_started(wanted, host)
        and not runs_for_another(wanted, wanted.machine(name), host, inputs.recorded)
    )
    others = (each.name for each in wanted.members if each.name not in running)
    refusals = [each for name in others for each in foreign_process_refusals(inputs, name)]
    stop = StopAndDisable if wanted.abilities.starts_at_boot else StopMembers
    steps = [stop(running, because)] if running else []
    without: OptOuts = {
        "ownership": "Only members of this cluster stop, whatever else is on their hosts.",
        "login": "Only the hosts are needed.",
        "one cluster": "All members stop, and no data is chosen.",
        "stopped majority": "The user has asked to stop the cluster.",
    }
    unseen = not_reached(inputs.observed, frozenset())
    return plan_of(inputs, steps, refusals, unseen, without=without)


def foreign_process_refusals(inputs: PlanningInput, name: str) -> Iterator[Refusal]:
    platform = platform_of(inputs.wanted)
    if host := inputs.observed.reachable.get(name):
        yield from platform.stop_refusals(inputs, inputs.wanted.member(name), host)
        if platform.started_by_hand(host):
            yield not_taken_over(name, "It was started by hand, so systemd cannot stop it.")


def member_stop_plan(inputs: PlanningInput, name: str) -> Plan:
    """Stop one voter, after it has handed over. The others must have a quorum without it."""
    if name in stopped_members(inputs):
        return plan_of(inputs)
    stop = StopForMaintenance(name, because="it was requested")
    refusals = list(foreign_process_refusals(inputs, name))
    left = stop.after(inputs.observed.membership).quorum
    if not left.holds:
        what = f"Cannot stop {name}: the quorum needs it."
        whole = Remedy(
            "Stopping one member needs a cluster of at least three. To stop the whole cluster:",
            Command("down"),
        )
        remedy = whole if left.voters < 3 else start_first(inputs.wanted)
        refusals.append(Refusal(what, f"Without it, {short_of(left)}.", remedy, "I2"))
    return plan_of(inputs, [] if refusals else [*hand_over(name, inputs), stop], refusals)


def move_leader_plan(inputs: PlanningInput, to: str | None) -> Plan:
    """One step, or none if `to` already leads. Refused if no member can take over."""
    leader = next((name for name in voting(inputs.observed) if leads(name, inputs)), "")
    if leader and to == leader:
        return plan_of(inputs, without=NO_HOST_CHANGES)
    if leader and not can_hand_over(leader, inputs):
        restart = Remedy("Restart the leader:", Command("restart --member {}", leader))
        why = f"{Capability.MOVE_LEADER.lack}."
        remedy = (
            restart
            if inputs.wanted.has_hosts
            else Remedy(instruct(f"Restart {leader}.", Act.RESTART, on=[leader]))
        )
        refusals = [Refusal("The leadership cannot be moved.", why, remedy, "I9")]
        return plan_of(inputs, refusals=refusals, without=NO_HOST_CHANGES)
    new = to or successor(leader, inputs)
    if leader and new in voting(inputs.observed):
        return plan_of(inputs, [MoveLeader(leader, new)], without=NO_HOST_CHANGES)
    members = inputs.observed.membership
    if members.out_of_reach and (not leader or not new or new in members.out_of_reach):
        refusals = [out_of_reach("move the leadership", members, inputs.wanted.manager)]
        return plan_of(inputs, refusals=refusals, without=NO_HOST_CHANGES)
    if not leader:
        why = "The cluster has no leader."
    elif new:
        why = f"{new} does not answer, or is not a voter."
    else:
        why = f"{leader} is the only voter that answers."
    if Standing.DOWN in members.unusable.values():
        remedy = start_first(inputs.wanted)
    else:
        remedy = Remedy("See the state of every member:", Command("status"))
    refusal = Refusal("The leadership cannot be moved.", why, remedy, "I9")
    return plan_of(inputs, refusals=[refusal], without=NO_HOST_CHANGES)
