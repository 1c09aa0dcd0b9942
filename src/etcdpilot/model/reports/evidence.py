"""What `doctor` judges: the answers of members, their metrics, their listeners and their hosts.

Nothing in it is a value of a key, or a secret. Only `contents` and `starts` have names of keys.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.model.state.adoptable", "etcdpilot.model.state.installed"]

from collections.abc import Collection, Mapping
from copy import replace
from datetime import datetime
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.etcd.answers import Alarm, AlarmType, MemberEntry, MemberStatus
from etcdpilot.model.etcd.space import SpaceForecast
from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.reports.client_path_results import (
    Addresses,
    ClientAdmission,
    ClientApi,
    GatewayAnswer,
    NeededTunnel,
    Obstacle,
)
from etcdpilot.model.reports.copies import NO_COPIES, Copies
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.state.adoptable import hosts_of
from etcdpilot.model.state.installed import InstalledMember, StartFile, manager_of
from etcdpilot.model.state.member_state import Signs, Standing, standings
from etcdpilot.model.unreachable import NoAnswer

if TYPE_CHECKING:  # `status` imports this too, and has to be quick
    from etcdpilot.model.addresses import MemberUrl
    from etcdpilot.model.etcd.comparison import Digest
    from etcdpilot.model.etcd.v2_api import V2Store
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.reports.disk_room import DiskFillers
    from etcdpilot.model.reports.handshakes import Handshake
    from etcdpilot.model.reports.health_answers import Proof
    from etcdpilot.model.reports.known_backups import Backups, MissingSchedule
    from etcdpilot.model.reports.logs import LogEvent, RecentLog
    from etcdpilot.model.reports.member_blocks import MemberBlock
    from etcdpilot.model.reports.member_snapshots import MemberSnapshots
    from etcdpilot.model.reports.memory_kills import MemoryKills
    from etcdpilot.model.reports.moved_node import MovedNode
    from etcdpilot.model.reports.past_data_signs import PastData
    from etcdpilot.model.reports.pod_conditions import PodsEvidence
    from etcdpilot.model.reports.reachability import (
        LostMemberProbes,
        OpenConnections,
        PeerListener,
        PortAccess,
    )
    from etcdpilot.model.reports.scanned_keys import Contents
    from etcdpilot.model.reports.starts import StartEvidence
    from etcdpilot.model.spec.cluster_spec import ClusterSpec
    from etcdpilot.model.spec.managers import Manager
    from etcdpilot.model.state.auth_differences import AuthDifferences
    from etcdpilot.model.state.generations import Outdatedness
    from etcdpilot.model.state.indirect_endpoints import Entrance
    from etcdpilot.model.state.observation import HostObservation, ReturnedMember
    from etcdpilot.model.state.rebuild_record import RebuildRecord
    from etcdpilot.model.state.recorded_state import OpenWatches
    from etcdpilot.model.state.serials import ListFault
    from etcdpilot.model.state.unfinished_operations import OpenOperation

NOT_ASKED = Unknown("it was not asked")
BACKLOG = 100  # events or watchers; etcd buffers 128 answers for a client that does not read
NO_SIGNS = Signs()
NO_OTHER_ADDRESSES = Addresses()
UNKNOWN_ADMISSION = ClientAdmission()


class Histogram(Struct, frozen=True):
    """Counts how long operations took since the process started, as a Prometheus histogram does.

    Each bucket is an upper bound in seconds, and how many took no longer. The bounds rise. `total`
    is the sum of all durations.
    """

    buckets: tuple[tuple[float, int], ...] = ()
    total: float = 0.0

    @property
    def count(self) -> int:
        """Return the number of all measured operations."""
        return self.buckets[-1][1] if self.buckets else 0

    @property
    def mean(self) -> float:
        """Return the mean duration in seconds, or 0 if nothing was measured."""
        return self.total / self.count if self.count else 0.0

    def at_least(self, share: float) -> float:
        """Return a lower bound of this quantile in seconds, such as of p99 for a share of 0.99."""
        wanted = share * self.count
        return max((bound for bound, kept in self.buckets if kept < wanted), default=0.0)

    def at_most(self, share: float) -> float:
        """Return an upper bound of this quantile in seconds, such as of p99 for a share of 0.99."""
        wanted = share * self.count
        return min((bound for bound, kept in self.buckets if kept >= wanted), default=0.0)

    def since(self, earlier: Histogram) -> Histogram:
        """Return what was measured after an earlier reading, or everything after a restart."""
        if earlier.count > self.count:
            return self
        before = dict(earlier.buckets)
        buckets = ((bound, kept - before.get(bound, 0)) for bound, kept in self.buckets)
        return Histogram(tuple(buckets), self.total - earlier.total)


class MemberMetrics(Struct, frozen=True):
    """Holds the values of a member's /metrics page.

    Counters begin when the process starts. None means that this release does not report the value.
    """

    started: float  # seconds since 1970
    wal_fsync: Histogram = Histogram()
    backend_commit: Histogram = Histogram()
    round_trips: tuple[tuple[str, Histogram], ...] = ()  # by hex ID of the other member
    connected: tuple[tuple[str, bool], ...] = ()  # by hex ID of the other member
    leader_changes: int = 0
    quota: int | None = None  # bytes
    open_files: int | None = None
    most_files: int | None = None
    memory: int | None = None  # bytes in use
    processor: float = 0.0  # seconds of CPU time
    requests: tuple[tuple[str, int], ...] = ()  # by method of gRPC
    refused: tuple[tuple[tuple[str, str], int], ...] = ()  # by code and method of gRPC
    totals: tuple[tuple[str, float], ...] = ()  # by the name of the metric, over all its labels
    compacted_revision: int | None = None
    keys: int | None = None  # also deleted ones, until they are compacted
    watchers: int | None = None
    is_learner: bool = False  # False proves nothing after a raft snapshot
    watch_streams: int | None = None
    slow_watchers: int = 0  # they have not got all events yet
    pending_events: int = 0
    new_leases: int = 0  # granted, less those that were revoked or have expired
    member_id: str = ""  # hex; of the member that they come from
    version: str = ""
    has_leader: bool | None = None
    raft_index: int | None = None
    is_leader: bool = False
    received: tuple[tuple[str, int], ...] = ()  # bytes of raft messages, by hex ID of their sender

    def continues_to_lead(self, before: MemberMetrics) -> bool:
        """Tell whether it is the leader, and the same process as in the earlier metrics."""
        is_same_process = self.member_id == before.member_id and self.started == before.started
        return self.is_leader and is_same_process

    def disconnected_from(self, ids: Collection[str]) -> MemberMetrics:
        """Return a copy in which the peers with these hex IDs count as not connected."""
        connected = ((peer, is_on and peer not in ids) for peer, is_on in self.connected)
        return replace(self, connected=tuple(connected))

    @property
    def has_watch_backlog(self) -> bool:
        """Tell whether watchers lag behind, and many of them or many events are waiting."""
        return self.slow_watchers > 0 and max(self.slow_watchers, self.pending_events) >= BACKLOG


class Elections(Struct, frozen=True):
    """Holds the leader elections that the members' logs show, with planned handovers apart."""

    times: tuple[str, ...] = ()  # as logged, of those that are not known as handovers
    handovers: int = 0
    is_certain: bool = False  # enough logs were read to know every handover


