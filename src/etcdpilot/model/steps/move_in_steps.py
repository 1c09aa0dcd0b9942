"""Steps that take over the StatefulSet of a chart."""

from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import (
    NO_EFFECT,
    DataEffect,
    Effects,
    KeepsMembership,
    StepFacts,
    Trait,
    stopped,
)


class TryAlias(KeepsMembership, frozen=True):
    """Check that the DNS names of the chart's pods can be pointed at the new members."""

    stateful_set: str

    traits = Trait.HARMLESS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "check that DNS can lead the names of the old pods to the new members"


class CopyTokenKey(KeepsMembership, frozen=True):
    """Copy the chart's key for auth tokens, so that old and new members accept the same tokens.

    The copy outlives the chart.
    """

    source: str
    target: str

    traits = Trait.HARMLESS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"copy the key for tokens from secret/{self.source} to secret/{self.target}"


class SwitchService(KeepsMembership, frozen=True):
    """Point the chart's Service at the new members.

    It keeps its name and its address. Open connections stay with the old members.
    """

    service: str
    stateful_set: str

    traits = Trait.NEEDS_MAJORITY
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"lead the clients of service/{self.service} to the new members"


class RetireOldPod(StepFacts, frozen=True):
    """Scales the StatefulSet down to `ordinal` pods, and removes the member of the last one.

    `member_id`: hex; empty if it has left already. `headless`: the Service in which the name of the
    pod leads to the new members afterwards.
    """

    member: str
    member_id: str
    stateful_set: str
    ordinal: int
    headless: str

    traits = Trait.NEEDS_MAJORITY | Trait.INTERRUPTS_CLIENTS
    hosts = ()

    @property
    def effects(self) -> Effects:
        """Declare that the old member stops for good, and leaves the member list."""
        return {DataEffect.DISMISSES: (self.member,), DataEffect.REMOVES: (self.member,)}

    @property
    def pod(self) -> str:
        """Return the name of the chart's pod that this step stops."""
        return f"{self.stateful_set}-{self.ordinal}"

    def during(self, before: Membership) -> Membership:
        """Predict the membership during the step: the old member is down, but still listed."""
        return stopped((self.member,), before)

    def after(self, before: Membership) -> Membership:
        """Predict the membership without the old member."""
        return before.with_state(self.member, MemberState.ABSENT)

    def __str__(self) -> str:
        removal = f", and remove its member ({self.member_id})" if self.member_id else ""
        return f"stop pod/{self.pod}{removal}; its volume stays"


MoveInStep = TryAlias | CopyTokenKey | SwitchService | RetireOldPod
