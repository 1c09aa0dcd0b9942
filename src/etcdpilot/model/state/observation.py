"""The observed state of a cluster: hosts, processes, and answers of etcd."""

from __future__ import annotations

from collections.abc import Iterable
from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.etcd.answers import Alarm, MemberEntry, MemberStatus
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown, known_values
from etcdpilot.model.member_refs import earlier, plain_name
from etcdpilot.model.state.member_state import Denial
from etcdpilot.model.state.membership import Membership

if TYPE_CHECKING:
    from etcdpilot.model.spec.certificates import CertificateFacts
    from etcdpilot.model.spec.cluster_spec import MemberSpec
    from etcdpilot.model.spec.consumers import ConsumerObservation
    from etcdpilot.model.spec.host_files import FileObservation
    from etcdpilot.model.spec.users import AuthObservation
    from etcdpilot.model.state.kubeadm_node_state import NodeObservation
    from etcdpilot.model.state.pod_state import MemberPod
    from etcdpilot.model.state.recorded_state import LastRun
    from etcdpilot.model.state.used_certificates import UsedCertificate

BEFORE_RESTORE = "from before a restore or recovery"

ABSENT = Absent()


# Members that missed a restore or a recovery, and are back with the data from before it.
#
# They have a former cluster ID, so they cannot join this cluster. If they are a majority of the old
# cluster, they continue it and acknowledge writes that this cluster never gets.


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


class Machine(Struct, frozen=True):
    """Describes the hardware and system of a host. Memory is in bytes, `clock` in Unix time."""

    architecture: str  # amd64, arm64, or what uname says
    system: str
    systemd: int  # 0 where there is none
    cores: int
    memory: int
    clock: float
    rotating_disk: bool
    shares_disk_with: tuple[str, ...]  # /var/lib/docker, /var/lib/postgresql, …
    free_bytes: int  # on the file system of the data directory
    boot: str = ""  # changes with each boot; the same in all containers of one machine
    filesystem: str = ""  # its kind, as `stat -f` calls it: ext2/ext3, xfs, nfs, …
    lacks: tuple[str, ...] = ()  # programs that are needed to change a member there
    read_only: str = ""  # a directory into which etcd would have to be installed


class Process(Struct, frozen=True):
    """Describes a running etcd: its arguments without argv[0], ETCD_* variables, and binary."""

    pid: int
    executable: str
    arguments: tuple[str, ...]
    environment: tuple[tuple[str, str], ...]
    started: float = 0.0  # seconds since 1970 by the host's present clock; 0 if unknown
    directory: str = ""  # in which it runs, for relative paths; empty if unknown
    config: str = ""  # the text of its configuration file, which replaces all other options
    is_suspended: bool = False  # by a signal, such as SIGSTOP
    has_deleted_data: bool = False  # or data that was moved away under it; not known of pods
    # The rest is read only for members that something else has installed.
    uid: int = 0
    unit: str = ""  # the service of its control group; for one started by hand, that of sshd
    data: str = ""  # the directory of the database that it has open
    output: str = ""  # the file that gets its log


class ServiceObservation(Struct, frozen=True):
    """Holds the state of a systemd unit, or of the process of a local member."""

    fragment: str  # the unit file in force; empty when there is none
    enabled: bool
    active: str  # active, activating, deactivating, inactive, failed
    result: str  # success, exit-code, timeout, …
    restarts: int
    log_tail: tuple[str, ...]  # the last lines it wrote, oldest first; filled when it is not active
    drop_ins: tuple[str, ...] = ()  # further files that change the unit

    @property
    def is_stopping(self) -> bool:
        """Tell whether the service is shutting down. A remaining process serves no client."""
        return self.active == "deactivating"

    @property
    def has_ended(self) -> bool:
        """Tell whether the service is stopped or has failed, and will not restart by itself."""
        return self.active in ("inactive", "failed")


@dataclass(frozen=True, slots=True)
class DataObservation:
    """Holds what a data directory shows without reading its database.

    `last_index` comes from the names of its WAL and snapshot files, or is 0. The IDs come from the
    beginning of the WAL, in hex. They are empty if they cannot be read.
    """

    exists: bool
    has_member: bool  # member/wal holds at least one file
    foreign: bool  # it holds files, none of them etcd's
    last_index: int
    member_id: str = ""
    cluster_id: str = ""
    prepared: str = ""  # the mark of a restore whose data is ready next to it
    snapshot_index: int = 0  # of its newest raft snapshot, from which a start reads the log
    blank: bool = False  # its log has no entry and no vote
    lacks_wal: bool = False  # it has the folder `member`, but no WAL file
    log_files: int = field(default=0, compare=False)  # of its WAL and its raft snapshots

    @property
    def has_files(self) -> bool:
        """Tell whether it has the files of a member, whether or not etcd can start with them."""
        return self.has_member or self.lacks_wal


