"""Describes the snapshots that members have taken on their own hosts.

Whose a snapshot is, and how new, follows from its cluster ID and its revision. Its name and its
date decide nothing.
"""

import re
from datetime import UTC, datetime, timedelta
from enum import Enum

from msgspec import Struct

from etcdpilot.model.reports.copies import CopyContent, CopyKind, CopyStorage, DataCopy

NAME = re.compile(r"([A-Za-z0-9][A-Za-z0-9._-]*)-(\d{8}T\d{6}Z)")  # the member, and the time
ANOTHER_CLUSTER = "another"  # in place of a cluster ID


def time_in(name: str) -> datetime | None:
    """Return when the snapshot of this name was taken, or None if no member names one so."""
    if (parts := NAME.fullmatch(name)) is None:
        return None
    try:
        return datetime.strptime(parts[2], "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC)
    except ValueError:
        return None


def is_snapshot_name(word: str) -> bool:
    """Tell whether this has the form of `etcd-0-20260131T000210Z`."""
    return time_in(word) is not None


class Checksum(Enum):
    """Says how a file compares with the SHA-256 that its member wrote beside it."""

    MATCHES = "matches"
    DIFFERS = "differs"
    NOT_CHECKED = "not checked"


class SnapshotOrigin(Enum):
    """Says whose data a snapshot has."""

    PRESENT = "this cluster"
    BEFORE_RESTORE = "before a restore"
    OTHER = "another cluster, or before a restore"
    UNKNOWN = "unknown"


class RunOutcome(Enum):
    """Says how a run of a member's timer has ended."""

    SAVED = "saved"
    SKIPPED = "skipped"  # for lack of room
    FAILED = "failed"


class TimerRun(Struct, frozen=True):
    at: datetime
    outcome: RunOutcome
    text: str


class MemberSnapshot(Struct, frozen=True):
    """Describes one file, as far as it was read. None and "" mean not known."""

    name: str  # as commands take it: that of the file, without `.db`
    host: str
    path: str
    size: int
    sha256: str  # that it should have
    taken_at: datetime  # by the clock of its host
    cluster_id: str = ""
    revision: int | None = None
    checksum: Checksum = Checksum.NOT_CHECKED

    @property
    def is_damaged(self) -> bool:
        return self.checksum is Checksum.DIFFERS

    @property
    def has_writes(self) -> bool:
        """The first snapshot of a new cluster has none. Restoring it would only delete keys."""
        return (self.revision or 0) > 1

    @property
    def order(self) -> tuple[int, datetime, str]:
        """Sort those of one cluster ID from old to new."""
        return self.revision or 0, self.taken_at, self.name

    def as_copy(self) -> DataCopy:
        return DataCopy(
            self.name,
            self.cluster_id,
            kind=CopyKind.BACKUP,
            content=CopyContent(self.revision),
            storage=CopyStorage(self.taken_at, size=self.size, reference=self.name, host=self.host),
        )


class SnapshotFolder(Struct, frozen=True):
    """Holds what a member's host has in its directory for snapshots, or why that is `unread`."""

    member: str
    host: str
    directory: str
    unit: str  # that takes them, without its ending
    every: timedelta | None = None  # None: no timer is meant to take them
    snapshots: tuple[MemberSnapshot, ...] = ()
    last_run: TimerRun | None = None
    unread: str = ""

    @property
    def place(self) -> str:
        return f"{self.directory} on {self.host}" if self.host else self.directory


class MemberSnapshots(Struct, frozen=True):
    """Holds the folders of all members. `cluster_ids` begins with the present one, if any is
    known."""

    cluster_ids: tuple[str, ...] = ()
    folders: tuple[SnapshotFolder, ...] = ()

    @property
    def unread(self) -> list[SnapshotFolder]:
        return [each for each in self.folders if each.unread]

    @property
    def by_time(self) -> list[MemberSnapshot]:
        """List all, the oldest first. Two members of one host may both see a former member's."""
        files = {(x.host, x.path): x for folder in self.folders for x in folder.snapshots}
        return sorted(files.values(), key=lambda each: (each.taken_at, each.name))

    @property
    def ranked(self) -> list[MemberSnapshot]:
        """List those with writes of the present cluster, the newest first, also damaged ones."""
        own = (x for x in self.by_time if x.has_writes and self.origin(x) is SnapshotOrigin.PRESENT)
        return sorted(own, key=lambda each: each.order, reverse=True)

    @property
    def best(self) -> MemberSnapshot | None:
        """Return the newest one that is not known to be damaged."""
        return next((each for each in self.ranked if not each.is_damaged), None)

    def origin(self, snapshot: MemberSnapshot) -> SnapshotOrigin:
        if not (snapshot.cluster_id and self.cluster_ids):
            return SnapshotOrigin.UNKNOWN
        if snapshot.cluster_id == self.cluster_ids[0]:
            return SnapshotOrigin.PRESENT
        return (
            SnapshotOrigin.BEFORE_RESTORE
            if snapshot.cluster_id in self.cluster_ids
            else SnapshotOrigin.OTHER
        )
