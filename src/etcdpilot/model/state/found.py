"""What `adopt` finds on the hosts, and writes a cluster file from."""

from collections.abc import Mapping, Sequence

from msgspec import Struct, field

from etcdpilot.model.state.installed import InstalledMember


class SnapshotTimer(Struct, frozen=True):
    """Holds the settings in the units with which a member takes snapshots of itself."""

    directory: str
    keep: str  # as the script takes it: COUNT, or COUNT/SECONDS/MONTHS
    schedule: str  # empty if somebody has changed its times
    is_enabled: bool
    certificate: str = ""  # with which it logs in
    key: str = ""


class AdoptedCluster(Struct, frozen=True):
    """What the cluster file is written from. `ca_key`: its path, or empty. `api_servers`: members
    beside which the kubelet runs a kube-apiserver."""

    name: str
    cluster_id: str
    version: str
    members: tuple[InstalledMember, ...]
    ca_key: str = ""
    ca_key_here: bool = False  # a file on this machine
    identity: str = ""
    accept_new: bool = False
    api_servers: tuple[InstalledMember, ...] = ()
    member_ids: tuple[tuple[str, str], ...] = ()  # of the voters: name, hex ID
    ca_key_lost: bool = False  # and the certificates have expired, so a new CA is needed
    user: str = ""  # of etcd, if etcdpilot must log in with a password
    etcd_dir: str = ""
    separate: tuple[str, ...] = ()  # the cluster IDs, if the members are separate clusters
    certificate_names: Mapping[str, Sequence[str]] = field(default_factory=dict)  # SANs by member
    common_name: str = ""  # of all members' certificates
    unit_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # by member
    timer: SnapshotTimer | None = None  # if etcdpilot has let its members take snapshots
