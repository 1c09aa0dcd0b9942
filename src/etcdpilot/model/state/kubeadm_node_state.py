"""What a node of kubeadm has beside its member."""

from datetime import datetime

from msgspec import Struct

from etcdpilot.model.etcd.versions import Version

API_SERVER = "kube-apiserver"
# They keep the objects of etcd in memory, so they must not outlive a restore.
CONTROL_PLANE = (API_SERVER, "kube-controller-manager", "kube-scheduler")


class NodeObservation(Struct, frozen=True):
    """`options`: those in the manifest of etcd, with the paths of the host. Empty if it is missing
    or cannot be read. `active`, `parked`: the programs of the control plane whose manifests the
    kubelet sees, and those whose manifests were moved away."""

    options: tuple[tuple[str, str], ...] = ()
    active: tuple[str, ...] = ()
    parked: tuple[str, ...] = ()
    api_runs: bool = False
    api_expires: datetime | None = None  # the certificate that the API server shows its clients
    has_ca_key: bool = True  # of etcd's CA
    release: Version | None = None  # of etcd, if the tag of its image says it
    copies: tuple[str, ...] = ()  # further manifests of these pods, which the kubelet reads too

    @property
    def has_control_plane(self) -> bool:
        return bool(self.active or self.parked)
