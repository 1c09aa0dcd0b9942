"""Simulates a plan, and refuses it if the quorum would be lost or is missing.

The numbers are those of the promises in `model/codes.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from etcdpilot.model.cluster import retired
from etcdpilot.model.member_steps import PromoteLearner, RemoveMember
from etcdpilot.model.membership import Membership, MemberState, Quorum
from etcdpilot.model.observation import EtcdObservation
from etcdpilot.model.plans import Plan, PlannedStep, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.step_facts import Trait
from etcdpilot.model.steps import Step
from etcdpilot.model.upgrade_first import workable
from etcdpilot.planning.failover import with_failover_paused
from etcdpilot.planning.learners import learner_support_refusals, upgrade_first
from etcdpilot.planning.v2_api import v2_warnings

START_FIRST = "Start the members that are down first:\n    etcdpilot up"


def alarm_refusals(steps: Iterable[Step], observed: EtcdObservation) -> Iterator[Refusal]:
    """With an alarm, members can only leave. None joins, restarts or gets another release."""
    moved = [step for step in steps if Trait.BLOCKED_BY_ALARM in step.traits]
    if observed.alarms and moved:
        raised = ", ".join(sorted({alarm.type.value for alarm in observed.alarms}))
        yield Refusal(
            f"Cannot {moved[0].title} while an alarm is raised.",
            f"{raised} is raised.",
            f"Repair that first:\n    etcdpilot {'recover nospace' if 'NOSPACE' in raised else 'health'}",
            "I22",
        )


def plan_of(
    inputs: PlanningInput,
    steps: Iterable[Step] = (),
    refusals: Iterable[Refusal] = (),
    warnings: Iterable[str] = (),
) -> Plan:
    start, refusals = inputs.observed.membership, tuple(refusals)
    steps = tuple(steps)
    if steps or not refusals:
        steps = with_failover_paused(inputs, steps)
    planned = tuple(planned_steps(steps, start))
    first = upgrade_first(inputs)
    refusals = (
        *learner_support_refusals(inputs, planned),
        *(replace(each, remedy=workable(each.remedy, first)) for each in refusals),
    )
    warnings = tuple(workable(each, first) for each in (*warnings, *v2_warnings(inputs, steps)))
    return Plan(inputs.wanted.name, start, planned, refusals, warnings)


def planned_steps(steps: Iterable[Step], start: Membership) -> Iterator[PlannedStep]:
    """Each step with the membership it relies on and the one it leaves."""
    now = start
    for step in steps:
        then = step.after(now)
        yield PlannedStep(step, relies_on=now, leaves=then)
        now = then


def refusals(steps: Iterable[PlannedStep]) -> Iterator[Refusal]:
    """At most one for each step."""
    for each in steps:
        broken = broken_promise(each)
        if broken is not None:
            yield broken


def broken_promise(each: PlannedStep) -> Refusal | None:
    before = each.relies_on.quorum
    meanwhile, then = each.step.during(each.relies_on).quorum, each.leaves.quorum
    if Trait.MAY_COST_QUORUM in each.step.traits:
        return None  # only asked for explicitly, by the commands whose purpose it is
    if Trait.NEEDS_MAJORITY in each.step.traits and not before.holds:
        return Refusal(
            f"Cannot {each.step.title}: the cluster has no quorum.",
            f"{short_of(before)}.",
            f"{START_FIRST}\nIf they are gone for good:\n    etcdpilot recover quorum",
            "I2",
        )
    if (
        isinstance(each.step, PromoteLearner)
        and each.relies_on.state_of(each.step.member) is not MemberState.LEARNING
    ):
        return Refusal(
            f"Cannot {each.step.title}: it is not a running learner.",
            f"The state of {each.step.member} is: {each.relies_on.state_of(each.step.member).value}.",
            "Start it, or remove it from the cluster file, and run this again.",
            "I5",
        )
    if (
        isinstance(each.step, PromoteLearner)
        and before.voters > 1
        and before.answering < then.needed
    ):
        return Refusal(
            f"Cannot {each.step.title}: the cluster would stop if this member failed.",
            f"{then.needed} of {then.voters} voters are needed. Without {each.step.member}, {before.answering} answer.",
            START_FIRST,
            "I5",
        )
    if isinstance(each.step, RemoveMember) and before.voters and not then.voters:
        return Refusal(
            f"Cannot {each.step.title}: it is the last voter.",
            "A cluster needs at least one voter.",
            "Add another member first:\n    etcdpilot member add NAME HOST",
            "I2",
        )
    if leaves_healthy(each) and before.answering < before.voters:
        states = each.relies_on.states
        down = tuple(name for name, state in states if state is MemberState.DOWN)
        return Refusal(
            f"Cannot {each.step.title} while {listed(down)} {'is' if len(down) == 1 else 'are'} down: one more failure "
            f"would stop the cluster.",
            f"{short_of(before)}.",
            f"Start {listed(down)} first:\n    etcdpilot up\n"
            f"If that is not possible, replace it:\n    etcdpilot member replace {down[0].removesuffix(retired(''))}",
            "I8",
        )
    if before.holds and not (meanwhile.holds and then.holds) and not reduces_redundancy(each):
        worst = meanwhile if not meanwhile.holds else then
        return Refusal(
            f"Cannot {each.step.title}: the cluster would lose its quorum.",
            f"During this step: {short_of(worst)}.",
            START_FIRST,
            "I2",
        )
    if len(each.leaves.learners) > 1:
        return Refusal(
            f"Cannot {each.step.title}: there is already a learner.",
            "etcd allows one learner at a time.",
            "Wait until the first one is promoted, or remove it.",
            "I6",
        )
    return None


def leaves_healthy(each: PlannedStep) -> bool:
    return (
        isinstance(each.step, RemoveMember)
        and each.relies_on.state_of(each.step.member) is MemberState.VOTING
    )


def reduces_redundancy(each: PlannedStep) -> bool:
    """A restart in a healthy cluster with one or two members always interrupts it."""
    quorum = each.relies_on.quorum
    return (
        Trait.PAUSES_MEMBER in each.step.traits
        and quorum.voters <= 2
        and quorum.answering == quorum.voters
    )


def short_of(quorum: Quorum) -> str:
    return f"{quorum.answering} of {quorum.voters} voters answer, {quorum.needed} are needed"