class MemberEvidence(Struct, frozen=True):
    """Holds the answers of one member, or of a given endpoint that belongs to no member.

    `status` is what it says of itself, also without a quorum. `read` is whether it answered a
    linearizable read. `listed` is its own copy of the member list. `signs` decide its standing.
    """

    name: str
    url: str
    entry: MemberEntry | None = None
    signs: Signs = NO_SIGNS
    status: Known[MemberStatus] | Unknown = NOT_ASKED
    read: Known[bool] | Unknown = NOT_ASKED
    denied: Unknown | None = None  # why it tells this user nothing, although it works
    certificate_end: Known[datetime] | Unknown | None = None  # of the one that it serves
    # Only `doctor` asks for the rest.
    listed: Known[tuple[MemberEntry, ...]] | Unknown = NOT_ASKED
    hash: Known[Digest] | Unknown = NOT_ASKED
    metrics: Known[MemberMetrics] | Unknown = NOT_ASKED
    arguments: Known[tuple[str, ...]] | Unknown = NOT_ASKED  # of its command line, without argv[0]
    clock: Known[float] | Unknown = NOT_ASKED  # seconds that it is ahead of this machine
    handshake: Handshake | None = None  # of a member that accepts connections and does not answer
    gateway: Known[GatewayAnswer] | Unknown = NOT_ASKED
    v2: Known[V2Store] | Unknown = NOT_ASKED
    addresses: Addresses = NO_OTHER_ADDRESSES
    peer: PeerListener | None = None  # asked only if a member is isolated
    connections: OpenConnections | None = None  # counted only if its client port is mute

    @property
    def is_indirect(self) -> bool:
        """Tell whether its answer came only through a load balancer or a proxy."""
        return self.signs.is_indirect

    @property
    def is_foreign(self) -> bool:
        """Tell whether an etcd with another member ID answers at the address of this member."""
        if self.entry is None or not isinstance(self.status, Known):
            return False
        return self.status.value.member_id != self.entry.id

    @property
    def no_answer(self) -> NoAnswer | None:
        """Return the kind of failure of the request for its status, such as a timeout.

        Return None if it has answered, or if the failure has no such kind.
        """
        return self.status.kind if isinstance(self.status, Unknown) else None

    @property
    def answers(self) -> bool:
        """Tell whether it has given its status, which needs no quorum."""
        return isinstance(self.status, Known)

    @property
    def has_too_many_connections(self) -> bool:
        """Tell whether its client port was found to have as many connections as it accepts."""
        return self.connections is not None and self.connections.are_too_many

    @property
    def own_list(self) -> tuple[MemberEntry, ...]:
        """Return its own copy of the member list, or nothing if it has given none."""
        return self.listed.value if isinstance(self.listed, Known) else ()

    @property
    def is_voter(self) -> bool:
        """Tell whether the member list has it, and not as a learner."""
        return self.entry is not None and not self.entry.is_learner


