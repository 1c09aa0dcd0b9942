"""Simulates a plan, and refuses it if the quorum would be lost or is missing, or if a member
would not come back.

The numbers are those of the promises in `model/codes/codes.py`.
"""

from collections.abc import Iterable, Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.facts import LOST_QUORUM
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import PlannedStep, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.state.member_state import described, majority
from etcdpilot.model.state.membership import (
    Membership,
    MemberState,
    Quorum,
    QuorumRisk,
    quorum_risk,
)
from etcdpilot.model.state.restore_record import MiB
from etcdpilot.model.steps.member_steps import PromoteLearner, RemoveMember
from etcdpilot.model.steps.space_steps import DisarmNoSpace
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.planning.checks.adopted import expired_originals, renewing_originals

START_FIRST = Remedy("Start the members that are down first:", Command("up"))
GET_CLOSER = Remedy(
    "Run this on a machine that reaches the client URL of every member, or pass a separate endpoint "
    "for each member, such as a forwarded port. To see their URLs:",
    Command("member list"),
)
# A restart frees the 64 MB that etcd reserves for its log, so only the database needs more space.
ROOM_TO_START = 16 * MiB


def alarm_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """With an alarm, members can only leave, or restart with a quota that ends it."""
    observed = inputs.observed.etcd
    moved = [step for step in steps if Trait.BLOCKED_BY_ALARM in step.traits]
    if any(isinstance(step, DisarmNoSpace) for step in steps):
        moved = [step for step in moved if Trait.PAUSES_MEMBER not in step.traits]
    if observed.alarms and moved:
        raised = ", ".join(sorted({alarm.type.value for alarm in observed.alarms}))
        is_complete = not inputs.observed.membership.unusable  # as a defragmentation needs it
        repair = Command("recover nospace") if is_complete else Command("repair")
        yield Refusal(
            f"Cannot {moved[0].title} while an alarm is raised.",
            f"{raised} is raised.",
            Remedy(
                "Repair that first:", repair if "NOSPACE" in raised else Command("doctor --deep")
            ),
            "I22",
        )


def login_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Without a login, the member list, the leader and the alarms are unknown."""
    if refusing := inputs.observed.etcd.refusing:
        name, refused = next(iter(refusing.items()))
        yield Refusal(
            f"etcdpilot cannot log in to {inputs.wanted.name}.",
            f"{name} runs and has a quorum, but {refused.why}.",
            refused.remedy,
            "REF-028",
        )


def proxy_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    if not inputs.observed.membership.is_listed:
        yield Refusal(
            f"{inputs.wanted.name} cannot be changed through a gRPC proxy.",
            "The proxy hides the member list, and may pass each request to another member.",
            "Use the client URL of a member as the endpoint. The proxy has them in its option `--endpoints`.",
            "REF-020",
        )


def out_of_reach(task: str, membership: Membership) -> Refusal:
    """`task` needs members that may well work, but that this machine cannot address."""
    names = tuple(membership.out_of_reach)
    quorum = "The cluster has a quorum, but this" if membership.quorum.holds else "This"
    return Refusal(
        f"Cannot {task} from here: {listed(names)} cannot be reached directly.",
        f"{quorum} needs a connection to each member, to verify that it works.",
        GET_CLOSER,
        "I2",
    )


def stopped_majority_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Members that do not answer this machine may still answer their clients, unless they say that
    they have no leader, are shutting down, or are between two crashes."""
    voters, hosts = inputs.observed.membership.voters, inputs.observed.reachable
    leaderless = {
        name
        for name, status in inputs.observed.etcd.statuses
        if isinstance(status, Unknown) and status.kind is NoAnswer.NO_LEADER
    }
    running = {
        name
        for name in voters
        if name in hosts
        and hosts[name].runs
        and not hosts[name].is_stopping
        and name not in leaderless
        and not (hosts[name].has_just_crashed and name in inputs.observed.membership.unusable)
    }
    for step in steps:
        if Trait.MAY_COST_QUORUM not in step.traits:
            continue
        if len(running) >= majority(len(voters)) > len(running - set(step.hosts)):
            expired = expired_originals(inputs, Purpose.SERVER, Purpose.PEER)
            yield Refusal(
                f"Cannot {step.title}: they run, and the cluster may need them for its quorum.",
                "They do not answer this machine, but they may still answer their clients.",
                "Their certificates have expired. " + renewing_originals(inputs, expired)
                if expired and inputs.wanted.issues_certificates
                else Remedy(
                    "Make sure that this machine can connect to their client ports, and run this again. If no client "
                    "can use the cluster, stop all members, and start them with their new files:",
                    Command("down"),
                    Command("apply"),
                ),
                "I2",
                members=step.hosts,
            )


