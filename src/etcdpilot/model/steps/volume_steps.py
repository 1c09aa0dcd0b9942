"""The step that repairs members which somebody else runs, in their own data directories."""

from enum import Enum
from typing import assert_never

from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import DataEffect, Effects, OfMembers, Trait


class VolumeAction(Enum):
    """What a `ChangeVolumes` step does. Each value is its sentence in a plan."""

    SET_ASIDE = "stop {}, and set any data of it aside"
    RECREATE = "delete the pod of {} with its emptyDir, and let the new one join"
    ADD = "add {} to the member list"
    START_EMPTY = "start {} with an empty WAL"
    PROMOTE = "let {} vote once it has caught up"

    @property
    def effects(self) -> tuple[DataEffect, ...]:
        """Return what this action does to the data of its members, in order."""
        effects: tuple[DataEffect, ...]
        match self:
            case VolumeAction.SET_ASIDE:
                effects = (DataEffect.REMOVES, DataEffect.DISMISSES, DataEffect.SETS_ASIDE)
            case VolumeAction.RECREATE:
                effects = (DataEffect.REMOVES, DataEffect.DELETES, DataEffect.FILLS)
            case VolumeAction.ADD:
                effects = (DataEffect.ADMITS,)
            case VolumeAction.START_EMPTY:
                effects = (DataEffect.FILLS,)
            case VolumeAction.PROMOTE:
                effects = ()
            case _:
                assert_never(self)
        return effects


JOINING = {
    VolumeAction.SET_ASIDE: MemberState.ABSENT,
    VolumeAction.ADD: MemberState.ADDED,
    VolumeAction.START_EMPTY: MemberState.LEARNING,
    VolumeAction.PROMOTE: MemberState.VOTING,
}
STATE_AFTER = JOINING | {VolumeAction.RECREATE: MemberState.VOTING}


class ChangeVolumes(OfMembers, frozen=True):
    """Take one action of a rejoin on members that somebody else runs.

    A chart's scripts change the member list at any time, so each action checks it by itself.
    """

    action: VolumeAction
    members: tuple[str, ...]
    as_voter: bool = False  # if it adds the member

    @property
    def effects(self) -> Effects:
        """Declare the action's effects on the data, for each of the step's members."""
        return dict.fromkeys(self.action.effects, self.members)

    traits = Trait.NEEDS_NO_MEMBERS | Trait.NEEDS_MAJORITY | Trait.BLOCKED_BY_ALARM

    def __str__(self) -> str:
        text = self.action.value.format(listed(self.members))
        return f"{text} as a voter" if self.as_voter else text

    def after(self, before: Membership) -> Membership:
        """Predict the member's state after an action of a rejoin. Other actions change none."""
        state = STATE_AFTER.get(self.action)
        return before.with_state(self.members[0], state) if state else before