class Inquiry(Struct, frozen=True):
    """Holds the answers of all members, and the balancers or proxies through which some came."""

    members: tuple[MemberEvidence, ...]
    entrances: tuple[Entrance, ...] = ()

    @property
    def signs(self) -> dict[str, Signs]:
        """Return what was observed of each member by name, without endpoints of no member."""
        return {member.name: member.signs for member in self.members if member.entry is not None}

    @property
    def standings(self) -> dict[str, Standing]:
        """Classify each member, by name: working, down, unreachable, leaderless, and so on."""
        return standings(self.signs, is_indirect=bool(self.entrances))

    @property
    def proves_quorum(self) -> bool:
        """Tell whether any voter has answered a linearizable read, which proves a quorum."""
        return any(each.proves_quorum for each in self.signs.values())

    @property
    def is_listed(self) -> bool:
        """Tell whether no proxy hides the member list. That would also hide failed members."""
        return not any(entrance.hides_members for entrance in self.entrances)


class Consumer(Struct, frozen=True):
    """Describes a program that uses the cluster, with the endpoints that its file names."""

    program: str  # kube-apiserver, Patroni
    where: str  # the machine: a member's name, or `this machine`
    file: str
    endpoints: tuple[str, ...]
    certificate: str = ""  # the path of its client certificate
    api: ClientApi = ClientApi.GRPC
    authorities: tuple[str, ...] = ()  # the paths of the CAs with which it checks the members


