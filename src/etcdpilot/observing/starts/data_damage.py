"""Reads the data directory of a member as etcd does when it starts, and says what is damaged.

The files are read in pieces through a function, so they may be on another machine. Nothing is
written to this one.
"""

import posixpath
import re
import stat
from collections.abc import Container, Iterator, Sequence
from copy import replace
from dataclasses import dataclass, field
from functools import partial
from io import BytesIO
from itertools import pairwise

from google_crc32c import value as crc32c
from msgspec import Struct

from etcdpilot.hosts.data_directory.data_state import INDEXED, indexes
from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt, NoMetaPage
from etcdpilot.libs.snapshot.key_records import fields
from etcdpilot.libs.snapshot.mvcc import KEYS, live_count, read_revisions
from etcdpilot.libs.snapshot.samples import UNAPPLIED_ENTRIES, newest_writes
from etcdpilot.libs.snapshot.table_values import AlarmKind, AppliedProgress, StoredMember
from etcdpilot.libs.snapshot.tables import raft_members, read_tables
from etcdpilot.libs.wal.frames import is_blank, is_torn, last_entry_after, number, numbers_and_texts
from etcdpilot.libs.wal.head import HEAD, owner
from etcdpilot.libs.wal.segment import SegmentPieces
from etcdpilot.libs.wal.summary import EntryMark, WalSummary, summary_of
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.reports.raft_logs import RaftLog
from etcdpilot.model.reports.starts import (
    Damage,
    DataReport,
    ListedFile,
    MemberLocation,
    StartFault,
)
from etcdpilot.model.units import size
from etcdpilot.observing.starts.read_once import ReadPiece as ReadPiece
from etcdpilot.observing.starts.read_once import read_once
from etcdpilot.observing.starts.wal_contents import (
    ends_with_keys,
    is_write,
    logged_members,
    writes_in,
)

PIECE = 4 << 20
WHOLE_DATABASE = 128 << 20  # of a larger one, only the small buckets are read
SMALL_DATABASE = 16 << 20  # the same for a member that shows no sign of damage
LARGEST_FILE = 128 << 20  # etcd begins a new WAL file after 64 MB
LARGEST_KEPT = 1 << 20  # of a reading that stays in memory
MOST_WAL_FILES = 6  # etcd keeps five
ADD_VOTER, REMOVE = 0, 1  # types of raft's ConfChange
V2_KEY = re.compile(rb'\x1a.{1,2}/1/|"Path":"/1/', re.DOTALL)  # in a request, or in a .snap file