def full_disk_refusals(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Refusal]:
    """With a full disk, a running etcd continues for a while, but does not start again."""
    restarts = (step for step in steps if Trait.RESTARTS in step.traits)
    for name in dict.fromkeys(name for step in restarts for name in step.hosts):
        host = inputs.observed.reachable.get(name)
        if host is not None and host.machine.free_bytes < ROOM_TO_START:
            yield Refusal(
                f"The disk of {name} is full, so it would not start again after a restart.",
                f"{host.machine.free_bytes // MiB} MiB are free where its data is, {ROOM_TO_START // MiB} MiB are needed.",
                f"Free space on the host of {name}, and run this again.",
                "REF-015",
                members=(name,),
            )


def planned_steps(steps: Iterable[Step], start: Membership) -> Iterator[PlannedStep]:
    """Each step with the membership it relies on and the one it leaves."""
    now = start
    for step in steps:
        then = step.after(now)
        yield PlannedStep(step, relies_on=now, leaves=then)
        now = then


def quorum_refusals(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Refusal]:
    """At most one for each step."""
    return filter(None, map(broken_promise, planned_steps(steps, inputs.observed.membership)))


def broken_promise(each: PlannedStep) -> Refusal | None:
    """The proof counts only on members that are reached directly: only those are asked again
    before each step. If it fails for lack of others, the refusal must not call them down."""
    known = each.relies_on
    reached = known.directly_reached
    refusal = broken_by(PlannedStep(each.step, reached, each.leaves.directly_reached), known)
    if not known.out_of_reach or not known.quorum.holds:
        return refusal
    if isinstance(each.step, RemoveMember) and known.standing_of(each.step.member).has_failed:
        return None  # the others have a quorum without it, and need no more afterwards
    return refusal and out_of_reach(each.step.title, known)


def broken_by(each: PlannedStep, known: Membership) -> Refusal | None:
    """`known`: says why members cannot be used."""
    before = each.relies_on.quorum
    meanwhile, then = each.step.during(each.relies_on).quorum, each.leaves.quorum
    if Trait.MAY_COST_QUORUM in each.step.traits:
        return None  # only asked for explicitly, by the commands whose purpose it is
    if Trait.NEEDS_MAJORITY in each.step.traits and not before.holds:
        return Refusal(
            f"Cannot {each.step.title}: the cluster has no quorum.",
            f"{short_of(known.quorum)}.",
            Remedy(START_FIRST, "If they are gone for good:", LOST_QUORUM.command),
            "I2",
            ailment=LOST_QUORUM,
        )
    if (
        isinstance(each.step, PromoteLearner)
        and each.relies_on.state_of(each.step.member) is not MemberState.LEARNING
    ):
        return Refusal(
            f"Cannot {each.step.title}: it is not a running learner.",
            f"The state of {each.step.member} is: {known.word_for(each.step.member)}.",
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
    removed = each.step.member if isinstance(each.step, RemoveMember) else ""
    pauses = Trait.PAUSES_MEMBER in each.step.traits
    risk = quorum_risk(each.relies_on, meanwhile, then, pauses=pauses, removes=removed)
    if risk is QuorumRisk.LAST_VOTER:
        return Refusal(
            f"Cannot {each.step.title}: it is the last voter.",
            "A cluster needs at least one voter.",
            Remedy("Add another member first:", Command("member add NAME HOST")),
            "I2",
        )
    if risk is QuorumRisk.NO_MARGIN:
        return Refusal(
            f"Cannot {each.step.title} while {described(known.unusable)}: one more failure "
            f"would stop the cluster.",
            f"{short_of(before)}.",
            USE_REPAIR,
            "I8",
        )
    if risk is QuorumRisk.LOST:
        worst = meanwhile if not meanwhile.holds else then
        return Refusal(
            f"Cannot {each.step.title}: the cluster would lose its quorum.",
            f"During this step: {short_of(worst)}.",
            START_FIRST,
            "I2",
        )
    if len(each.leaves.learners) > max(1, len(each.relies_on.learners)):
        return Refusal(
            f"Cannot {each.step.title}: there is already a learner.",
            "etcd allows one learner at a time.",
            "Wait until the first one is promoted, or remove it.",
            "I6",
        )
    return None


def short_of(quorum: Quorum) -> str:
    return f"{quorum.counted}, {quorum.needed} are needed"