class StoredData(Struct, frozen=True):
    """Holds what the data of a member expects. Values that are not known are empty."""

    peer_urls: tuple[str, ...]  # its own in its member list, unless it is alone there
    version: str  # a minor release
    own_release: str  # what the unit with which it was adopted would start


class Marker(Struct, frozen=True):
    """Holds `etcdpilot.json` of a host, which tells every state directory whose cluster it is."""

    cluster: str
    member: str
    cluster_id: str  # hex; empty until the cluster has formed
    member_ids: tuple[tuple[str, str], ...]  # name, hex ID
    token_hash: str
    last_index: int
    last_run: LastRun | None = None  # None if no start is recorded on the host
    peer_endpoints: tuple[str, ...] = ()  # client URLs of the other members, which its guard asks


class InstalledEtcd(Struct, frozen=True):
    """Describes any etcd that runs on a host, or that systemd or Kubernetes would start there."""

    # `etcd.service`, the path of a static pod's manifest, or empty: started by hand or in a
    # container
    unit: str
    file: str  # the unit file or the manifest
    running: bool
    enabled: bool  # it starts when the host boots
    program: str  # what its unit starts
    version: str  # empty where it is not known
    data: str  # its data directory; empty where it is not known
    has_data: bool  # a write-ahead log is there
    member_id: str  # hex, of its data; empty where there is none
    cluster_id: str
    ports: tuple[int, ...]
    marker: Known[Marker] | Absent | Unknown  # of the etcdpilot cluster that it belongs to
    pid: int = 0
    in_container: bool = False


class HostObservation(Struct, frozen=True):
    """Holds what was read on the host of one member: its files, service, process and data."""

    machine: Machine
    files: tuple[FileObservation, ...]
    certificates: tuple[tuple[str, CertificateFacts], ...]  # path, what the certificate there says
    binary: Known[Version] | Absent | Unknown  # what the wanted binary path runs
    service: ServiceObservation
    process: Process | None
    data: DataObservation
    marker: Known[Marker] | Absent | Unknown
    busy_ports: tuple[int, ...]  # wanted ports on which something listens
    interface_addresses: tuple[tuple[str, str], ...] = ()  # interface, address
    sources: tuple[str, ...] = ()  # the addresses from which it connects to the other members
    etcds: tuple[InstalledEtcd, ...] = ()  # every other etcd on the host
    failed_backup: str = ""  # the unit that takes backups on the host, if its last run failed
    installed: bool = True  # whether etcdpilot has installed `binary`; not asked for local members
    # The certificates with which its member was adopted, while it uses them.
    original: Known[tuple[UsedCertificate, ...]] | Absent | Unknown = ABSENT
    node: NodeObservation | None = None  # only of static pods
    pod: MemberPod | None = None  # only of members in ordinary pods
    is_stranded: bool = False  # it has data, but no machine takes it
    purge_deletes_data: bool = False  # a purge of Debian's package etcd-server

    @property
    def runs(self) -> bool:
        """Tell whether the member has an etcd process now."""
        return self.process is not None

    @property
    def runs_on_deleted_data(self) -> bool:
        """Tell whether the member's process runs with data that was deleted or moved away."""
        return self.process is not None and self.process.has_deleted_data

    @property
    def holder_of_deleted_data(self) -> int | None:
        """Return the PID of the member if only its process still has the data, or else None."""
        return self.process.pid if self.process and self.runs_on_deleted_data else None

    @property
    def is_starting(self) -> bool:
        """Tell whether the service is not ready yet, or has failed and will be started again."""
        return self.service.active == "activating"

    @property
    def is_stopping(self) -> bool:
        """Tell whether the member's service is shutting down."""
        return self.service.is_stopping

    @property
    def is_up(self) -> bool:
        """Tell whether the member runs, or its service is active or starting."""
        return self.runs or self.is_starting or self.service.active == "active"

    @property
    def silent_node(self) -> str:
        """Name the node of its pod, if that does not report to Kubernetes."""
        return self.pod.node if self.pod is not None and self.pod.is_node_silent else ""

    @property
    def is_between_crashes(self) -> bool:
        """Tell whether the member has been restarted by its supervisor, and has no process now."""
        return self.service.restarts > 0 and not self.runs

    @property
    def has_just_crashed(self) -> bool:
        """Tell whether its supervisor has had to start the member again within the last minute."""
        return self.service.restarts > 0 and self.machine.clock - self.started < 60

    @property
    def is_enabled(self) -> bool:
        """Tell whether the service starts at boot, where the platform has `starts_at_boot`."""
        return self.service.enabled

    @property
    def started(self) -> float:
        """Return when the process started, in Unix time by the host's clock, or 0 if not known."""
        return self.process.started if self.process else 0.0

    def once_stopped(self) -> HostObservation:
        """Return the observation that is expected after the member was stopped and disabled."""
        service = replace(self.service, enabled=False, active="inactive")
        return replace(self, process=None, service=service, busy_ports=())

    def has_installed(self, release: Version) -> bool:
        """Tell whether etcdpilot has installed this release of etcd for the member.

        An etcd of somebody else does not count: it has no folder with its etcdutl, and its owner
        may replace it.
        """
        return self.installed and self.binary == Known(release)

    def file(self, path: str) -> FileObservation | None:
        """Return what was read of the file at this path, or None if it is missing or unread."""
        return next((file for file in self.files if file.path == path), None)

    def certificate(self, path: str) -> CertificateFacts | None:
        """Return what the certificate at this path says, or None if none was read there."""
        return next((facts for where, facts in self.certificates if where == path), None)


