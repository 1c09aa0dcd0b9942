"""Plans the rejoin of a container or a chart's pod, of which etcdpilot changes only the volume."""

from collections.abc import Iterator
from dataclasses import dataclass

from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.learners import learner_support_refusals
from etcdpilot.planning.commands.corrections import WAS_READ
from etcdpilot.planning.converge.members import departure_of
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

    def resumes_from(self, listed: MemberState) -> MemberState:
        """Treat the member as absent, so that an interrupted rejoin begins again.

        A start script may have made its entry in the member list. The first step removes that.
        """
        return MemberState.ABSENT

    def vacate(self, state: MemberState) -> Iterator[Step]:
        """Return the step that renames the member's old data on its volume."""
        return self.on_volume(VolumeAction.SET_ASIDE)

    def admit(self, *, as_voter: bool) -> Iterator[Step]:
        """Yield the step that adds the member to etcd, or recreates its pod if it has no claim."""
        action = VolumeAction.ADD if self.keeps_volume else VolumeAction.RECREATE
        yield ChangeVolumes(action, (self.name,), as_voter)

    def start(self, state: MemberState) -> Iterator[Step]:
        """Return the step that starts the member with empty data."""
        return self.on_volume(VolumeAction.START_EMPTY)

    def promote(self) -> Iterator[Step]:
        """Return the step that waits for the new member, and makes it a voter."""
        return self.on_volume(VolumeAction.PROMOTE)

    def on_volume(self, action: VolumeAction) -> Iterator[Step]:
        """Yield a step with this action, or nothing if the member's volume ends with its pod."""
        if self.keeps_volume:
            yield ChangeVolumes(action, (self.name,))


def volume_plan(
    inputs: PlanningInput, joiner: VolumeJoiner, *, has_old_id: bool, joins: bool
) -> Plan:
    """Plan the rejoin of a container or a pod, or only its removal unless it `joins`.

    Both are refused unless etcd could add the member.
    """
    departures = []
    if has_old_id and joiner.name in inputs.entries:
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
