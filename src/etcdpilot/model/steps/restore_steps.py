"""Steps that restore a whole cluster."""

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
    Trait,
)

RESCUED = "-rescued"  # ends the name of a copy of deleted files


class PrepareData(OfMembers, KeepsMembership, frozen=True):
    """Unpack the snapshot `source` beside each member's old data, while the members still run."""

    members: tuple[str, ...]
    source: str

    traits = Trait.NEEDS_NO_MEMBERS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"copy {self.source} to {listed(self.members)}, check it there, and unpack it next to the old data"

    @property
    def title(self) -> str:
        return f"unpack the snapshot on {listed(self.members)}"


class KeepDeletedFiles(OfMember, KeepsMembership, HasReason, frozen=True):
    """Copy the deleted files that a member has open. Its stop would free them."""

    member: str
    pid: int
    data: str
    because: str = "only its process still has them"
    is_repeated: bool = False  # an earlier copy exists, so the plan goes on if this one fails

    traits = Trait.NEEDS_NO_MEMBERS

    @property
    def effects(self) -> Effects:
        """Declare that the member's deleted files are rescued."""
        return {DataEffect.RESCUES: self.hosts}

    def repeated(self) -> KeepDeletedFiles:
        """Return a step that copies the same files again, to catch writes since the first copy."""
        because = "clients may have written since the first"
        return KeepDeletedFiles(self.member, self.pid, self.data, because, is_repeated=True)

    @property
    def place(self) -> str:
        """Return the copy's path as a shell pattern: beside the data, or inside a mount point."""
        return f"{self.data}{{,/member}}.*{RESCUED}"

    @property
    def action(self) -> str:
        copy = "a newer copy" if self.is_repeated else "a copy"
        return f"keep {copy} of the deleted files of {self.member}"


class SwitchToRestoredCluster(HasReason, frozen=True):
    """Stop all members together, and switch to the new identity of the cluster."""

    stopping: tuple[str, ...]
    members: tuple[str, ...]  # of the new one
    cluster_id: str  # hex
    because: str

    traits = Trait.MAY_COST_QUORUM | Trait.NEEDS_NO_MEMBERS | Trait.ENDS_CLUSTER

    @property
    def effects(self) -> Effects:
        """Declare that all members stop, and that their old data is abandoned."""
        return {DataEffect.STOPS: self.hosts, DataEffect.ABANDONS: self.members}

    @property
    def hosts(self) -> tuple[str, ...]:
        """Name the old members that stop and those of the restored cluster, each once."""
        return tuple(dict.fromkeys((*self.stopping, *self.members)))

    def after(self, before: Membership) -> Membership:
        """Predict the restored cluster's membership: only its own members, all still down."""
        return Membership.from_states(dict.fromkeys(self.members, MemberState.DOWN))

    @property
    def action(self) -> str:
        together = " together" if len(self.stopping) > 1 else ""
        ends = f"stop {listed(self.stopping)}{together} and " if self.stopping else ""
        return f"{ends}switch to the restored cluster {self.cluster_id}"

    @property
    def title(self) -> str:
        stops = f"stop {listed(self.stopping)}, and " if self.stopping else ""
        return f"{stops}give the cluster a new ID"

    @property
    def reason(self) -> str:
        """Return an empty text, so that no reason is shown beside this step's title."""
        return ""


class BlockStarts(OfMembers, KeepsMembership, frozen=True):
    """Keep the stopped members from starting with their old data, until it is swapped."""

    members: tuple[str, ...]

    traits = Trait.NEEDS_NO_MEMBERS

    @property
    def effects(self) -> Effects:
        """Declare that the members stop for good, and that their old data is abandoned."""
        return {DataEffect.DISMISSES: self.hosts, DataEffect.ABANDONS: self.hosts}

    def __str__(self) -> str:
        return f"block any start of {listed(self.members)} with the old data"


class ActivateRestoredData(OfMembers, KeepsMembership, frozen=True):
    """Put the unpacked data in the place of the old data, on stopped members."""

    members: tuple[str, ...]

    traits = Trait.NONE

    @property
    def effects(self) -> Effects:
        """Declare that the members get restored data in place of their own."""
        return {DataEffect.RESTORES: self.hosts}

    def __str__(self) -> str:
        return f"activate the restored data of {listed(self.members)}"


class ProveRestored(KeepsMembership, frozen=True):
    """Check reads, a write and the keys on every member. Alarms from the snapshot are disarmed."""

    members: tuple[str, ...]
    source: str
    is_last: bool = True  # otherwise a later step completes the restore

    traits = Trait.HARMLESS
    hosts = ()

    @property
    def effects(self) -> Effects:
        """Declare the members as restored, which also marks the rest of an interrupted restore."""
        return {DataEffect.RESTORES: self.members}

    def __str__(self) -> str:
        return f"check that {listed(self.members)} have the keys of {self.source} and accept writes"

    @property
    def title(self) -> str:
        return f"check the restored keys of {listed(self.members)}, and a write"


class CancelRestore(OfMembers, KeepsMembership, frozen=True):
    """Record the old identity again, and discard the unpacked snapshot, which has never served."""

    members: tuple[str, ...]
    source: str

    traits = Trait.NEEDS_NO_MEMBERS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"keep the old data and cluster ID, and discard what was unpacked from {self.source}"


RestoreStep = (
    CancelRestore
    | PrepareData
    | KeepDeletedFiles
    | SwitchToRestoredCluster
    | BlockStarts
    | ActivateRestoredData
    | ProveRestored
)
