"""Plans a transfer of the leadership."""

from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.planning.checks.general_checks import NO_HOST_CHANGES, plan_of
from etcdpilot.planning.checks.proof import out_of_reach, start_first
from etcdpilot.planning.converge.members import can_hand_over, leads, successor, voting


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
