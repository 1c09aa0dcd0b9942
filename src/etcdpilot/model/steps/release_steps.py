"""Steps that prepare a cluster for another release of etcd."""

from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.step_facts import (
    NO_EFFECT,
    DataEffect,
    Effects,
    HasReason,
    KeepsMembership,
    Trait,
)


class CancelDowngrade(KeepsMembership, frozen=True):
    """End a downgrade that is no longer wanted, so that the cluster version can rise again."""

    traits = Trait.HARMLESS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "cancel the downgrade of the cluster, if there is one"


class CheckOldRelease(KeepsMembership, frozen=True):
    """Check the conditions in etcd's upgrade guides for leaving a `release` before 3.4."""

    release: str

    traits = Trait.HARMLESS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"check the conditions for an upgrade from etcd {self.release}"


class DropV2Store(KeepsMembership, frozen=True):
    """Delete everything in the v2 store, but only if it still has the verified `digest`.

    `content` describes it for the user, such as `2 keys and 1 user`.
    """

    content: str
    digest: str

    traits = Trait.NEEDS_MAJORITY | Trait.ONLY_REQUESTS | Trait.TAKES_ACCESS
    hosts = ()

    @property
    def effects(self) -> Effects:
        """Declare that the v2 store is deleted, on all members."""
        return {DataEffect.DROPS_V2_STORE: ()}

    def __str__(self) -> str:
        return f"delete {self.content} from the v2 store"


class SaveRaftSnapshots(KeepsMembership, HasReason, frozen=True):
    """Make the members save a raft snapshot, so that a new release reads no old log entries.

    etcd 3.7 cannot read some log entries of 3.5, and 3.6 none of the v2 API. A member that starts
    reads only those after its newest raft snapshot.
    """

    members: tuple[str, ...]
    because: str = "etcd 3.7 cannot read the log of 3.5"

    traits = Trait.HARMLESS
    hosts = ()
    effects = NO_EFFECT

    @property
    def action(self) -> str:
        return f"let {', '.join(self.members)} save a raft snapshot"


class EnableDowngrade(KeepsMembership, frozen=True):
    """Tell etcd to lower its cluster version, so that members of this release can start."""

    version: str

    traits = Trait.BLOCKED_BY_ALARM
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"allow the cluster to downgrade to {self.version.rpartition('.')[0]}"


class CheckStoredMembership(KeepsMembership, frozen=True):
    """Check in a snapshot of each member that its member list is right, and it has no v2 data.

    etcd 3.6 uses the list on the disk, where 3.5 used the one in memory, and does not start with
    data of the v2 API.
    """

    members: tuple[str, ...]

    traits = Trait.HARMLESS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        names = listed(self.members)
        return f"check that the databases of {names} have the right list of members, and no data of the v2 API"

    @property
    def title(self) -> str:
        return f"check the databases of {listed(self.members)} for the upgrade"


ReleaseStep = (
    CancelDowngrade
    | CheckOldRelease
    | DropV2Store
    | SaveRaftSnapshots
    | EnableDowngrade
    | CheckStoredMembership
)
