"""What the log and the data directory of a member say about why it does not start."""

from __future__ import annotations

import stat
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.advice import Advice
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog
from etcdpilot.model.state.installed import LogSource

if TYPE_CHECKING:  # `status` imports this too, and has to be quick
    from etcdpilot.model.reports.member_blocks import ManagerReport, MemberBlock
    from etcdpilot.model.reports.reachability import OpenConnections


class StartFault(Enum):
    """Says why a member does not start. Faults of one kind have the same remedy."""

    # The member cannot go on with its data.
    DATABASE = auto()
    WAL = auto()
    SNAPSHOT = auto()
    LOST_DATA = auto()
    FOREIGN_DATA = auto()  # of another cluster, or of another member
    REMOVED = auto()
    # Its data is not the problem.
    NOT_ADDED = auto()
    MEMBER_LIST = auto()  # `initial-cluster` differs from it
    OTHER_CLUSTER = auto()  # its peers have another cluster ID, and it is not known who is right
    RELEASE = auto()
    PERMISSION = auto()
    DISK_FULL = auto()
    DISK_FAILS = auto()
    PORT = auto()
    LOCKED = auto()
    OPTION = auto()
    CERTIFICATE = auto()
    SERVICE = auto()  # systemd cannot run the program
    KILLED = auto()
    OTHER = auto()  # a known line with a remedy of its own
    UNKNOWN = auto()

    @property
    def spoils_data(self) -> bool:
        """Tell whether a member with this fault cannot go on with the data that it has."""
        return self.value <= StartFault.REMOVED.value


DAMAGES = (StartFault.DATABASE, StartFault.WAL, StartFault.SNAPSHOT)
WAL_FILE = 64 * 10**6  # etcd needs room for one at every start
LATER = 2.0  # seconds; logs and files have their times in whole ones


@dataclass(frozen=True, slots=True)
class MemberLocation:
    """Says where a member's data, log and options are. The paths are absolute, and of its host."""

    name: str
    options: Mapping[str, str]
    data: str
    log: LogSource
    host: str = ""  # empty for this machine
    user: str = ""  # of its service; empty for root
    where: str = ""  # its unit, or the file that has its options
    obstacle: str = ""  # why nothing starts it
    is_data_guessed: bool = False  # so it proves nothing if `data` is empty
    way_to_permit: str = ""  # the driver's own advice if etcd may not write its data
    program: str = ""  # the binary of etcd on the host, if no unit names it directly
    directory: str = ""  # in which supervisord starts it
    # The unit that starts it without being its own: the kubelet, or that of RKE2.
    manager_unit: str = field(default="", compare=False)
    supervisor: tuple[str, ...] = field(default=(), compare=False)  # client, configuration, program

    @property
    def wal(self) -> str:
        """Return the directory of its WAL: `wal-dir`, or the default in its data directory."""
        return self.options.get("wal-dir") or f"{self.data}/member/wal"

    @property
    def founders(self) -> list[tuple[str, str]]:
        """Return each name and peer URL in its option `initial-cluster`."""
        pairs = (each.partition("=") for each in self.options.get("initial-cluster", "").split(","))
        return [(name.strip(), url.strip()) for name, _, url in pairs]

    @property
    def snap(self) -> str:
        """Return the directory with its database and its raft snapshots."""
        return f"{self.data}/member/snap"

    @property
    def database(self) -> str:
        """Return the path of its bbolt database file."""
        return f"{self.snap}/db"

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """Return the peer URLs that its options advertise, or etcd's default."""
        urls = self.options.get("initial-advertise-peer-urls") or "http://localhost:2380"
        return tuple(each.strip().rstrip("/") for each in urls.split(","))

    @property
    def client_urls(self) -> tuple[str, ...]:
        """Return the client URLs that its options advertise, or etcd's default."""
        urls = self.options.get("advertise-client-urls") or "http://localhost:2379"
        return tuple(each.strip().rstrip("/") for each in urls.split(","))

    @property
    def folders(self) -> tuple[str, ...]:
        """Return the directories that hold only etcd's own files: `member`, and any `wal-dir`."""
        member = f"{self.data}/member"
        return (member, self.wal) if "wal-dir" in self.options else (member,)


class DeclaredDisk(Struct, frozen=True):
    """Describes a file system as fstab or a mount unit declares it. What is unknown is empty."""

    source: str = ""
    kind: str = ""
    options: str = ""
    is_unit: bool = False


UNKNOWN_DISK = DeclaredDisk()


class Crash(Struct, frozen=True):
    """Describes one reason why etcd exits or cannot start, with the log line that shows it.

    `sentence` says what it means, and `todo` what to do with a cluster file. `values` has what the
    line names, such as an option or an address.
    """

    line: str
    fault: StartFault = StartFault.UNKNOWN
    sentence: str = ""
    todo: Advice = ""
    values: tuple[str, ...] = ()
    entry: str = ""  # its ID in the catalogue
    general_todo: Advice = ""  # without a cluster file
    failure: str = ""  # its name in `libs.systemd_failures`
    was_serving: bool = False  # when it was killed, so nothing shows that a start would fail


