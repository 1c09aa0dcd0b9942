"""Steps for members that something else has started: a service, the StatefulSet of a chart, or
kubeadm."""

from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.step_facts import (
    NO_EFFECT,
    DataEffect,
    Effects,
    HasReason,
    KeepsMembership,
    OfMember,
    OfMembers,
    StepFacts,
    Trait,
    stopped,
)


class MoveIntoService(OfMember, KeepsMembership, HasReason, frozen=True):
    """End a member that was started by hand, and start it as a service with the same data."""

    member: str
    pid: int
    because: str

    traits = (
        Trait.BLOCKED_BY_ALARM
        | Trait.PAUSES_MEMBER
        | Trait.MEETS_PEERS_AGAIN
        | Trait.STARTS
        | Trait.RESTARTS
    )

    @property
    def effects(self) -> Effects:
        """Declare that the member stops, and starts again with its data."""
        return {DataEffect.STOPS: self.hosts, DataEffect.STARTS: self.hosts}

    @property
    def action(self) -> str:
        return f"restart {self.member} as a service"


class TryServices(KeepsMembership, frozen=True):
    """Check with the user and the sandbox of each new unit that it can use its files."""

    written: tuple[tuple[str, tuple[str, ...]], ...]  # by member, the files that later steps write
    replaces_data: bool
    with_own_units: tuple[str, ...]  # these return to their present units if the new ones fail

    traits = Trait.HARMLESS | Trait.NEEDS_NO_MEMBERS | Trait.PART_OF_ROTATION
    hosts = ()
    effects = NO_EFFECT

    @property
    def members(self) -> tuple[str, ...]:
        """Name the members whose new units are checked."""
        return tuple(member for member, _ in self.written)

    def __str__(self) -> str:
        return f"check that the new service of {listed(self.members)} can use its files"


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


class StopControlPlane(OfMembers, KeepsMembership, frozen=True):
    """Stop Kubernetes' control plane by moving its manifests away, which outlasts a reboot."""

    members: tuple[str, ...]

    traits = Trait.NEEDS_NO_MEMBERS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"stop kube-apiserver, controller manager and scheduler on {listed(self.members)}"


class StartControlPlane(OfMembers, KeepsMembership, frozen=True):
    """Start Kubernetes' control plane, and wait until the API servers are ready.

    With `ends_restore`, a restore is complete only then.
    """

    members: tuple[str, ...]
    ends_restore: bool = False

    traits = Trait.HARMLESS | Trait.NEEDS_NO_MEMBERS | Trait.AFTER_FAILURE
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"start the control plane on {listed(self.members)}, and wait for kube-apiserver"


class RenewOnNodes(KeepsMembership, HasReason, frozen=True):
    """Renew kubeadm's certificates on its nodes.

    They keep their paths, subjects and SANs, and the CA keeps its key. `files` names them by
    member, below kubeadm's directory of certificates.
    """

    files: tuple[tuple[str, tuple[str, ...]], ...]
    because: str

    traits = Trait.HARMLESS | Trait.PART_OF_RENEWAL
    effects = NO_EFFECT

    @property
    def hosts(self) -> tuple[str, ...]:
        """Name the members on whose nodes certificates are renewed."""
        return tuple(member for member, _ in self.files)

    @property
    def action(self) -> str:
        names = tuple(dict.fromkeys(name for _, files in self.files for name in files))
        return f"renew {listed(names)} on {listed(self.hosts)}"

    @property
    def title(self) -> str:
        return f"renew the certificates on {listed(self.hosts)}"


NodeStep = StopControlPlane | StartControlPlane | RenewOnNodes
