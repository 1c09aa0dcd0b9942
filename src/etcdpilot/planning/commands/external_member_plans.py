"""Who joins and leaves a cluster that somebody else runs. etcdpilot changes the member list; the
user starts and stops etcd on the hosts.

A new member joins as a learner and gets its vote in a second run of the same command, once it runs:
until then the others need no more members for a majority than before.
"""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.capabilities import HiddenLearner
from etcdpilot.model.plans.plans import Plan, PlannedStep, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec, RosterEntry
from etcdpilot.model.spec.external_cluster import external_member
from etcdpilot.model.state.member_state import described
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import (
    AddLearner,
    PromoteLearner,
    RemoveMember,
    UpdateMember,
)
from etcdpilot.model.steps.step_facts import stopped
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks import proof
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.converge.member_changes import departure_of

REQUESTED = "it was requested"


def with_newcomer(wanted: ClusterSpec, name: str, peer_urls: tuple[str, ...]) -> ClusterSpec:
    """The cluster with this member instead of any other with its name or one of its URLs: etcd
    calls a member by its name only after it has started."""
    entry = RosterEntry(name, peer_urls, ())
    others = tuple(each for each in wanted.members if not is_same(each, name, peer_urls))
    return replace(wanted, members=(*others, external_member(entry)))


def with_urls(wanted: ClusterSpec, name: str, peer_urls: tuple[str, ...]) -> ClusterSpec:
    """The member keeps its name at all of these."""
    members = (
        replace(each, advertise_peer_urls=peer_urls) if each.name == name else each
        for each in wanted.members
    )
    return replace(wanted, members=tuple(members))


def is_same(member: MemberSpec, name: str, peer_urls: tuple[str, ...]) -> bool:
    return member.name == name or bool(set(member.advertise_peer_urls) & set(peer_urls))


def join_plan(inputs: PlanningInput, name: str, peer_urls: tuple[str, ...]) -> Plan:
    """The next step of a member that joins; none while it waits to be started, or has joined."""
    if name in inputs.observed.membership.out_of_reach:
        return unreachable_plan(inputs, f"go on with {name}")
    match inputs.observed.membership.state_of(name):
        case MemberState.ABSENT:
            return adding_plan(inputs, [AddLearner(name, peer_urls)])
        case MemberState.LEARNING:
            return plan_of(inputs, [PromoteLearner(name)])
        case _:
            return plan_of(inputs)


def unreachable_plan(inputs: PlanningInput, task: str) -> Plan:
    refusal = proof.out_of_reach(task, inputs.observed.membership, inputs.wanted.manager)
    return plan_of(inputs, refusals=[refusal])


def unlisted_plan(inputs: PlanningInput, task: str) -> Plan:
    """Members that were started without a quorum do not serve their client ports."""
    refusal = Refusal(
        f"Cannot {task}: no member answers with its member list.",
        "etcd changes the list only while it has a quorum.",
        Remedy("To see the cause, and what to do:", Command("doctor")),
        "I2",
    )
    return plan_of(inputs, refusals=[refusal])


def promote_plan(inputs: PlanningInput) -> Plan:
    """Every learner that runs. A refusal if there is one that does not."""
    states = inputs.observed.membership
    if states.learners & states.out_of_reach.keys():
        return unreachable_plan(inputs, "promote a learner")
    waiting = [
        name for name in sorted(states.learners) if states.state_of(name) is MemberState.ADDED
    ]
    steps = [PromoteLearner(name) for name in sorted(states.learners - set(waiting))]
    if not waiting:
        return plan_of(inputs, steps)
    refusal = Refusal(
        f"{waiting[0]} is registered as a member, but it does not run.",
        "It gets its vote when it runs and has caught up.",
        Remedy("Start it on its host, or remove it:", Command("member remove {}", waiting[0])),
        "I5",
    )
    return plan_of(inputs, steps, [refusal])


def leave_plan(inputs: PlanningInput, name: str) -> Plan:
    """A leader hands over first."""
    if not inputs.entries:
        return unlisted_plan(inputs, f"remove {name}")
    if name not in inputs.entries:
        return plan_of(inputs)
    return plan_of(inputs, departure_of(name, inputs, REQUESTED).steps)


def replace_plan(inputs: PlanningInput, name: str, peer_urls: tuple[str, ...]) -> Plan:
    """Replace a member that is down or can never vote by an empty one; then as `join_plan`."""
    if name in inputs.observed.membership.out_of_reach:
        return unreachable_plan(inputs, f"replace {name}")
    is_down = inputs.observed.membership.is_down(name)
    if not (is_down or isinstance(inputs.entries.get(name), HiddenLearner)):
        return join_plan(inputs, name, peer_urls)
    return adding_plan(
        inputs, [*departure_of(name, inputs, REQUESTED).steps, AddLearner(name, peer_urls)]
    )


def move_plan(
    inputs: PlanningInput, name: str, peer_urls: tuple[str, ...], *, listens_there: bool = False
) -> Plan:
    """The others look for it at the new address from then on, so it must be spared until it
    listens there."""
    if not inputs.entries:
        return unlisted_plan(inputs, f"change the address of {name}")
    entry = inputs.entries[name]
    if entry.is_at(peer_urls):
        return plan_of(inputs)
    step = UpdateMember(name, as_hex(entry.id), peer_urls)
    return plan_of(inputs, [step], move_refusals(inputs, name, listens_there=listens_there))


def move_refusals(inputs: PlanningInput, name: str, *, listens_there: bool) -> Iterator[Refusal]:
    states = inputs.observed.membership
    meanwhile = stopped(() if listens_there else (name,), states.directly_reached).quorum
    if inputs.entries[name].is_learner:
        yield Refusal(
            f"{name} is a learner, and its address cannot be changed now.",
            "Some releases of etcd make a learner a voter at once when its address changes, even if it has not "
            "copied all data.",
            Remedy("Promote it first:", Command("member promote")),
            "I23",
        )
    elif states.out_of_reach and not meanwhile.holds:
        yield proof.out_of_reach(f"change the address of {name}", states, inputs.wanted.manager)
    elif states.quorum.voters > 2 and not meanwhile.holds:
        yield Refusal(
            f"The address of {name} cannot be changed now: the cluster would lose quorum.",
            f"Until {name} listens there, {proof.short_of(meanwhile)}.",
            proof.start_first(inputs.wanted),
            "I2",
        )


def adding_plan(inputs: PlanningInput, steps: Iterable[Step]) -> Plan:
    found = plan_of(inputs, steps)
    return found.with_refusals(*unhealthy_refusals(found.steps))


def unhealthy_refusals(steps: Sequence[PlannedStep]) -> Iterator[Refusal]:
    """etcd accepts a new member only while every voter answers. So of several lost members, none
    can be replaced before the others have left."""
    is_replacement = any(isinstance(each.step, RemoveMember) for each in steps)
    for each in steps:
        before = each.relies_on
        failed = {name: why for name, why in before.unusable.items() if why.has_failed}
        down = tuple(failed)
        if isinstance(each.step, AddLearner) and before.quorum.holds and down:
            yield Refusal(
                f"{each.step.member} cannot be added now.",
                f"{described(failed)}, and etcd accepts a new member only while all others answer.",
                Remedy(
                    f"Start {down[0]} on its host, or replace it:",
                    Command("member replace {}", down[0]),
                )
                if len(down) == 1 and not is_replacement
                else Remedy(
                    f"Start {listed(down)}. Remove each member that is lost, then run this again, and add the "
                    "removed ones afterwards:",
                    *(Command("member remove {}", name) for name in down),
                ),
                "I4",
            )