@dataclass(frozen=True, slots=True)
class LoginRefused(Denial):
    """Stands in place of the status of a member that refuses our user or password.

    etcd checks a login only after a linearizable read, so the member runs, and has a quorum.
    """


NOT_LISTED = Unknown("it is not in the member list")


class EtcdObservation(Struct, frozen=True):
    """Holds the member list, the alarms, and each member's status or why it gave none."""

    members: Known[tuple[MemberEntry, ...]] | Unknown
    # By name in the cluster file, or by first URL.
    statuses: tuple[tuple[str, Known[MemberStatus] | Unknown], ...]
    alarms: tuple[Alarm, ...] = ()
    unread_alarms: Unknown | None = None  # why `alarms` is empty, if the request failed

    def status(self, name: str) -> Known[MemberStatus] | Unknown:
        """Return the status of this member, or the reason why it gave none.

        A member that moves answers only at its earlier address until it restarts, so that counts
        too.
        """
        statuses = dict(self.statuses)
        own = statuses.get(name, NOT_LISTED)
        before = statuses.get(earlier(name))
        return before if isinstance(own, Unknown) and isinstance(before, Known) else own

    @property
    def answers(self) -> dict[str, MemberStatus]:
        """Return the status of each member that gave one, by name."""
        return known_values(self.statuses)

    @property
    def denying(self) -> list[str]:
        """Name the members that have a quorum, but deny us their status."""
        return [name for name, status in self.statuses if isinstance(status, Denial)]

    @property
    def refusing(self) -> dict[str, LoginRefused]:
        """Return the members that refuse our login, by name.

        It is empty if another member accepts the login: then those are of another cluster.
        """
        if self.answers:
            return {}
        return {name: each for name, each in self.statuses if isinstance(each, LoginRefused)}

    @property
    def returned(self) -> tuple[ReturnedMember, ...]:
        """Return the members that answer with the cluster ID from before a restore or recovery."""
        return tuple(
            status.member(name)
            for name, status in self.statuses
            if isinstance(status, OfFormerCluster)
        )


class Observation(Struct, frozen=True):
    """Holds what was observed of all hosts of the cluster file, and of etcd, at one time."""

    hosts: tuple[tuple[str, Known[HostObservation] | Unknown], ...]  # by member name
    etcd: EtcdObservation
    membership: Membership
    consumers: tuple[tuple[str, Known[ConsumerObservation] | Unknown], ...] = ()  # by title
    users: Known[AuthObservation] | Unknown = Unknown("etcd was not asked for its users")
    stored: tuple[tuple[str, StoredData], ...] = ()  # of members that are down, if it was read

    def host(self, member: str) -> Known[HostObservation] | Unknown:
        """Return the observation of this member's host, or the reason why there is none."""
        return dict(self.hosts).get(member, Unknown("it is not in the cluster file"))

    def host_name(self, name: str) -> str:
        """Return the member name under which this member's host was observed.

        A member that is replaced on the same host shares it with its replacement, which can only
        join after it has left.
        """
        has_own_host = name in dict(self.hosts) or plain_name(name) in self.membership.voters
        return name if has_own_host else plain_name(name)

    @property
    def reachable(self) -> dict[str, HostObservation]:
        """Return the observation of each host that was reached, by the name of its member."""
        return known_values(self.hosts)

    @property
    def unreachable(self) -> dict[str, str]:
        """Return why each of the other hosts was not reached, by the name of its member."""
        return {name: host.why for name, host in self.hosts if isinstance(host, Unknown)}

    def with_hosts(self, members: Iterable[MemberSpec]) -> list[tuple[MemberSpec, HostObservation]]:
        """Pair these members with their hosts, and leave out those that were not reached."""
        hosts = self.reachable
        return [(member, hosts[member.name]) for member in members if member.name in hosts]

    def without_silent_nodes(self) -> Observation:
        """Return a copy in which pods on nodes that do not report count as unreachable hosts.

        A member on such a node can be replaced, but neither stopped nor copied.
        """
        silent = {
            name: Unknown(f"The node {host.silent_node} of {name} does not report to Kubernetes.")
            for name, host in self.reachable.items()
            if host.silent_node
        }
        return replace(
            self, hosts=tuple((name, silent.get(name, host)) for name, host in self.hosts)
        )
