"""Simulates a plan, and refuses it if the quorum would be lost or is missing, or if a member
would not come back.

The numbers are those of the promises in `model/codes/codes.py`.
"""

from collections.abc import Iterable, Iterator
from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.facts import LOST_QUORUM
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import PlannedStep, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.member_state import described, majority
from etcdpilot.model.state.member_ways import MemberWays, UpgradeFirst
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
from etcdpilot.model.steps.step_facts import Trait, has_step
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.planning.checks.adopted_checks import expired_originals, renewing_originals
from etcdpilot.planning.checks.planned_ways import upgrade_first

GET_CLOSER = Remedy(
    "Run this on a machine that reaches the client URL of every member, or pass a separate endpoint "
    "for each member, such as a forwarded port. To see their URLs:",
    Command("member list"),
)
RESTORE_ELSEWHERE = Command.shell(
    "etcdutl snapshot restore SNAPSHOT", remark="# on the hosts of a new cluster"
)
# A restart frees the 64 MB that etcd reserves for its log, so only the database needs more space.
ROOM_TO_START = 16 * MiB


def alarm_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse steps that an etcd alarm, such as NOSPACE, blocks.

    With an alarm, members can only leave, or restart with a quota that ends it.
    """
    observed = inputs.observed.etcd
    blocked = [step for step in steps if Trait.BLOCKED_BY_ALARM in step.traits]
    if has_step(steps, DisarmNoSpace):
        blocked = [step for step in blocked if Trait.PAUSES_MEMBER not in step.traits]
    if observed.alarms and blocked:
        raised = ", ".join(sorted({alarm.type.value for alarm in observed.alarms}))
        repair = Command("repair") if "NOSPACE" in raised else Command("doctor --deep")
        yield Refusal(
            f"Cannot {blocked[0].title} while an alarm is raised.",
            f"{raised} is raised.",
            Remedy("Repair that first:", repair),
            "I22",
        )


def login_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse any plan if a member rejects our login.

    Without a login, the member list, the leader and the alarms are unknown.
    """
    if refusing := inputs.observed.etcd.refusing:
        name, refused = next(iter(refusing.items()))
        yield Refusal(
            f"etcdpilot cannot log in to {inputs.wanted.name}.",
            f"{name} runs and has a quorum, but {refused.why}.",
            refused.remedy,
            "REF-028",
        )


def proxy_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse any plan through a gRPC proxy, which hides the member list."""
    if not inputs.observed.membership.is_listed:
        yield Refusal(
            f"{inputs.wanted.name} cannot be changed through a gRPC proxy.",
            "The proxy hides the member list, and may pass each request to another member.",
            "Use the client URL of a member as the endpoint. The proxy has them in its option `--endpoints`.",
            "REF-020",
        )


def start_first(wanted: ClusterSpec) -> Remedy:
    """Advise to start the members that are down, in the way of whoever runs them."""
    by_hand = replace(wanted.manager.start, remark="# on their hosts")
    start = Command("up") if wanted.has_hosts else by_hand
    return Remedy("Start the members that are down first:", start)


def out_of_reach(task: str, membership: Membership, manager: Manager) -> Refusal:
    """Build the refusal for a `task` that needs members which we cannot reach directly."""
    names = tuple(membership.out_of_reach)
    quorum = "The cluster has a quorum, but this" if membership.quorum.holds else "This"
    name_all_hosts = (
        f"Each member of {manager.name} serves only its own host. Pass the hosts of all members "
        "with --host, or with --via if the command has that."
    )
    return Refusal(
        f"Cannot {task} from here: {listed(names)} cannot be reached directly.",
        f"{quorum} needs a connection to each member, to verify that it works.",
        name_all_hosts if manager.serves_only_its_node else GET_CLOSER,
        "I2",
    )


def stopped_majority_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse to stop members that may form a working quorum, although they do not answer us.

    They may still answer their clients, unless they say that they have no leader, are shutting
    down, or are between two crashes.
    """
    voters = inputs.observed.membership.voters
    running = voters_that_may_serve(inputs)
    for step in steps:
        if Trait.MAY_COST_QUORUM not in step.traits:
            continue
        if len(running) >= majority(len(voters)) > len(running - set(step.hosts)):
            expired = expired_originals(inputs, Purpose.SERVER, Purpose.PEER)
            remedy: Advice
            if expired and inputs.wanted.issues_certificates:
                remedy = "Their certificates have expired. " + renewing_originals(inputs, expired)
            else:
                remedy = Remedy(
                    "Make sure that this machine can connect to their client ports, and run this again. If no client "
                    "can use the cluster, stop all members, and start them with their new files:",
                    Command("down"),
                    Command("apply"),
                )
            yield Refusal(
                f"Cannot {step.title}: they run, and the cluster may need them for its quorum.",
                "They do not answer this machine, but they may still answer their clients.",
                remedy,
                "I2",
                members=step.hosts,
            )


def voters_that_may_serve(inputs: PlanningInput) -> set[str]:
    """Name the voters whose processes run, and give no sign that they cannot serve clients."""
    membership = inputs.observed.membership
    leaderless = {
        name
        for name, status in inputs.observed.etcd.statuses
        if isinstance(status, Unknown) and status.kind is NoAnswer.NO_LEADER
    }
    serving = set()
    for name in membership.voters - leaderless:
        host = inputs.observed.reachable.get(name)
        if host is None or not host.runs or host.is_stopping:
            continue
        is_between_crashes = host.has_just_crashed and name in membership.unusable
        if not is_between_crashes:
            serving.add(name)
    return serving


