"""Judges the state in which a change has left the cluster."""

from collections.abc import Sequence
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, LeftUnhealthy
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.model.steps.restore_steps import ProveRestored
from etcdpilot.model.steps.step_facts import has_step
from etcdpilot.model.steps.steps import Step

DOCTOR = Remedy("To find the cause:", Command("doctor"))


def verdict(status: Status, plan: Plan, done: Sequence[Step]) -> ClusterFailed | None:
    """None if the cluster is healthy after `plan`.

    ClusterFailed if a member does not work that the plan has counted on. LeftUnhealthy for anything
    else, such as an alarm, or a member that was down before.
    """
    expected = plan.end
    rows = tuple(row for row in status.members if not is_next_task(row, expected, done))
    rows = tuple(row for row in rows if row.name not in status.stopped)
    if replace(status, members=rows).healthy:
        return None
    ill = [row for row in rows if not row.is_fine]
    reasons = [f"{row.name}: {'; '.join(row.errors) or row.state}." for row in ill]
    reasons += [f"Alarm: {alarm}." for alarm in status.alarms]
    reasons += [
        f"{each.name} answers with the former cluster ID {each.cluster_id}."
        for each in status.returned
    ]
    if status.leader is None:
        reasons.append("No member that answers is the leader.")
    why = "\n".join(reasons)
    if not ill and status.leader is None:  # an election may be under way
        return ClusterFailed(f"{status.name} has no leader after the change.", remedy=DOCTOR)
    if any(expected.is_voting(row.name) for row in ill):
        return ClusterFailed(
            f"{status.name} is not healthy after the change.", why=why, remedy=DOCTOR
        )
    return LeftUnhealthy(
        f"The steps are done, but {status.name} is not healthy yet.", why=why, remedy=DOCTOR
    )


def is_next_task(row: MemberRow, expected: Membership, done: Sequence[Step]) -> bool:
    """Whether the command leaves this member to the user on purpose: a learner to start on a host
    that somebody else manages, or a lost member that a restore has left out."""
    state = expected.state_of(row.name)
    if state is MemberState.ABSENT:
        return row.state == state.value and has_step(done, ProveRestored)
    return state is not MemberState.VOTING and any(
        isinstance(step, AddLearner) and step.member == row.name for step in done
    )
