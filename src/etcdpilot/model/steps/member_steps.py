"""Steps that change the members of a cluster, or their leader."""

from collections.abc import Iterable
from typing import ClassVar

from etcdpilot.model.member_refs import MemberName, MemberRole, plain_name, role_of
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import (
    NO_EFFECT,
    DataEffect,
    Effects,
    HasReason,
    KeepsMembership,
    OfMember,
    StepFacts,
    Trait,
)


class MoveLeader(KeepsMembership, frozen=True):
    """Transfers the leadership, so that no write fails when the old leader stops."""

    leader: str
    to: str

    traits = Trait.HARMLESS | Trait.ONLY_REQUESTS | Trait.PART_OF_ROTATION
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"hand the leadership of {self.leader} to {self.to}"


class ProbePeer(OfMember, KeepsMembership, frozen=True):
    """Listens for a moment on the peer port of a new member, and lets the voters connect with TLS.
    This finds a closed firewall or a wrong certificate before the cluster is changed."""

    member: str
    peer_urls: tuple[str, ...]
    voters: tuple[tuple[str, tuple[str, ...]], ...]  # name, peer URLs

    traits = Trait.HARMLESS
    effects = NO_EFFECT

    def __str__(self) -> str:
        names = tuple(name for name, _ in self.voters)
        return f"probe {listed(self.peer_urls)} from {listed(names)}, before {self.member} is registered"

    @property
    def title(self) -> str:
        return f"check that the other members can reach {self.member}"


class AddLearner(StepFacts, frozen=True):
    """Add a member to the member list as a learner, before its first start."""

    member: str
    peer_urls: tuple[str, ...]

    traits = (
        Trait.NEEDS_MAJORITY | Trait.BLOCKED_BY_ALARM | Trait.MEETS_PEERS_AGAIN | Trait.RESHAPES
    )
    hosts = ()

    @property
    def effects(self) -> Effects:
        """Declare that the member gets a new ID, under which no old data can start."""
        return {DataEffect.ADMITS: (self.member,)}

    def after(self, before: Membership) -> Membership:
        """Predict the membership with this member added, but not started yet."""
        return before.with_state(self.member, MemberState.ADDED)

    def __str__(self) -> str:
        return f"add {self.member} as a learner at {listed(self.peer_urls)}"


class StartLearner(OfMember, frozen=True):
    """Start a joining member for the first time. Its files list the members of the cluster."""

    member: str

    traits = Trait.STARTS

    @property
    def effects(self) -> Effects:
        """Declare that the member starts, and copies the leader's data."""
        return {DataEffect.FILLS: self.hosts, DataEffect.STARTS: self.hosts}

    def after(self, before: Membership) -> Membership:
        """Predict the membership with this member as a running learner."""
        return before.with_state(self.member, MemberState.LEARNING)

    def __str__(self) -> str:
        return f"start {self.member} as a learner"


class PromoteLearner(StepFacts, frozen=True):
    """Make a learner a voter, once it has caught up, and the voters are known to agree.

    `if_equal` names the voters if the plan has left their comparison to this step.
    """

    member: str
    if_equal: tuple[str, ...] = ()

    explaining = ("if_equal",)
    traits = (
        Trait.NEEDS_MAJORITY | Trait.BLOCKED_BY_ALARM | Trait.MEETS_PEERS_AGAIN | Trait.RESHAPES
    )
    hosts = ()
    effects = NO_EFFECT

    def after(self, before: Membership) -> Membership:
        """Predict the membership with this member as a voter."""
        return before.with_state(self.member, MemberState.VOTING)

    def __str__(self) -> str:
        condition = f", if {listed(self.if_equal)} have the same keys" if self.if_equal else ""
        return f"promote {self.member} to voter{condition}"


def voters_to_compare(steps: Iterable[object]) -> tuple[str, ...]:
    """Name the voters for whose comparison a promotion among these steps waits."""
    return next((step.if_equal for step in steps if isinstance(step, PromoteLearner)), ())


class RemoveMember(HasReason, frozen=True):
    """Remove a member from the member list. Its host is not touched."""

    member: MemberName
    member_id: str  # hex
    because: str

    # Possible during an alarm: a dead or damaged member may prevent its repair.
    traits = (
        Trait.NEEDS_MAJORITY | Trait.MEETS_PEERS_AGAIN | Trait.INTERRUPTS_CLIENTS | Trait.RESHAPES
    )
    hosts = ()

    @property
    def effects(self) -> Effects:
        """Declare that the member leaves the member list."""
        return {DataEffect.REMOVES: (self.member,)}

    def after(self, before: Membership) -> Membership:
        """Predict the membership without this member."""
        return before.with_state(self.member, MemberState.ABSENT)

    @property
    def action(self) -> str:
        name = self.member
        if role_of(name) is MemberRole.RETIRED:  # its successor has the same name
            name = f"the old {plain_name(name)}"
        return f"remove {name} ({self.member_id})"


class UpdateMember(KeepsMembership, frozen=True):
    """Change a member's peer URLs in the member list."""

    member: str
    member_id: str  # hex
    peer_urls: tuple[str, ...]

    traits = Trait.NEEDS_MAJORITY | Trait.BLOCKED_BY_ALARM
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"change the address of {self.member} in the member list to {listed(self.peer_urls)}"


MemberStep = (
    MoveLeader
    | ProbePeer
    | AddLearner
    | StartLearner
    | PromoteLearner
    | RemoveMember
    | UpdateMember
)


# The steps with which a container or a chart's pod rejoins, of which only the volume is changed.
#
# A chart's scripts change the member list at any time, so each step checks that list by itself.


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