class LivenessProbe(Struct, frozen=True):
    """Names the HTTP path of etcd that a manifest gives the kubelet as its liveness probe."""

    where: str
    file: str
    path: str


class HostEvidence(Struct, frozen=True):
    """Holds the observation of a member's host, or why there is none.

    If the member does not run, `cause` says in words what its log shows, and `todo` what to do
    about it. Both are empty if the log tells nothing.
    """

    name: str  # of the member
    observed: Known[HostObservation] | Unknown
    cause: str = ""
    todo: Advice = ""
    log: Command | None = None  # shows the log there


class EditedStart(Struct, frozen=True):
    """Holds the files of a running member that differ from those of the cluster file."""

    member: str
    files: tuple[StartFile, ...]
    missing: tuple[str, ...]
    wanted_data: str


class DesiredState(Struct, frozen=True):
    """Holds the result of comparing a cluster with its cluster file and its state directory."""

    plan: Plan  # what `apply` would do
    exists: bool = True  # the cluster was built before
    stored_backups: Advice = ""  # if it does not exist: what speaks against an empty start
    being_destroyed: bool = False
    zones: tuple[tuple[str, str], ...] = ()  # member, failure domain
    lost: tuple[tuple[str, str], ...] = ()  # member, what became of its data: missing, older than …
    hardware: tuple[tuple[str, str], ...] = ()  # members, what their machines lack
    drift: tuple[tuple[str, str, str, str], ...] = ()  # member, option, on its host, in the file
    interrupted: str = ""  # the step at which the last change ended
    is_changing: bool = False  # a command changes the cluster at this moment
    needs_directory: bool = False  # new releases of etcd come from a directory that the user names
    restoring: str = ""  # the command that has stopped the old cluster, and is not finished
    unfinished: tuple[OpenOperation, ...] = ()
    auth: AuthDifferences | None = None
    gateway_users: tuple[str, ...] = ()  # consumers that need the HTTP gateway
    state_problem: tuple[str, str, Advice] | None = None  # of a shared state: what, why, remedy
    open_watches: OpenWatches | None = None  # of clients that have lost their access
    consumers_left: tuple[tuple[str, str, Advice], ...] = ()  # by a restore: what, why, remedy
    lacks_backup_of_new_cas: bool = False
    missing_snapshots: MissingSchedule | None = None  # the members have no login for them
    list_faults: tuple[tuple[str, str, ListFault], ...] = ()  # member, path of its revocation list


