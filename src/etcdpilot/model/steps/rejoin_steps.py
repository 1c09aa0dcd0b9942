"""The steps with which a container or a chart's pod rejoins, of which only the volume is changed.

A chart's scripts change the member list at any time, so each step checks that list by itself.
"""

from typing import ClassVar

from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import NO_EFFECT, DataEffect, Effects, OfMember, Trait


class VolumeStep(OfMember, frozen=True):
    """The base of these steps. Each needs a quorum, and says which state its member reaches."""

    member: str
    through: tuple[str, ...] = ()  # the members that get its requests, the best first
    attempt: int = 1  # of the join, which a start script may disturb
    as_voter: bool = False  # if it adds the member

    explaining = ("through", "attempt")
    traits = Trait.NEEDS_NO_MEMBERS | Trait.NEEDS_MAJORITY | Trait.BLOCKED_BY_ALARM
    text: ClassVar[str]
    reaches: ClassVar[MemberState]

    def on_data(self, *effects: DataEffect) -> Effects:
        return dict.fromkeys(effects, (self.member,))

    def __str__(self) -> str:
        text = self.text.format(self.member)
        return f"{text} as a voter" if self.as_voter else text

    def after(self, before: Membership) -> Membership:
        return before.with_state(self.member, self.reaches)


class EmptyVolume(VolumeStep, frozen=True):
    """Stop a member, rename the data on its volume, and block its starts."""

    text = "stop {}, and set any data of it aside"
    reaches = MemberState.ABSENT

    @property
    def effects(self) -> Effects:
        return self.on_data(DataEffect.REMOVES, DataEffect.DISMISSES, DataEffect.SETS_ASIDE)


class AddEmptyMember(VolumeStep, frozen=True):
    """Add a member with a new ID, in place of any entry with its peer URLs."""

    text = "add {} to the member list"
    reaches = MemberState.ADDED

    @property
    def effects(self) -> Effects:
        return self.on_data(DataEffect.ADMITS)


class StartEmptyMember(VolumeStep, frozen=True):
    """Give a member an empty WAL with its new ID, and start it."""

    text = "start {} with an empty WAL"
    reaches = MemberState.LEARNING

    @property
    def effects(self) -> Effects:
        return self.on_data(DataEffect.FILLS)


class AwaitVote(VolumeStep, frozen=True):
    """Wait until a new member has started, promote it if it is a learner, and wait until ready."""

    text = "let {} vote once it has caught up"
    effects = NO_EFFECT
    reaches = MemberState.VOTING


class RecreateMember(VolumeStep, frozen=True):
    """Make the whole rejoin of a member whose data ends with its pod."""

    text = "delete the pod of {} with its emptyDir, and let the new one join"
    reaches = MemberState.VOTING

    @property
    def effects(self) -> Effects:
        return self.on_data(DataEffect.REMOVES, DataEffect.DELETES, DataEffect.FILLS)


RejoinStep = EmptyVolume | AddEmptyMember | StartEmptyMember | AwaitVote | RecreateMember