@dataclass(frozen=True, slots=True)
class LogReport:
    """Holds what the end of a member's log says about its last runs."""

    crash: Crash | None = None  # unless it has served clients or was stopped since
    waiting: Crash | None = None  # what keeps its last run from working, without ending it
    repeated: Crash | None = None  # the last one, if its last runs have all ended like that
    cut_short: Crash | None = None  # how the run before ended, if it served for less than an hour
    has_recovered: bool = False  # the runs before its last one were all failed starts
    has_served: bool = False
    was_stopped: bool = False  # by a signal, at the end
    version: str = ""
    written: float = 0.0  # seconds since 1970, by the clock of its host
    failed_at: float = 0.0  # when systemd last saw it fail
    killed: Crash | None = None  # by a signal from outside, at the end
    awaits_quorum: bool = False  # it had started, and found no leader
    served_with: Mapping[str, str] = field(default_factory=dict, repr=False)  # its options then
    is_serving: bool = False  # its last run has opened its client port, and has not ended


@dataclass(frozen=True, slots=True)
class UnitReport:
    """Holds what systemd knows now. It is empty for a member without a unit."""

    properties: Mapping[str, str] = field(default_factory=dict)
    ending: Crash | None = None  # the failure that they show
    files: tuple[tuple[str, str], ...] = field(default=(), repr=False)  # path and text
    unmet: tuple[str, ...] = ()  # required units that are not active, with their states

    @property
    def restarts(self) -> int:
        """Return how often systemd has restarted the unit by itself."""
        return int(self.properties.get("NRestarts") or 0)

    @property
    def needs_reload(self) -> bool:
        """Tell whether the unit's files have changed, so it needs `systemctl daemon-reload`."""
        is_loaded = self.properties.get("LoadState") == "loaded"  # a refused unit always says yes
        return is_loaded and self.properties.get("NeedDaemonReload") == "yes"


@dataclass(frozen=True, slots=True)
class ListedFile:
    """Holds the size, owner and mode of a file or directory on a member's host."""

    path: str
    size: int
    uid: int
    owner: str
    mode: int  # with its type
    changed: float  # its ctime
    stamp: str = field(default="", compare=False)  # see `hosts/scripts/file_stamps.py`

    @staticmethod
    def regular(path: str, size: int) -> ListedFile:
        """Describe a file for a reader of its content, which needs no owner or time."""
        return ListedFile(path, size, 0, "", stat.S_IFREG, 0.0)


class FileState(Enum):
    """Says in words why etcd cannot use a file that it needs for its start."""

    MISSING = "is missing"
    EMPTY = "is empty"
    NO_PEM = "is cut off, or is not PEM"
    NO_KEY = "has no private key"
    NO_CERTIFICATE = "has no certificate"
    DENIED = "is denied to its user"


class BadFile(Struct, frozen=True):
    """Describes a file that a start needs, and that is missing, malformed or denied."""

    role: str  # the option or the directive that names it
    path: str
    state: FileState
    barrier: ListedFile | None = None  # what denies it: the file, or a directory above it

    @property
    def problem(self) -> str:
        """Say what is wrong with the file. If it is denied, name the owner and mode at fault."""
        if self.barrier is None:
            return self.state.value
        subject = "it" if self.barrier.path == self.path else self.barrier.path
        access = f"belongs to {self.barrier.owner}, with the mode {self.barrier.mode & 0o777:03o}"
        return f"{self.state.value}: {subject} {access}"


class Damage(Struct, frozen=True):
    """Describes damage to a member's database, WAL or snapshot. `sentence` has no full stop."""

    fault: StartFault
    sentence: str


