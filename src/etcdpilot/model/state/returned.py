"""Members that missed a restore or a recovery, and are back with the data from before it.

They have a former cluster ID, so they cannot join this cluster. If they are a majority of the old
cluster, they continue it and acknowledge writes that this cluster never gets.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import Struct

from etcdpilot.model.knowledge import Unknown

BEFORE = "from before a restore or recovery"


@dataclass(frozen=True, slots=True)
class OfFormerCluster(Unknown):
    """In place of a member's status: the etcd at its address has a former ID of this cluster."""

    cluster_id: str = ""  # hex
    has_leader: bool = False

    def member(self, name: str) -> ReturnedMember:
        return ReturnedMember(name, self.cluster_id, self.has_leader)


class ReturnedMember(Struct, frozen=True):
    """`name`: in the cluster file, or what its old host is called. `has_leader`: the old cluster
    has a quorum."""

    name: str
    cluster_id: str  # hex
    has_leader: bool = False
    place: tuple[str, str] | None = None  # `host` and `where` of its InstalledMember, if it has one