class ClusterEvidence(Struct, frozen=True):
    """Holds everything that one diagnosis has observed. The rules read nothing else."""

    name: str
    now: datetime
    members: tuple[MemberEvidence, ...]
    entries: Known[tuple[MemberEntry, ...]] | Unknown  # as a majority has it, or one member
    alarms: Known[tuple[Alarm, ...]] | Unknown = NOT_ASKED
    managed: bool = False  # there is a cluster file
    wanted: ClusterSpec | None = None  # what it says
    depth: Depth = Depth.HOSTS
    doubts: tuple[str, ...] = ()  # what a glance has seen, and only the hosts can settle
    backups: Backups | None = None  # as the records of this machine know them
    outdated: Outdatedness | None = None  # the state or the cluster file of this machine
    hosts: tuple[HostEvidence, ...] = ()
    desired: DesiredState | None = None
    room: tuple[tuple[str, int], ...] = ()  # free bytes on the disks of members on this machine
    consumers: tuple[Consumer, ...] = ()
    probes: tuple[LivenessProbe, ...] = ()
    findings: tuple[Finding, ...] = ()  # of those who judge something else: certificates, plans
    certificates_at: datetime | None = None  # when certificates were last checked
    unseen_places: tuple[tuple[str, str], ...] = ()  # whose certificates were not read, and why
    has_unseen_consumers: bool = False  # a glance has not read their certificates
    returned: tuple[ReturnedMember, ...] = ()  # with a former ID of this cluster
    rebuilt: RebuildRecord | None = None  # only read if old or left-out members may matter
    own_learners: frozenset[int] = frozenset()  # that a repair in place has added
    entrances: tuple[Entrance, ...] = ()
    admission: ClientAdmission = UNKNOWN_ADMISSION
    contents: Known[Contents] | Unknown = NOT_ASKED  # only `doctor --deep` reads all keys
    write: Proof | None = None  # and tests a write
    leader_calls: tuple[Proof, ...] = ()  # by voter: whether it answers a request about a lease
    space: SpaceForecast | None = None  # of a full database, which only `repair` measures
    installed: tuple[InstalledMember, ...] = ()  # without a cluster file: on hosts that were read
    starts: tuple[StartEvidence, ...] = ()  # of members that do not work, or have just started
    servers: tuple[StartEvidence, ...] = ()  # units of RKE2, which fail apart from etcd's pod
    memory_kills: tuple[MemoryKills, ...] = ()  # of containers
    moved_nodes: tuple[MovedNode, ...] = ()
    shown_manager: Manager | None = None  # what the command lines of members point to
    pods: PodsEvidence | None = None  # if the members run in pods
    copies: Copies = NO_COPIES  # only if their histories were compared
    stops: tuple[tuple[str, datetime], ...] = ()  # by `member stop`
    down_at: datetime | None = None  # if the last change from this machine was `down`
    past: PastData | None = None  # only if a quorum serves
    logs: tuple[RecentLog, ...] = ()
    lost_probes: tuple[tuple[str, LostMemberProbes], ...] = ()  # by NAME=PEER-URL, of unread hosts
    elections: Elections | None = None  # only if logs were searched for them
    client_names: tuple[tuple[MemberUrl, Obstacle | None], ...] = ()
    gateway_users: tuple[str, ...] = ()  # by their keys, and only if a gateway does not work
    tunnels: tuple[NeededTunnel, ...] = ()
    client_ports: tuple[PortAccess, ...] = ()  # of members that were asked from their own hosts
    unread_hosts: Mapping[str, str] = {}  # that --host names, each with the reason
    lookalikes: tuple[MemberBlock, ...] = ()  # on those of them that have no member
    first_starts: tuple[MemberBlock, ...] = ()  # of the members of a cluster that has not formed
    edited_starts: tuple[EditedStart, ...] = ()
    fillers: tuple[tuple[str, DiskFillers], ...] = ()  # by member, if its disk was searched
    asked_at: datetime | None = None  # when the first question went to the members
    snapshots: MemberSnapshots | None = None  # the newest on each host, if they were searched for

    @property
    def manager(self) -> Manager:
        """Return what manages the cluster's members, such as kubeadm, k3s, or a person."""
        return self.manager_of("")

    @property
    def unseen_certificates(self) -> tuple[str, ...]:
        """Return a line for each place whose certificates were not read, with the reason."""
        return tuple(f"certificates of {place}: {why}" for place, why in self.unseen_places)

    @property
    def has_answer(self) -> bool:
        return any(member.answers for member in self.members)

    @property
    def is_listed(self) -> bool:
        """Tell whether no proxy hides the member list."""
        return not any(entrance.hides_members for entrance in self.entrances)

    @property
    def is_changing(self) -> bool:
        """Tell whether a command changes the cluster now. Only a cluster file's state shows it."""
        return self.desired is not None and self.desired.is_changing

    @property
    def lost(self) -> dict[str, str]:
        """Say by member what became of its data, if the records show that it is missing or old."""
        return dict(self.desired.lost) if self.desired else {}

    @property
    def member_list(self) -> tuple[MemberEntry, ...]:
        """Return the member list, or nothing if no member gave it."""
        return self.entries.value if isinstance(self.entries, Known) else ()

    @property
    def member_entries(self) -> list[MemberEntry]:
        """Return the entries of the members. Without a member list, they may be recorded ones."""
        return [member.entry for member in self.members if member.entry]

    @property
    def names_by_id(self) -> dict[str, str]:
        """Return the name of each member that has an entry, by its hex ID."""
        return {as_hex(member.entry.id): member.name for member in self.members if member.entry}

    @property
    def alarm_types(self) -> tuple[AlarmType, ...]:
        """Return each kind of alarm that is active, once."""
        return tuple(dict.fromkeys(alarm.type for alarm in active_alarms(self)))

    @property
    def events(self) -> list[LogEvent]:
        """Return the events in the recent logs of all members."""
        events: list[LogEvent] = []
        for log in self.logs:
            events += log.events
        return events

    @property
    def can_choose_data(self) -> bool:
        """Tell whether `repair --member` can make the data of one member that of all.

        It can with a cluster file. Without one, hosts must have been read, no member may be a
        container of an engine, and their manager must allow repairs.
        """
        has_units = bool(self.installed) and not any(member.engine for member in self.installed)
        return self.managed or (has_units and self.manager.allows_repair)

    @property
    def member_logins(self) -> list[str]:
        """Return the hosts for `adopt`: those that were read, and of other members that answer."""
        read = [member.urls("initial-advertise-peer-urls") for member in self.installed]
        names = {member.name for member in self.installed}
        others = (
            member.entry
            for member in self.members
            if member.entry and member.answers and member.name not in names
        )
        return hosts_of(self.installed, [*read, *(each.peer_urls for each in others)])

    def manager_of(self, member: str) -> Manager:
        """Return what manages this member, such as kubeadm, k3s, or a person.

        The hosts that were read tell that. If none was read, the members' command lines do.
        """
        if self.shown_manager and not self.installed:
            return self.shown_manager
        return manager_of(self.installed, member)

    @property
    def auth_enabled(self) -> bool | None:
        """Tell whether etcd's authentication is on. Return None if no member has shown it."""
        gateways = (each.gateway.value for each in self.members if isinstance(each.gateway, Known))
        shown = (each.auth_enabled for each in gateways if each.auth_enabled is not None)
        return next(shown, self.admission.auth_enabled)

    def has_process(self, member: str) -> bool | None:
        """Tell whether its etcd runs. Return None if neither its host nor its pod was observed."""
        host = self.host(member)
        if host is None and self.pods and (pod := self.pods.of(member)):
            return pod.condition.has_process
        return host.observed.value.runs if host and isinstance(host.observed, Known) else None

    def log_files(self, member: str) -> int:
        """Count this member's WAL and raft snapshot files. Return 0 if its host was not read."""
        if host := self.reached_hosts.get(member):
            return host.data.log_files
        return next((each.seen.log_files for each in self.installed if each.name == member), 0)

    @property
    def reached_hosts(self) -> dict[str, HostObservation]:
        """Return the observation of each host that was reached, by the name of its member."""
        return known_values((host.name, host.observed) for host in self.hosts)

    def member(self, name: str) -> MemberEvidence | None:
        return next((member for member in self.members if member.name == name), None)

    def host(self, member: str) -> HostEvidence | None:
        """Return the evidence about the host of this member of the cluster file, if any."""
        return next((host for host in self.hosts if host.name == member), None)


def active_alarms(evidence: ClusterEvidence) -> tuple[Alarm, ...]:
    """Return the active alarms: from the alarm list or, without a quorum, from the statuses."""
    if isinstance(evidence.alarms, Known):
        return evidence.alarms.value
    alarms = []
    statuses = (each.status.value for each in evidence.members if isinstance(each.status, Known))
    for status in statuses:
        for kind in AlarmType:
            if any(kind.value in error for error in status.errors):
                alarms.append(Alarm(status.member_id, kind))
    return tuple(alarms)
