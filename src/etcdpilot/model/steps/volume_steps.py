"""The step that repairs members which somebody else runs, in their own data directories."""

from enum import Enum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import OfMembers, Trait


class VolumeAction(Enum):
    STOP = "stop {}"
    STOP_NODES = "stop the control plane and etcd of {}"
    STAGE = "put the new data beside that of {}"
    BLOCK = "block any start of {}"
    SWAP = "swap the data of {}, and keep the old"
    START = "start {}"
    START_CONTROL_PLANE = "check the new cluster, and start the control plane of {}"
    RETIRE = "set the old data of {} aside, and block any start"
    CLEAN = "remove the temporary files of {}"
    SET_ASIDE = "stop {}, and set any data of it aside"
    RECREATE = "delete the pod of {} with its emptyDir, and let the new one join"
    ADD = "add {} to the member list"
    START_EMPTY = "start {} with an empty WAL"
    PROMOTE = "let {} vote once it has caught up"


JOINING = {
    VolumeAction.SET_ASIDE: MemberState.ABSENT,
    VolumeAction.ADD: MemberState.ADDED,
    VolumeAction.START_EMPTY: MemberState.LEARNING,
    VolumeAction.PROMOTE: MemberState.VOTING,
}
STATE_AFTER = JOINING | {VolumeAction.RECREATE: MemberState.VOTING}


@dataclass(frozen=True, slots=True)
class ChangeVolumes(OfMembers):
    """A chart's scripts change the member list at any time, so each action checks it by itself."""

    action: VolumeAction
    members: tuple[str, ...]

    @property
    def traits(self) -> Trait:
        if self.action in STATE_AFTER:
            return Trait.NEEDS_NO_MEMBERS | Trait.NEEDS_MAJORITY | Trait.BLOCKED_BY_ALARM
        return Trait.NEEDS_NO_MEMBERS | Trait.MAY_COST_QUORUM | Trait.PAUSES_MEMBER

    def __str__(self) -> str:
        return self.action.value.format(listed(self.members))

    def after(self, before: Membership) -> Membership:
        state = STATE_AFTER.get(self.action)
        return before.with_state(self.members[0], state) if state else before