def full_disk_refusals(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Refusal]:
    """Refuse to restart a member whose disk is full.

    A running etcd continues for a while on a full disk, but does not start again.
    """
    restarting: list[str] = []
    for step in steps:
        if Trait.RESTARTS in step.traits:
            restarting += step.hosts
    for name in dict.fromkeys(restarting):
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
    """Simulate the steps, and yield each with the membership before and after it."""
    before = start
    for step in steps:
        after = step.after(before)
        yield PlannedStep(step, relies_on=before, leaves=after)
        before = after


def quorum_refusals(inputs: PlanningInput, steps: Iterable[Step]) -> Iterator[Refusal]:
    """Simulate the steps, and yield a refusal for each one that is unsafe for the quorum."""
    planned = planned_steps(steps, inputs.observed.membership)
    first = upgrade_first(inputs)
    return filter(None, (step_quorum_refusal(each, inputs.wanted, first) for each in planned))


def step_quorum_refusal(
    planned: PlannedStep, wanted: ClusterSpec, first: UpgradeFirst | None = None
) -> Refusal | None:
    """Return the refusal of one step if it is unsafe for the quorum, or None.

    The proof counts only on members that are reached directly: only those are asked again before
    each step. If others are out of reach while there is a quorum, the refusal says so and does not
    call them down. The removal of a failed member is then allowed.
    """
    known = planned.relies_on
    reached = known.directly_reached
    proved = PlannedStep(planned.step, reached, planned.leaves.directly_reached)
    refusal = first_broken_rule(proved, known, wanted, MemberWays(wanted.manager, first))
    if not known.out_of_reach or not known.quorum.holds:
        return refusal
    if isinstance(planned.step, RemoveMember) and known.standing_of(planned.step.member).has_failed:
        return None  # the others have a quorum without it, and need no more afterwards
    return refusal and out_of_reach(planned.step.title, known, wanted.manager)


def first_broken_rule(
    planned: PlannedStep, known: Membership, wanted: ClusterSpec, ways: MemberWays
) -> Refusal | None:
    """Apply the rules for quorum and learners to one step, and return the first refusal, or None.

    A step that is meant to cost the quorum is exempt. `known` is the full membership, from which
    the messages say why members cannot be used.
    """
    before = planned.relies_on.quorum
    meanwhile = planned.step.during(planned.relies_on).quorum
    after = planned.leaves.quorum
    if Trait.MAY_COST_QUORUM in planned.step.traits:
        return None  # only asked for explicitly, by the commands whose purpose it is
    if Trait.NEEDS_MAJORITY in planned.step.traits and not before.holds:
        can_recover = wanted.has_hosts or wanted.manager.owns_members
        recovery = ways.to(LOST_QUORUM.command) if can_recover else RESTORE_ELSEWHERE
        return Refusal(
            f"Cannot {planned.step.title}: the cluster has no quorum.",
            f"{short_of(known.quorum)}.",
            Remedy(start_first(wanted), "If they are gone for good:", recovery),
            "I2",
            ailment=LOST_QUORUM,
        )
    if (
        isinstance(planned.step, PromoteLearner)
        and planned.relies_on.state_of(planned.step.member) is not MemberState.LEARNING
    ):
        return Refusal(
            f"Cannot {planned.step.title}: it is not a running learner.",
            f"The state of {planned.step.member} is: {known.word_for(planned.step.member)}.",
            "Start it, or remove it from the cluster file, and run this again.",
            "I5",
        )
    if (
        isinstance(planned.step, PromoteLearner)
        and before.voters > 1
        and before.answering < after.needed
    ):
        return Refusal(
            f"Cannot {planned.step.title}: the cluster would stop if this member failed.",
            f"{after.needed} of {after.voters} voters are needed. Without {planned.step.member}, {before.answering} answer.",
            start_first(wanted),
            "I5",
        )
    removed = planned.step.member if isinstance(planned.step, RemoveMember) else ""
    pauses = Trait.PAUSES_MEMBER in planned.step.traits
    risk = quorum_risk(planned.relies_on, meanwhile, after, pauses=pauses, removes=removed)
    if risk is QuorumRisk.LAST_VOTER:
        return Refusal(
            f"Cannot {planned.step.title}: it is the last voter.",
            "A cluster needs at least one voter.",
            Remedy("Add another member first:", ways.to(Command("member add NAME HOST"))),
            "I2",
        )
    if risk is QuorumRisk.NO_MARGIN:
        return Refusal(
            f"Cannot {planned.step.title} while {described(known.unusable)}: one more failure "
            f"would stop the cluster.",
            f"{short_of(before)}.",
            USE_REPAIR,
            "I8",
        )
    if risk is QuorumRisk.LOST:
        worst = meanwhile if not meanwhile.holds else after
        return Refusal(
            f"Cannot {planned.step.title}: the cluster would lose its quorum.",
            f"During this step: {short_of(worst)}.",
            start_first(wanted),
            "I2",
        )
    if len(planned.leaves.learners) > max(1, len(planned.relies_on.learners)):
        return Refusal(
            f"Cannot {planned.step.title}: there is already a learner.",
            "etcd allows one learner at a time.",
            "Wait until the first one is promoted, or remove it.",
            "I6",
        )
    return None


def short_of(quorum: Quorum) -> str:
    """Say how many voters are up and how many are needed, for a message."""
    return f"{quorum.counted}, {quorum.needed} are needed"