class BoltPieces(BoltFile):
    def __init__(self, file: ListedFile, read: ReadPiece, step: int) -> None:
        self._step = step
        self._fetch = partial(read, file.path)
        self._pieces: dict[int, bytes] = {}  # by their offsets, the oldest first
        self._usual, self.file_size = 0, file.size
        self.meta = self._newest_meta()

    def _bytes(self, offset: int, length: int) -> bytes:
        end, step = offset + length, self._step
        starts = range(offset - offset % step, min(end, self.file_size), step)
        for at in starts:
            if at not in self._pieces:
                self._load(at, min(starts[-1] + step - at, PIECE // step * step))
        content = b"".join(self._pieces[at][max(0, offset - at) : end - at] for at in starts)
        while len(self._pieces) > WHOLE_DATABASE // step:
            del self._pieces[next(iter(self._pieces))]
        return content

    def _load(self, start: int, length: int) -> None:
        """Fetch several steps at once: each read starts a program, and a leaf has megabytes."""
        content = self._fetch(start, length)
        for at in range(0, length, self._step):
            self._pieces[start + at] = content[at : at + self._step]


@dataclass(slots=True)
class DatabaseReading:
    damage: str = ""  # follows "its database"
    progress: AppliedProgress = field(default_factory=AppliedProgress)
    members: tuple[StoredMember, ...] = ()
    is_absent: bool = False  # the file is missing or empty
    is_large: bool = False  # so its keys were not read
    removed_ids: tuple[str, ...] = ()
    learners: frozenset[int] = frozenset()
    has_auth: bool = False
    has_keyless_writes: bool = False
    is_full: bool = False
    revision: int | None = None
    keys: int | None = None
    writes: tuple[KeyValue, ...] = ()

    @property
    def applied(self) -> int:
        return self.progress.consistent_index

    @property
    def may_be_kept(self) -> bool:
        return not self.damage


@dataclass(slots=True)
class WalReading:
    damage: str = ""  # follows "its WAL"
    ids: tuple[str, str] = ("", "")
    files: list[WalSummary] = field(default_factory=list)  # the newest ones, in their order
    last: int = 0
    is_read: bool = True  # from its first file on
    has_v2_keys: bool = False  # only looked for in data without v3 keys

    def raft_log(self, applied: int = 0, applied_term: int = 0) -> RaftLog:
        """A database has only committed entries, also where the WAL lacks their commit mark.
        Its term counts too, because a damaged WAL is read only up to an earlier one."""
        marks: dict[int, EntryMark] = {}
        for log in self.files:
            marks = {at: x for at, x in marks.items() if at < (log.unbroken_from or at + 1)}
            marks |= log.marks
        term = max((applied_term, *(log.position[0] for log in self.files)))
        committed = max((applied, *(log.committed for log in self.files)))
        was_filled = any(log.was_filled for log in self.files)
        small, written = self.small_entries, max(self.last, applied)
        while written in small and written - 1 in marks and not is_write(small[written]):
            written -= 1
        return RaftLog(term, max(self.last, applied), committed, marks, was_filled, written)

    @property
    def may_be_kept(self) -> bool:
        held = sum(len(each) for log in self.files for each in log.requests.values())
        return not self.damage and held <= LARGEST_KEPT

    @property
    def small_entries(self) -> dict[int, bytes]:
        return {at: data for log in self.files for at, data in log.small.items()}

    @property
    def unbroken_from(self) -> int:
        """No entry is missing between this one and the end."""
        needed = self.last + 1
        for log in (each for each in reversed(self.files) if each.last_entry):
            if log.last_entry + 1 < needed:
                break
            needed = min(needed, log.unbroken_from)
        return needed

    @property
    def snapshots(self) -> list[tuple[int, int]]:
        return [each for log in self.files for each in log.snapshots if each[1]]


class RaftSnapshot(Struct, frozen=True):
    """The newest sound .snap file, after which etcd reads the WAL. Without one, it reads all."""

    index: int = 0
    voters: frozenset[int] = frozenset()
    damaged: tuple[str, ...] = ()  # the names of newer ones
    v2_store: bytes | None = None

    @property
    def may_be_kept(self) -> bool:
        return not self.damaged and len(self.v2_store or b"") <= LARGEST_KEPT


def data_report(
    location: MemberLocation,
    files: Sequence[ListedFile],
    read: ReadPiece,
    *,
    is_changing: bool,
    has_crashed: bool,
    needs_snap_files: bool,
) -> DataReport:
    """`is_changing`: etcd runs, so pages and records may be read while they are written.
    `needs_snap_files`: it is older than 3.7, which goes by the snapshot records in the WAL."""
    regular = {each.path: each for each in files if stat.S_ISREG(each.mode)}
    logs, snaps = named(regular, location.wal, ".wal"), named(regular, location.snap, ".snap")
    databases = [each for each in regular.values() if each.path == location.database]
    limit = WHOLE_DATABASE if has_crashed else SMALL_DATABASE
    database = read_once(location, databases, read, read_database, limit=limit)
    start = read_once(location, snaps, read, raft_snapshot)
    is_behind = bool(database.damage) or database.applied < start.index
    may_rebuild = is_behind and bool(logs) and (not database.damage or index_of(logs[0]) == 0)
    unapplied = range(database.applied + 1, database.applied + 1 + UNAPPLIED_ENTRIES)
    most = MOST_WAL_FILES if may_rebuild else 1
    is_empty = database.revision == 1
    wal = read_once(
        location, logs, read, read_wal, most=most, wanted=unapplied, seeks_v2_keys=is_empty
    )
    damage = [*wal_damage(location, logs, wal, database)]
    if logs and not damage and needs_snap_files:
        damage += snapshot_damage(logs, wal, start)
    is_wal_sound = bool(logs) and not damage
    if damage and not has_crashed:  # its database may have to be restored
        limit = WHOLE_DATABASE
        database = read_once(location, databases, read, read_database, limit=limit)
    # etcd replaces its database with one that the leader has sent.
    is_received = f"{location.snap}/{start.index:016x}.snap.db" in regular
    if logs and not is_received:
        damage[:0] = database_damage(location, database, wal, start)
    if is_changing:
        damage = [] if wal.damage or database.damage or is_behind else damage
    progress = AppliedProgress() if database.damage else database.progress
    log = wal.raft_log(progress.consistent_index, progress.term)
    writes = [each for file in wal.files for each in writes_in(file.requests)]
    committed = (keys for index, keys in writes if index <= log.committed)
    has_v2_keys = wal.has_v2_keys or bool(V2_KEY.search(start.v2_store or b""))
    return DataReport(
        has_wal=bool(logs),
        damage=tuple(damage),
        member_id=wal.ids[0],
        cluster_id=wal.ids[1],
        members=tuple((as_hex(x.id), x.name, x.peer_urls) for x in database.members),
        stored=stored_members(database, wal, start),
        removed_ids=database.removed_ids,
        learner_ids=learner_ids(database, wal),
        has_auth=database.has_auth,
        has_keyless_writes=database.has_keyless_writes,
        is_full=database.is_full,
        voters=max(sum(not x.is_learner for x in database.members), voters_in(wal, start, logs)),
        applied=0 if database.damage else database.applied,
        logged=wal.last,
        log=log,
        revision=database.revision,
        keys=database.keys,
        writes=database.writes,
        ends_with_keys=ends_with_keys(wal.small_entries, log.committed, database.applied),
        unapplied_keys=tuple({key for keys in committed for key in keys}),
        unapplied=len(writes) if wal.last < unapplied.stop else None,
        has_v2_keys=has_v2_keys,
        version=needed_release(database.progress, wal),
        in_the_way=in_the_way(location, logs, snaps, wal, database, needs_snap_files)
        if is_wal_sound
        else (),
        unchecked=f"the pages of its database, which is larger than {size(limit)}"
        if database.is_large
        else "",
    )


def needed_release(progress: AppliedProgress, wal: WalReading) -> str:
    """Return the minor release that the data needs, such as 3.5, or "" if that is not known.

    An older binary replays the WAL before it refuses the data, and so can leave an earlier cluster
    version in the database. A new cluster has the version 3.0 until its members have agreed on one.
    """
    stored = ".".join((progress.storage_version or progress.cluster_version).split(".")[:2])
    if progress.storage_version or not stored:
        return stored
    logged = next((log.version for log in reversed(wal.files) if log.version), "")
    needed = max(stored, logged)
    return "" if needed == "3.0" else needed


def named(files: dict[str, ListedFile], folder: str, suffix: str) -> list[ListedFile]:
    return [
        files[path]
        for path in sorted(files)
        if path == f"{folder}/{name_of(files[path])}" and path.endswith(suffix)
        if INDEXED.fullmatch(name_of(files[path]))
    ]


def name_of(file: ListedFile) -> str:
    return posixpath.basename(file.path)


def index_of(file: ListedFile) -> int:
    return indexes((name_of(file),))[0]


def read_database(files: list[ListedFile], read: ReadPiece, limit: int) -> DatabaseReading:
    """Read the database, which is the only one of `files` unless it is missing."""
    file = files[0] if files else None
    if file is None or not file.size:
        return DatabaseReading("is missing" if file is None else "is empty", is_absent=True)
    found = DatabaseReading()
    try:
        database = BoltPieces(file, read, BLOCK)
        database.require_whole()
        found.is_large = database.meta.size > limit  # the file grows in larger steps
        if not found.is_large:
            database = BoltPieces(file, read, min(PIECE, (database.meta.size // BLOCK + 1) * BLOCK))
        tables = read_tables(database)
        found.progress, found.members = tables.progress, tables.members
        found.removed_ids = tuple(map(as_hex, tables.removed_members))
        found.learners = raft_members(database, "learners")
        found.has_auth = tables.auth_enabled
        found.has_keyless_writes = tables.has_keyless_writes
        found.is_full = any(each.kind is AlarmKind.NOSPACE for each in tables.alarms)
        for bucket in () if found.is_large else database.buckets():
            for _ in database.leaves(bucket):
                pass
        if found.members and database.bucket(KEYS):  # a failed start leaves one without members
            found.keys = None if found.is_large else live_count(database)
            found.writes = newest_writes(database)
            found.revision = read_revisions(database).current
    except NoMetaPage:
        found.damage = "is damaged: there is no valid meta page in it"
    except Corrupt as wrong:
        found.damage = f"is damaged: {wrong}"
    return found


def read_wal(
    files: list[ListedFile],
    read: ReadPiece,
    most: int,
    wanted: Container[int] = (),
    *,
    seeks_v2_keys: bool = False,
) -> WalReading:
    """The newest `most` files, or one more if the last has no entry yet."""
    found = WalReading()
    for file in reversed(files):
        if len(found.files) >= most + (not found.last):
            found.is_read = False
            break
        pieces = written_pieces(file, read)
        if seeks_v2_keys:
            pieces = iter([written_part(file, read)])
        segment = SegmentPieces(pieces)
        log = summary_of(segment.records(), wanted)
        start, rest = segment.rest()
        later = last_entry_after(rest, log.end - start)
        found.files.insert(0, log)
        found.has_v2_keys |= seeks_v2_keys and bool(V2_KEY.search(segment.head))
        found.last = found.last or max(log.position[1], later[1])
        ids = owner(segment.head[:HEAD]) if log.end else ("", "")
        found.ids = ids if all(ids) else found.ids
        if not all(ids):
            found.damage = f"file {name_of(file)} is {'damaged at its beginning' if any(segment.head) else 'empty'}"
        elif not is_torn(rest, log.end - start, file.size - start):
            found.damage = f"is damaged: the record at byte {log.end} of {name_of(file)} is invalid"
        del segment, rest  # before the next file is read
    return found


def written_part(file: ListedFile, read: ReadPiece) -> bytes:
    content = BytesIO()  # unlike a list of pieces, it needs the memory only once
    content.writelines(written_pieces(file, read))
    return content.getvalue()


def written_pieces(file: ListedFile, read: ReadPiece) -> Iterator[bytes]:
    """Read up to the first blank piece, because etcd fills the rest of a WAL file with zeros."""
    at, length = 0, 4 * BLOCK
    while at < min(file.size, LARGEST_FILE):
        piece = read(file.path, at, length)
        yield piece
        if is_blank(piece):
            break
        at, length = at + length, min(4 * length, PIECE)


def raft_snapshot(files: list[ListedFile], read: ReadPiece) -> RaftSnapshot:
    """A file has a checksum (1) and raft's snapshot (2), whose metadata (2) begin with the members
    (1). etcd skips damaged ones."""
    damaged: list[str] = []
    for file in reversed(files[-MOST_WAL_FILES:]):
        content = written_part(file, read)
        snapshot = part(content, 2)
        if snapshot and crc32c(snapshot) == number(content, 1):
            members = fields(part(part(snapshot, 2), 1))
            voters = frozenset(x for key, x in members if key == 1 and isinstance(x, int))
            return RaftSnapshot(index_of(file), voters, tuple(damaged), part(snapshot, 1))
        damaged.append(name_of(file))
    return RaftSnapshot(damaged=tuple(damaged))


def part(message: bytes, key: int) -> bytes:
    found = numbers_and_texts(message).get(key)
    return found if isinstance(found, bytes) else b""


def stored_members(
    database: DatabaseReading, wal: WalReading, start: RaftSnapshot
) -> tuple[MemberEntry, ...]:
    """Who is a member, by raft's files if they can be read. Only the database has the names and
    the client URLs of all."""
    named = {
        x.id: MemberEntry(x.id, x.name, x.peer_urls, x.client_urls, x.is_learner)
        for x in database.members
    }
    if wal.damage or wal.last < database.applied or wal.unbroken_from > start.index + 1:
        return tuple(named.values())
    committed = max((database.applied, *(log.committed for log in wal.files)))
    changes = dict(each for log in wal.files for each in log.changes)
    counting = (changes[index] for index in sorted(changes) if start.index < index <= committed)
    return tuple(
        replace(each, name=known.name, client_urls=known.client_urls)
        for each in logged_members(start.v2_store, counting) or named.values()
        for known in (named.get(each.id, each),)
    )


def learner_ids(database: DatabaseReading, wal: WalReading) -> tuple[str, ...]:
    """Return raft's learners by the database, except those that a later entry may promote."""
    learners = set(database.learners)
    for log in wal.files:
        for index, change in log.changes:
            if index > database.applied and not number(change, 2):  # its type: it adds a voter
                learners.discard(number(change, 3))
    return tuple(map(as_hex, sorted(learners)))


def voters_in(wal: WalReading, start: RaftSnapshot, logs: list[ListedFile]) -> int:
    """0 unless every change since the snapshot was read."""
    if not logs or wal.damage or wal.unbroken_from > start.index + 1:
        return 0
    voters = set(start.voters)
    for index, change in (each for log in wal.files for each in log.changes):
        if index > start.index and number(change, 2) == ADD_VOTER:
            voters.add(number(change, 3))
        elif index > start.index and number(change, 2) == REMOVE:
            voters.discard(number(change, 3))
    return len(voters)


def wal_damage(
    location: MemberLocation, logs: list[ListedFile], wal: WalReading, database: DatabaseReading
) -> Iterator[Damage]:
    """With a WAL that ends too early, etcd starts. It then takes new entries for old ones, and
    skips them."""
    sequence = [int(name_of(each)[:16], 16) for each in logs]
    gap = next((one + 1 for one, other in pairwise(sequence) if other != one + 1), None)
    if not logs and database.applied:
        yield Damage(StartFault.WAL, f"its WAL is missing: {location.wal} has no .wal file")
    elif wal.damage:
        yield Damage(StartFault.WAL, f"its WAL {wal.damage}")
    elif gap is not None:
        yield Damage(StartFault.WAL, f"its WAL is damaged: the file {gap:016x}-….wal is missing")
    elif wal.last < database.applied:
        yield Damage(
            StartFault.WAL,
            f"its WAL is damaged or was lost: it ends at index {wal.last}, but the database is at {database.applied}",
        )


def snapshot_damage(
    logs: list[ListedFile], wal: WalReading, start: RaftSnapshot
) -> Iterator[Damage]:
    first = max(index_of(logs[0]), wal.unbroken_from - 1 if wal.is_read else 0)
    if first <= start.index:
        return
    readable = max((log.position[1] for log in wal.files), default=0)
    if start.damaged:
        what = f"its snapshot file {start.damaged[0]} is damaged"
    elif readable < wal.last:  # zeroed blocks, with entries behind them
        yield Damage(StartFault.WAL, f"its WAL is damaged: it has a gap after index {readable}")
        return
    elif start.index and int(name_of(logs[0])[:16], 16) and start.index >= max_snapshot(wal):
        yield Damage(
            StartFault.WAL,
            f"its WAL is damaged: the files with the entries {start.index} to {first} are missing",
        )
        return
    else:
        what = "its snapshot file (member/snap/*.snap) is missing"
    yield Damage(StartFault.SNAPSHOT, f"{what}, and its WAL goes back only to index {first}")


def max_snapshot(wal: WalReading) -> int:
    return max((index for _, index in wal.snapshots), default=0)


def database_damage(
    location: MemberLocation, database: DatabaseReading, wal: WalReading, start: RaftSnapshot
) -> Iterator[Damage]:
    """Before its first snapshot, etcd builds a missing database again by itself. In 3.4, which
    stores no term, the index of the database may lag."""
    if database.damage and (not database.is_absent or start.index or max_snapshot(wal)):
        yield Damage(StartFault.DATABASE, f"its database {location.database} {database.damage}")
    elif start.index and not database.applied:  # a failed start has made a new one
        yield Damage(
            StartFault.DATABASE,
            f"its database is missing: {location.database} has no entries, although it has a raft snapshot",
        )
    elif database.applied < start.index and database.progress.term:
        yield Damage(
            StartFault.DATABASE,
            f"its database {location.database} is damaged: it is at index {database.applied}, and so is older than its "
            f"last raft snapshot ({start.index})",
        )


def in_the_way(
    location: MemberLocation,
    logs: list[ListedFile],
    snaps: list[ListedFile],
    wal: WalReading,
    database: DatabaseReading,
    needs_snap_files: bool,
) -> tuple[str, ...]:
    """Empty unless the WAL has every write that the database lacks. The keys of a restored cluster
    were never in its WAL, which begins with a snapshot of the term 1."""
    if not wal.is_read or (wal.snapshots and not needs_snap_files):
        return ()
    is_restored = any(term == 1 for term, _ in wal.snapshots)
    if index_of(logs[0]) == 0 and wal.unbroken_from == 1 and not is_restored:
        return (location.snap,)
    applied = 0 if database.damage else database.applied
    base = max((index_of(each) for each in snaps if index_of(each) <= applied), default=0)
    if not applied or max(index_of(logs[0]), wal.unbroken_from - 1) > base:
        return ()
    return tuple(each.path for each in snaps if index_of(each) > applied)
