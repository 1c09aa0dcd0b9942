"""What dashboards have seen of one cluster, in an SQLite file: measurements and events, but no
names or values of keys.

Every call reopens the file and is one transaction, so several dashboards can share it. An event
is the difference to the last status in the file, so whoever sees a change second finds none. While
the file cannot be written, a database in memory takes its place.
"""

import hashlib
import json
import os
import sqlite3
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import Any, NamedTuple

from etcdpilot.features.dashboard.noticed_changes import Happening, RecordedStatus, happened
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.metric_table import is_failure
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.knowledge import Known
from etcdpilot.model.units import briefly
from etcdpilot.state.directory import state_home
from etcdpilot.workflows.live.rates import member_view, metrics_before
from etcdpilot.workflows.live.sampler import MemberSample, TopSample

FORMAT = 2  # 1 had no column for failed requests
DAY = 86400
KEPT_SECONDS = 30 * DAY
STEP = 5  # seconds between two readings
# The seconds that one row stands for, and for how long such rows are kept.
TIERS = ((STEP, 6 * 3600), (120, 3 * DAY), (1800, KEPT_SECONDS))
MOST_EVENTS, LONGEST_EVENT = 10_000, 300
MOST_BYTES = 32 * 2**20
PAUSE_SECONDS = 60  # without a look, after which the pause is an event
BUSY_SECONDS = 2.0


class MeasuredValues(NamedTuple):
    """One row of the history. Times in seconds, sizes in bytes, rates a second. None: unknown."""

    at: float  # since 1970
    member: str
    fsync: float | None = None  # p99
    backend_commit: float | None = None  # p99
    read: float | None = None  # one linearizable read
    requests: float | None = None
    writes: float | None = None  # revisions
    cpu: float | None = None  # 1 is one core
    memory: float | None = None
    size: float | None = None
    used: float | None = None
    revision: float | None = None
    failed: float | None = None  # requests


def readings_between(earlier: TopSample, now: TopSample) -> Iterator[MeasuredValues]:
    """Of the members that have answered."""
    for member in now.members:
        if isinstance(member.status, Known):
            yield reading_of(member, member.status.value.revision, earlier, now)


def reading_of(
    member: MemberSample, revision: int, earlier: TopSample, now: TopSample
) -> MeasuredValues:
    view = member_view(member, earlier, now)
    reading = MeasuredValues(
        now.at.timestamp(),
        member.name,
        read=view.read,
        requests=view.requests,
        cpu=view.processor,
        memory=view.memory,
        size=view.size,
        used=view.used,
        revision=revision,
    )
    if not isinstance(member.metrics, Known):
        return reading
    before, metrics = metrics_before(member, earlier), member.metrics.value
    then, seconds = earlier.member(member.name), (now.at - earlier.at).total_seconds()
    if before is None or then is None or not isinstance(then.status, Known) or seconds <= 0:
        return reading
    refused = Counter(dict(metrics.refused)) - Counter(dict(before.refused))
    return reading._replace(
        failed=sum(count for kind, count in refused.items() if is_failure(*kind)) / seconds,
        fsync=view.log,
        backend_commit=view.commit,
        writes=max(0, revision - then.status.value.revision) / seconds,
    )


VALUES = MeasuredValues._fields[2:]
# The load is averaged. Of everything else the highest value is kept, so that no spike is lost.
THINNED = ", ".join(
    f"{'avg' if name in ('requests', 'writes', 'cpu') else 'max'}({name})" for name in VALUES
)
TABLES = (
    f"readings (step INTEGER, at INTEGER, member TEXT, {', '.join(f'{x} REAL' for x in VALUES)}, "
    "PRIMARY KEY (step, at, member)) WITHOUT ROWID",
    "events (at REAL, kind TEXT, what TEXT, bad INTEGER, members TEXT)",
    # The last RecordedStatus.
    "sight (id INTEGER PRIMARY KEY, changed REAL, seen REAL, content TEXT)",
)
DAMAGED = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR)
FAILURES = (sqlite3.Error, OSError, EtcdpilotError)
Work = Callable[[sqlite3.Connection], None]


