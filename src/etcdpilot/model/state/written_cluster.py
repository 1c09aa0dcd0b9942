"""What a restore or a rebuild has written, which its members must show once they run."""

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberStatus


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