class DataReport(Struct, frozen=True):
    """Holds what was read from a data directory. The IDs are in hex, and empty if unreadable."""

    has_wal: bool = False
    damage: tuple[Damage, ...] = ()
    member_id: str = ""
    cluster_id: str = ""
    members: tuple[tuple[str, str, tuple[str, ...]], ...] = ()  # ID, name, peer URLs
    voters: int = 0  # 0 if that cannot be read
    applied: int = 0  # the last log entry in its database; 0 if that is damaged or missing
    logged: int = 0  # the last entry in its WAL
    version: str = ""  # the minor release that its database needs
    # The files to rename so that etcd builds its database from the WAL, which has every write.
    in_the_way: tuple[str, ...] = ()
    unchecked: str = ""  # what was too large to read
    stored: tuple[MemberEntry, ...] = ()  # the member list, also if the database is damaged
    has_auth: bool = False  # authentication is enabled
    has_keyless_writes: bool = False  # users, roles or leases, which make no revision
    is_full: bool = False  # its database has the alarm NOSPACE
    log: RaftLog = NO_LOG
    revision: int | None = None  # None unless its database is sound
    keys: int | None = None
    writes: tuple[KeyValue, ...] = ()  # its newest ones, with digests as values
    ends_with_keys: bool = False  # its log is known to have committed nothing else after those
    unapplied_keys: tuple[bytes, ...] = ()  # of the next committed puts, which only its WAL has
    unapplied: int | None = 0  # writes in its WAL that its database lacks; None if they are many
    has_v2_keys: bool = False  # only looked for in data without v3 keys
    removed_ids: tuple[str, ...] = ()  # of the members that its cluster has removed for good
    learner_ids: tuple[str, ...] = ()  # for raft, whatever the member list says

    def is_learner_by(self, reports: Iterable[DataReport]) -> bool:
        """Tell whether the newest data of its peers, and its own, have this member as a learner.

        Either alone may be from before its promotion.
        """
        related = (each for each in reports if each.cluster_id == self.cluster_id)
        peers = (each for each in related if each.member_id != self.member_id)
        newest = max(peers, key=lambda each: each.applied, default=DataReport())
        return self.member_id in self.learner_ids and self.member_id in newest.learner_ids

    @property
    def never_had_leader(self) -> bool:
        """Tell whether this data is of a new cluster that has never elected a leader.

        Until the first election, a WAL has one entry for each founder.
        """
        return self.revision == 1 and 0 < self.logged <= self.voters

    @property
    def has_no_write(self) -> bool:
        """Tell whether it is known that no client has written to it, as after a failed start."""
        if self.damage or self.has_auth or self.has_keyless_writes or self.has_v2_keys:
            return False
        if self.revision is None:
            return self.logged <= self.voters and not self.unchecked
        return self.revision == 1 and self.unapplied == 0


class Probe(Enum):
    """Names the looks at a member that can fail or time out independently."""

    LOG = auto()
    HOST = auto()  # its process, its mounts, and the list of its files
    DATA = auto()  # the contents of these files


@dataclass(frozen=True, slots=True)
class StartEvidence:
    """Holds what its host shows of a member that does not work, or has just started."""

    location: MemberLocation
    log: Known[LogReport] | Unknown
    data: Known[DataReport] | Unknown
    runs: bool | None = None
    files: tuple[ListedFile, ...] = ()  # of its data
    uid: int = 0  # of its user
    free_bytes: int | None = None
    free_inodes: int | None = None
    listeners: tuple[tuple[str, str], ...] | None = None  # on its ports: address, program
    bad_files: tuple[BadFile, ...] = ()
    used_files: tuple[ListedFile, ...] = ()  # all that a start reads, except its data
    unit: UnitReport = field(default_factory=UnitReport)
    is_read_only: bool = False  # the file system of its data, outside its sandbox
    unmounted: str = ""  # a mount point above its data that the host declares, but does not use
    declared_disk: DeclaredDisk = UNKNOWN_DISK  # what belongs there
    resume: tuple[str, ...] = ()  # if it is suspended: the command that kills or resumes it
    is_detached: bool = False  # the database that its process has open is not at its path
    open_database: str = ""  # if that was deleted: its path below /proc
    displaced: tuple[str, ...] = ()  # if that still exists: the PID, and the path as it sees it
    restarts: int = 0  # by systemd, the kubelet or a container engine, since the last command
    started: float | None = None  # its process, in seconds since 1970 by the clock of this machine
    connections: OpenConnections | None = None  # at its busiest client listener
    addresses: frozenset[str] = frozenset()  # of its host, unless it runs in a container
    has_pending_edit: bool = False  # supervisord has not loaded the present file of its program
    supervisor_unit: str = ""  # that starts supervisord
    block: MemberBlock | None = field(default=None, repr=False, compare=False)
    failed_probes: frozenset[Probe] = frozenset()  # `log` or `data` says why

    @property
    def log_report(self) -> LogReport:
        """Return what the end of its log shows, or an empty report if that was not read."""
        return self.log.value if isinstance(self.log, Known) else LogReport()

    @property
    def data_report(self) -> DataReport:
        """Return what its data directory shows, or an empty report if that was not read."""
        return self.data.value if isinstance(self.data, Known) else DataReport()

    @property
    def holder_of_deleted_data(self) -> int | None:
        """Return the PID of the process that has the deleted database open, if there is one."""
        return int(self.open_database.split("/")[2]) if self.open_database else None

    @property
    def is_disk_full(self) -> bool:
        """Tell whether the member's disk has no inodes left, or no room for another WAL file.

        A file that was prepared for the WAL counts as room, because etcd uses it again.
        """
        prepared = sum(file.size for file in self.files if file.path.endswith(".tmp"))
        is_small = self.free_bytes is not None and self.free_bytes + prepared < WAL_FILE
        return is_small or self.free_inodes == 0 or self.free_bytes == 0

    @property
    def idle_manager(self) -> ManagerReport | None:
        """Return the program that should start the member, if that is known not to run."""
        manager = self.block.manager if self.block else None
        return manager if manager and manager.is_idle else None

    @property
    def is_examined(self) -> bool:
        """Tell whether its host has said anything about its process and its files."""
        if Probe.HOST in self.failed_probes:
            return False
        has_report = isinstance(self.log, Known) or isinstance(self.data, Known)
        return has_report or self.runs is not None or self.listeners is not None