class OtherFormat(EtcdpilotError):
    """A later release has written the file. It is left as it is."""


def history_file(name: str, identity: str) -> Path:
    """`identity`: what tells this cluster from others of the same name."""
    digest = hashlib.sha256(os.fsencode(identity)).hexdigest()[:12]
    return state_home() / "dashboard" / "history" / f"{name[:60]}-{digest}.sqlite"


class StoredHistory:
    """No method raises an error for the file: `trouble` says what is wrong with it. Without a
    `path`, all is kept in memory. Methods block, and may be called from any thread."""

    def __init__(self, path: Path | None = None) -> None:
        self.path = path
        self.trouble = ""
        self._spare = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
        self._has_spare = False
        self._lock = threading.Lock()  # of the spare
        self._own: RecordedStatus | None = None  # the last status of this dashboard
        self._notes: list[Happening] = []
        with transaction(self._spare):
            pass

    # Writing

    def record(
        self, at: float, status: RecordedStatus | None, readings: Sequence[MeasuredValues] = ()
    ) -> None:
        """`at`: when the look began that has brought `status`."""

        def work(db: sqlite3.Connection) -> None:
            if status is not None:
                record_status(db, at, status, self._own)
            if readings:
                add_readings(db, readings)
                forget_old(db, at)

        self._write(work)
        self._own = status or self._own

    def add(self, *events: Happening) -> None:
        self._write(lambda db: add_events(db, events))

    def _write(self, work: Work) -> None:
        for _ in range(2 if self.path else 0):
            try:
                self._write_file(work)
                self.trouble = ""
                return
            except FAILURES as error:
                cause = error.what if isinstance(error, EtcdpilotError) else error
                self.trouble = (
                    f"{self.path} cannot be written: {str(cause).rstrip('.')}. Until it can, "
                    "the history is kept in memory."
                )
                if not self._repair(error):
                    break
        with self._lock, suppress(sqlite3.Error), transaction(self._spare):  # it has the same limit
            self._has_spare = True
            work(self._spare)

    def _write_file(self, work: Work) -> None:
        notes = tuple(self._notes)
        with self._opened(create=True) as db, transaction(db):
            if self._has_spare:
                with self._lock:
                    copy_all(self._spare, db)
            add_events(db, notes)
            work(db)
        del self._notes[: len(notes)]
        with self._lock:
            for table in ("readings", "events", "sight") if self._has_spare else ():
                self._spare.execute(f"DELETE FROM {table}")
            self._has_spare = False

    def _repair(self, error: Exception) -> bool:
        """Whether another try may work. A damaged file is renamed, and a full one thinned out."""
        assert self.path is not None
        code = getattr(error, "sqlite_errorcode", 0) & 0xFF
        with suppress(*FAILURES):
            if code in DAMAGED:
                aside = self.path.with_suffix(f".damaged-{time.time_ns() // 10**6}")
                rename_durably(self.path, aside)
                what = f"The history was damaged, and was reset. The old file is {aside}"
                self._notes.append(Happening(time.time(), "dashboard", what))
                return True
            if code == sqlite3.SQLITE_FULL and self.path.stat().st_size > 0.9 * MOST_BYTES:
                with self._opened() as db, transaction(db):
                    make_room(db)
                return True
        return False

    @contextmanager
    def _opened(self, *, create: bool = False) -> Iterator[sqlite3.Connection]:
        assert self.path is not None
        if create and not self.path.exists():
            make_private_directory(self.path.parent, "The directory with the dashboard's history")
            self.path.touch(0o600)
        address = f"{self.path.absolute().as_uri()}?mode=rw"
        with closing(
            sqlite3.connect(address, timeout=BUSY_SECONDS, isolation_level=None, uri=True)
        ) as db:
            if format_of(db) == 1:
                with transaction(db):
                    if format_of(db) == 1:  # another dashboard may have been faster
                        db.execute("ALTER TABLE readings ADD COLUMN failed REAL")
                        db.execute(f"PRAGMA user_version = {FORMAT}")
            if (found := format_of(db)) not in (0, FORMAT):
                raise OtherFormat(f"it has format {found}, and this release knows format {FORMAT}")
            yield db

    # Reading

    def readings(self, begin: float, end: float, width: int, now: float) -> list[MeasuredValues]:
        """One for each member and each `width` seconds, the oldest first."""
        step = step_for(begin, width, now)
        rows = self._read(
            f"SELECT at / :width * :width AS slot, member, {THINNED} FROM readings "
            "WHERE step = :step AND at >= :begin AND at <= :end GROUP BY slot, member",
            {"width": max(width, step), "step": step, "begin": begin // step * step, "end": end},
        )
        return sorted(map(MeasuredValues._make, rows), key=lambda each: each[:2])

    def events(self, begin: float, end: float, most: int = MOST_EVENTS) -> list[Happening]:
        """The newest first."""
        rows = self._read(
            "SELECT at, kind, what, bad, members FROM events WHERE at >= ? AND at <= ? "
            "ORDER BY at DESC, rowid DESC LIMIT ?",
            (begin, end, most),
        )
        found = (
            Happening(at, kind, what, bool(bad), "", tuple(names.split("\n")) if names else ())
            for at, kind, what, bad, names in rows
        )
        return sorted(found, key=lambda each: -each.at)[:most]

    def had_no_quorum(self, at: float) -> bool:
        query = (
            "SELECT at, bad FROM events WHERE kind = 'quorum' AND at < ? ORDER BY at DESC LIMIT 1"
        )
        return bool(max(self._read(query, (at,)), default=(0, 0))[1])

    def first_after(self, begin: float, now: float) -> float | None:
        """The time of the first reading or event since then."""
        rows = self._read(
            "SELECT min(at) FROM readings WHERE step = :step AND at >= :begin "
            "UNION ALL SELECT min(at) FROM events WHERE at >= :begin "
            "AND kind NOT IN ('backup', 'certificate')",
            {"step": step_for(begin, STEP, now), "begin": begin},
        )
        return min((at for (at,) in rows if at is not None), default=None)

    def revision_before(self, at: float) -> tuple[float, int] | None:
        """The last revision that was seen shortly before this time, and when at the latest."""
        for step, _ in TIERS:
            rows = self._read(
                "SELECT at + step, revision FROM readings WHERE step = ? AND at <= ? AND at >= ? "
                "AND revision IS NOT NULL",
                (step, at - step, at - 4 * step),
            )
            if rows:
                seen, revision = max(rows)
                return seen, int(revision)
        return None

    def _read(self, query: str, values: Any) -> list[Any]:
        with self._lock:
            rows = self._spare.execute(query, values).fetchall()
        if self.path is None:
            return rows
        try:
            with self._opened() as db:
                return rows + (db.execute(query, values).fetchall() if format_of(db) else [])
        except FAILURES as error:
            self._repair(error)
            return rows


def step_for(begin: float, width: int, now: float) -> int:
    """The coarsest tier that is fine enough, of those that reach back so far."""
    steps = [step for step, kept in TIERS if now - begin <= kept * 1.02] or [TIERS[-1][0]]
    return max((step for step in steps if width % step == 0), default=steps[0])


def format_of(db: sqlite3.Connection) -> int:
    return int(db.execute("PRAGMA user_version").fetchone()[0])


@contextmanager
def transaction(db: sqlite3.Connection) -> Iterator[None]:
    page = db.execute("PRAGMA page_size").fetchone()[0]
    db.execute(f"PRAGMA max_page_count = {MOST_BYTES // page}")
    db.execute("PRAGMA synchronous = NORMAL")
    with db:
        db.execute("BEGIN IMMEDIATE")
        if not format_of(db):
            for table in TABLES:
                db.execute(f"CREATE TABLE {table}")
            db.execute("CREATE INDEX events_by_time ON events (at)")
            db.execute(f"PRAGMA user_version = {FORMAT}")
        yield


def record_status(
    db: sqlite3.Connection, at: float, status: RecordedStatus, own: RecordedStatus | None
) -> None:
    """Store a status, and the events that lead to it from the stored one.

    Two dashboards may see a cluster differently for long. So each adds events only when its `own`
    last status has changed, and not if the other has looked later."""
    row = db.execute("SELECT changed, seen, content FROM sight").fetchone()
    changed, seen, content = row or (0.0, at, "")
    before = own
    with suppress(ValueError, KeyError, TypeError):
        before = from_json(RecordedStatus, json.loads(content))
    if at - seen > PAUSE_SECONDS:
        what = f"No dashboard has watched for {briefly(timedelta(seconds=at - seen))}"
        add_events(db, [Happening(at, "dashboard", what)])
    is_overtaken = at < changed < at + PAUSE_SECONDS  # by more, if the clock was set back
    if status != own and status != before and not is_overtaken:
        add_events(db, list(happened(before, status, at)))
        changed, before = at, status
    values = (changed, max(at, seen), json.dumps(to_json(before or status)))
    db.execute("INSERT OR REPLACE INTO sight VALUES (1, ?, ?, ?)", values)


def add_events(db: sqlite3.Connection, events: Sequence[Happening]) -> None:
    """Every dashboard finds the same backups, and each is stored once. Certificates that were
    issued within a minute share one event."""
    rows = [
        (x.at, x.kind, storable(x.what)[:LONGEST_EVENT], x.bad, storable("\n".join(x.members)))
        for x in events
    ]
    db.executemany(
        "INSERT INTO events SELECT ?, ?, ?, ?, ? "
        "EXCEPT SELECT * FROM events WHERE at = ? AND kind = 'backup' "
        "EXCEPT SELECT ?, kind, what, bad, members FROM events "
        "WHERE at BETWEEN ? - 60 AND ? + 60 AND kind = 'certificate'",
        [(*row, *[row[0]] * 4) for row in rows],
    )
    if rows:
        db.execute(
            "DELETE FROM events WHERE rowid <= (SELECT max(rowid) FROM events) - ?", (MOST_EVENTS,)
        )


def storable(text: str) -> str:
    return text.encode(errors="replace").decode()


def add_readings(db: sqlite3.Connection, readings: Sequence[MeasuredValues]) -> None:
    """The coarser rows are recomputed, so a second dashboard counts nothing twice."""
    db.executemany(
        f"INSERT OR IGNORE INTO readings VALUES ({STEP}, {', '.join('?' * len(MeasuredValues._fields))})",
        [(int(each.at // STEP * STEP), *each[1:]) for each in readings],
    )
    for step, _ in TIERS[1:]:
        times = [int(each.at // step * step) for each in readings]
        db.execute(
            f"INSERT OR REPLACE INTO readings SELECT :step, at / :step * :step AS slot, member, {THINNED} "
            f"FROM readings WHERE step = {STEP} AND at >= :begin AND at < :end GROUP BY slot, member",
            {"step": step, "begin": min(times), "end": max(times) + step},
        )


def forget_old(db: sqlite3.Connection, now: float) -> None:
    for step, kept in TIERS:
        db.execute("DELETE FROM readings WHERE step = ? AND at < ?", (step, now - kept))
    db.execute("DELETE FROM events WHERE at < ?", (now - KEPT_SECONDS,))


def make_room(db: sqlite3.Connection) -> None:
    """The oldest quarter of each tier goes. Events stay: their number is limited."""
    for step, _ in TIERS:
        db.execute(
            "DELETE FROM readings WHERE step = :step AND at <= "
            "(SELECT (3 * min(at) + max(at)) / 4 FROM readings WHERE step = :step)",
            {"step": step},
        )


def copy_all(spare: sqlite3.Connection, db: sqlite3.Connection) -> None:
    for table, conflict in (("readings", "IGNORE"), ("events", "IGNORE"), ("sight", "REPLACE")):
        rows = spare.execute(f"SELECT * FROM {table}")
        places = ", ".join("?" * len(rows.description))
        db.executemany(f"INSERT OR {conflict} INTO {table} VALUES ({places})", rows)
