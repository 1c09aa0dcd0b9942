"""What Kubernetes says about a member in a pod, beyond what a host would."""

from msgspec import Struct

from etcdpilot.model.state.edited_objects import Drift


class DeletedClaim(Struct, frozen=True):
    """Stands for a claim whose data lasts only as long as the pod that has mounted it."""

    name: str
    volume: str  # its PersistentVolume; empty if the two are no longer bound
    is_served: bool  # etcd runs, so it can give a snapshot
    is_volume_terminating: bool = False  # False also if the volume cannot be read


class MemberPod(Struct, frozen=True):
    """Texts are empty if there is no such object."""

    claim: str = ""
    size: str = ""  # that the claim requests
    capacity: str = ""  # that its volume has
    storage_class: str = ""
    deleted_claim: DeletedClaim | None = None
    node: str = ""
    is_node_silent: bool = False  # only for a member that leaves: others are not observed then
    is_ready: bool = False  # its probe has just read from the cluster
    obstacle: str = ""  # what keeps Kubernetes from starting etcd, without a full stop
    is_unscheduled: bool = False  # no node has taken it
    delay: str = ""  # what its pod waits for, by the events of Kubernetes
    is_outdated: bool = False  # its pod was made from other settings or CAs than the stored ones
    stranger: str = ""  # an object with one of its names that belongs to something else
    drift: tuple[Drift, ...] = ()  # of its StatefulSet, and of the objects that all members share
