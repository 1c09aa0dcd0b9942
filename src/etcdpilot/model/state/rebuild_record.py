"""What a rebuild in place notes beside the new data, so that any machine recognizes old members."""

import json
from contextlib import suppress

from msgspec import Struct, field

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.state.installed import InstalledMember

# These are in the directory `member`, so they leave with the data that they describe.
REBUILD_FILE = "etcdpilot-rebuild.json"
JOIN_MARK = "etcdpilot-joined-as-"  # an empty file, whose name ends with the member ID
ACCEPTED_MARK = "etcdpilot-accepted-loss"  # an empty file: this data may lack that beside it


class RebuildRecord(Struct, frozen=True):
    """Counts only beside data with its `cluster_id`: a person may have put the old files back."""

    cluster_id: str  # hex
    former_ids: tuple[str, ...]  # also those from before earlier rebuilds
    left_out: dict[str, str] = field(default_factory=dict)  # client URLs by name; "" if unknown
    revision: int = 0  # with which the new cluster began
    format: int = 1

    @property
    def content(self) -> bytes:
        return json.dumps(to_json(self)).encode() + b"\n"


def record_path(data: str) -> str:
    return f"{data.rstrip('/')}/member/{REBUILD_FILE}"


def parse_rebuild_record(content: bytes) -> RebuildRecord | None:
    """Return None if it is damaged. Then old members count as a separate cluster."""
    with suppress(ValueError):
        record: RebuildRecord = from_json(RebuildRecord, json.loads(content))
        return record
    return None


def rebuild_record_of(member: InstalledMember) -> RebuildRecord | None:
    with suppress(OSError):
        return parse_rebuild_record(member.machine.read(record_path(member.data)))
    return None


def has_joined_as(member: InstalledMember, member_id: int) -> bool:
    """Tell whether a repair has given the member this ID."""
    return f"{JOIN_MARK}{member_id:x}" in member.machine.names(f"{member.data.rstrip('/')}/member")


class WrittenCluster(Struct, frozen=True):
    cluster_id: str  # hex
    revision: int

    def __str__(self) -> str:
        return f"the cluster ID {self.cluster_id}, and at least revision {self.revision}"

    def require_shown(self, name: str, status: MemberStatus | None) -> None:
        """A healthy member proves nothing: it may have started with other files."""
        if (
            status
            and as_hex(status.cluster_id) == self.cluster_id
            and status.revision >= self.revision
        ):
            return
        shown = f"{as_hex(status.cluster_id)} and {status.revision}" if status else "no status"
        raise ClusterFailed(
            f"{name} must show {self}, but shows {shown}.",
            remedy="It may not use the new data. Stop its clients, and check its data directory and its start script.",
        )
