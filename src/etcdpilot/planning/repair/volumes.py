"""Plans the rejoin of a container or a chart's pod, of which etcdpilot changes only the volume."""

from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass

from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import (
    AddEmptyMember,
    AddLearner,
    AwaitVote,
    EmptyVolume,
    RecreateMember,
    RejoinStep,
    StartEmptyMember,
)
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.learner_checks import learner_support_refusals
from etcdpilot.planning.commands.member_corrections import WAS_READ
from etcdpilot.planning.converge.member_changes import departure_of
from etcdpilot.planning.converge.rejoin import Joiner, can_add_voter, rejoin_steps


@dataclass(frozen=True)
class VolumeJoiner(Joiner):
    """Supplies the steps by which a container or a pod rejoins, through changes of its volume.

    Without a claim, the data ends with its pod, and one step covers all stages.
    """

    name: str
    peer_urls: tuple[str, ...]
    can_learn: bool = True
    keeps_volume: bool = True
    through: tuple[str, ...] = ()  # members that work
    attempt: int = 1

    def resumes_from(self, listed: MemberState) -> MemberState:
        """Treat the member as absent, so that an interrupted rejoin begins again.

        A start script may have made its entry in the member list. The first step removes that.
        """
        return MemberState.ABSENT

    def vacate(self, state: MemberState) -> Iterator[Step]:
        return self.on_volume(EmptyVolume)

    def admit(self, *, as_voter: bool) -> Iterator[Step]:
        """Yield the step that adds the member to etcd, or recreates its pod if it has no claim."""
        kind = AddEmptyMember if self.keeps_volume else RecreateMember
        yield kind(self.name, self.through, self.attempt, as_voter)

    def start(self, state: MemberState) -> Iterator[Step]:
        return self.on_volume(StartEmptyMember)

    def promote(self) -> Iterator[Step]:
        return self.on_volume(AwaitVote)

    def on_volume(self, kind: type[RejoinStep]) -> Iterator[Step]:
        """Yield a step of this kind, or nothing if the member's volume ends with its pod."""
        if self.keeps_volume:
            yield kind(self.name, self.through, self.attempt)


def volume_plan(
    inputs: PlanningInput,
    joiner: VolumeJoiner,
    done: Sequence[Step] = (),
    *,
    joins: bool,
    is_given_up: bool = False,
) -> Plan:
    """Plan the rejoin of a container or a pod, or only its removal unless it `joins`.

    Both are refused unless etcd could add the member. Plan nothing if it is a working voter, unless
    it still has the data that a person has given up. `done` has the steps of earlier plans.
    """
    votes = inputs.observed.membership.state_of(joiner.name) is MemberState.VOTING
    joiner = replace(joiner, attempt=1 + sum(isinstance(step, EmptyVolume) for step in done))
    has_new_data = joiner.attempt > 1 if joiner.keeps_volume else bool(done)
    if votes and (has_new_data or not is_given_up):  # it has recovered
        return plan_of(inputs)
    departures = []
    if joiner.attempt == 1 and joiner.name in inputs.entries:
        departures.append(departure_of(joiner.name, inputs, "it must rejoin"))
    changes: list[Step] = [each.removal for each in departures]
    changes.append(AddLearner(joiner.name, joiner.peer_urls))
    steps = rejoin_steps(inputs.observed.membership, departures, joiner if joins else None)
    refusals = list(learner_support_refusals(inputs, changes))
    if joins and not joiner.can_learn:
        refusals += needed_voter_refusals(inputs, joiner.name)
    return plan_of(inputs, steps, refusals, without=WAS_READ)


def needed_voter_refusals(inputs: PlanningInput, name: str) -> Iterator[Refusal]:
    """Refuse to add this member as a voter if the quorum would depend on its first start."""
    members = inputs.observed.membership
    others = members.names - {name}
    working = sum(members.state_of(other) is MemberState.VOTING for other in others)
    if not can_add_voter(len(others), working):
        yield Refusal(
            f"{name} cannot rejoin now: the cluster would lose quorum.",
            f"It must join as a voter, and only {working} of {len(others) + 1} would then work.",
            USE_REPAIR,
            "I2",
        )
