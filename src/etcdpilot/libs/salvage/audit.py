"""Compares the file that a salvage has written with its inputs and with its report.

The audit reads the files again. It uses neither the salvage's history and gaps nor its replay, so
that a mistake there cannot hide itself. It reports only what the inputs prove.
"""

import heapq
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import chain, groupby, islice, zip_longest
from operator import itemgetter
from pathlib import Path

from google.protobuf.message import DecodeError

from etcdpilot.libs.etcd_messages import MESSAGES, Parsed
from etcdpilot.libs.replay import machine
from etcdpilot.libs.replay.auth_requests import READ, WRITE, AuthTables, limit_of
from etcdpilot.libs.replay.key_requests import EQUAL, TARGETS, direct
from etcdpilot.libs.salvage.database import INDEX, loose_roots, root_at
from etcdpilot.libs.salvage.pages import DamagedFile, PlacedLeaf
from etcdpilot.libs.salvage.results import DamageKind, Salvage
from etcdpilot.libs.salvage.scratch_databases import scratch_database
from etcdpilot.libs.salvage.surviving_records import fingerprint
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.key_records import is_tombstone, revision_of
from etcdpilot.libs.snapshot.mvcc import KEYS, read_revisions, records
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.libs.snapshot.writer import ByteCounter
from etcdpilot.libs.wal.entries import WalEntries

parse_record = MESSAGES["KeyValue"].FromString
# `required`: keys that must exist, with at least this revision. `puts`: the last put of a key, with
# its compare. `leased`: each lease that a key may have had.
SCHEMA = """
    CREATE TABLE written (key PRIMARY KEY, value, version, create_revision, mod_revision, lease) WITHOUT ROWID;
    CREATE TABLE required (key PRIMARY KEY, source, revision) WITHOUT ROWID;
    CREATE TABLE puts (key PRIMARY KEY, value, entry, target, operand) WITHOUT ROWID;
    CREATE TABLE leased (lease, key, PRIMARY KEY (lease, key)) WITHOUT ROWID"""
NOTE_WRITTEN = "REPLACE INTO written VALUES (?, ?, ?, ?, ?, ?)"
ROWS_AT_ONCE = 256

NamedRecord = tuple[bytes, bytes]  # name, content
WRITTEN, BASE, DATABASE = "the result", "the base", "the database"


# Collects the keys that the result of a salvage must have, for its audit.
#
# This is no second replay. A put counts only if etcd had no reason to reject it, and only until a
# later request may have changed its key. That needs no revisions, so it also works after a
# compaction. Values are compared by their hashes.


class ExpectedKeys:
    def __init__(self, file: BoltFile, folder: Path, stack: ExitStack) -> None:
        self._db = scratch_database(folder, stack, SCHEMA)
        self._file = file
        self.written = 0  # live keys of the result
        self._tables = {x.name: dict(file.items(x)) for x in file.buckets() if x.name != KEYS}
        self._auth = AuthTables(self._tables)
        self._compacted = read_revisions(file).compacted
        self._judged_after = self._last_revocation = 0  # raft indexes

    def read_result(self) -> Iterator[tuple[bytes, bytes]]:
        """Note and yield the records of the result. `follow` and `missing` need all of them."""
        rows = []
        for name, content in records(self._file):
            pair = parse_record(content)
            numbers = (pair.version, pair.create_revision, pair.mod_revision, pair.lease)
            rows.append((pair.key, fingerprint(pair.value), *numbers))
            if len(rows) == ROWS_AT_ONCE:
                self._db.executemany(NOTE_WRITTEN, rows)
                rows.clear()
            self._note_lease(pair)
            yield name, content
        self._db.executemany(NOTE_WRITTEN, rows)
        self._db.execute("DELETE FROM written WHERE version = 0")
        self.written = self._db.execute("SELECT count(*) FROM written").fetchone()[0]

    def expect_successor(self, record: bytes, source: str) -> None:
        """Note a record that the result lacks. Its key must have been changed later."""
        pair = parse_record(record)
        if pair.version:
            self._db.execute(
                "REPLACE INTO required VALUES (?, ?, ?)", (pair.key, source, pair.mod_revision)
            )
            self._note_lease(pair)

    def allow_deletion(self, key: bytes, range_end: bytes = b"") -> None:
        if (limit := limit_of(key, range_end)) is None:
            self._forget("key >= ?", key)
        else:
            self._forget("key >= ? AND key < ?", key, limit)

    def follow(self, wal: WalEntries, after: int, complete_after: int, last: int) -> None:
        """Read these entries. Puts are judged by the users and alarms of the result, so they count
        only after the last change of those, and after the last entry that is missing."""
        self._judged_after, previous = complete_after, after
        for entry, kind, request, header in machine.known_requests(wal.between(after, last)):
            if entry > previous + 1 or self._changes_rules(kind, request):
                self._judged_after = max(self._judged_after, entry - 1)
            previous = entry
            if kind in machine.KEY_REQUESTS:
                self._note_request(entry, kind, request, header)
            elif kind in ("lease_grant", "lease_revoke"):  # a put before its grant was rejected
                self._forget("key IN (SELECT key FROM leased WHERE lease = ?)", request.id)
            if kind == "lease_revoke":
                self._last_revocation = entry
        if previous < last:
            self._judged_after = last

    def missing(self) -> Iterator[str]:
        """Yield what the result lacks. If a key's last put is not there, the key is as that put
        found it, so its compare must fail in the result. Only a revocation can come between."""
        lost = """SELECT key, source FROM required LEFT JOIN written USING (key)
            WHERE coalesce(mod_revision, 0) < revision"""
        for key, source in self._db.execute(lost):
            yield f"lacks the key {repr(key)[1:]} of {source}"
        unapplied = f"""SELECT key, entry, target, operand, {", ".join(TARGETS.values())}
            FROM puts LEFT JOIN written USING (key) WHERE entry > ? AND puts.value IS NOT written.value"""
        for key, entry, target, operand, *numbers in self._db.execute(
            unapplied, (self._judged_after,)
        ):
            actual = dict(zip(TARGETS, numbers, strict=True)).get(target)
            if actual is None and entry > self._last_revocation:
                actual = 0
            if target is None or actual == operand:
                yield f"lacks the put of {repr(key)[1:]} in entry {entry} of the WAL"

    def _changes_rules(self, kind: str, request: Parsed) -> bool:
        if kind == "alarm":
            return bool(request.action)
        return kind == "auth_disable" or (kind in machine.AUTH_CHANGES and self._auth.is_enabled)

    def _note_request(self, entry: int, kind: str, request: Parsed, header: Parsed) -> None:
        parts = [(name, part) for _, name, part in machine.parts_of(kind, request)]
        puts = [part for name, part in parts if name == "put"]
        for put in puts:
            self._db.execute("DELETE FROM puts WHERE key = ?", (put.key,))
            self._note_lease(put)
        if all(self._is_accepted(name, part, header) for name, part in parts):
            compares = [part for name, part in parts if name == "compare"]
            taken = direct(request.success) if kind == "txn" else parts
            if len(puts) == len({put.key for put in puts}):
                for put in (part for name, part in taken if name == "put"):
                    self._expect_put(entry, put, compares)
        for deletion in (part for name, part in parts if name == "delete"):
            self.allow_deletion(deletion.key, deletion.range_end)

    def _expect_put(self, entry: int, put: Parsed, compares: list[Parsed]) -> None:
        """Expect it if it has no compare, or one of its own key, as Kubernetes and locks have."""
        target = operand = None
        if compares:
            compare, *others = compares
            is_own = compare.key == put.key and not compare.range_end
            if others or not is_own or compare.result != EQUAL or compare.target not in TARGETS:
                return
            target, operand = compare.target, getattr(compare, TARGETS[compare.target])
        row = (put.key, fingerprint(put.value), entry, target, operand)
        self._db.execute("INSERT INTO puts VALUES (?, ?, ?, ?, ?)", row)

    def _is_accepted(self, name: str, part: Parsed, header: Parsed) -> bool:
        """Tell whether this part of a request certainly gave etcd no reason to reject it."""
        auth, end = self._auth, b"" if name == "put" else part.range_end
        if self._tables[machine.ALARMS] or not auth.is_current(header):
            return False
        if auth.is_enabled and not all(
            auth.permits(header.user, x, part.key, end) for x in (READ, WRITE)
        ):
            return False
        if name == "range":
            return not part.revision or bool(self._compacted <= part.revision <= 1)
        if name != "put":
            return True
        if part.ignore_value or part.ignore_lease:
            return False
        return not part.lease or (
            auth.is_admin(header) and machine.lease_key(part.lease) in self._tables[machine.LEASES]
        )

    def _note_lease(self, pair: Parsed) -> None:
        if pair.lease:
            self._db.execute("REPLACE INTO leased VALUES (?, ?)", (pair.lease, pair.key))

    def _forget(self, condition: str, *values: object) -> None:
        for table in ("required", "puts"):
            self._db.execute(f"DELETE FROM {table} WHERE {condition}", values)


class Audit:
    def __init__(
        self,
        out: Path,
        report: Salvage,
        wal: WalEntries | None,
        stack: ExitStack,
        count: ByteCounter,
    ) -> None:
        self._count = count
        self._report, self._wal, self._stack = report, wal, stack
        self._written = stack.enter_context(BoltFile.open(out))
        self._keys = ExpectedKeys(self._written, out.parent, stack)

    def discrepancies(
        self, database: Path | None, base: Path | None, last: int, most: int
    ) -> tuple[str, ...]:
        """Return what is wrong, as words that follow "it". `last` is the last entry to apply."""
        report = self._report
        has_gap = any(x.first <= report.revision and not x.is_compacted for x in report.lost)
        written = self._read_result()
        lacking: list[str] = []
        if not (report.guessed or has_gap):  # otherwise the report says that any key may be missing
            of_records = self._compare_records(written, database, base)
            lacking += islice(chain(of_records, self._compare_keys(base)), most)
        for _ in written:  # the count of keys needs the rest
            pass
        return (*self._compare_report(last), *lacking)[:most]

    def _read_result(self) -> Iterator[NamedRecord]:
        for record in self._keys.read_result():
            self._count(len(record[1]))
            yield record

    def _compare_keys(self, base: Path | None) -> Iterator[str]:
        report = self._report
        if self._wal is not None:
            is_rebuilt = bool(report.damage or base)
            after = 0 if is_rebuilt else report.database_index
            complete_after = after if report.is_consistent else report.database_index
            self._keys.follow(self._wal, after, complete_after, report.consistent_index)
        yield from self._keys.missing()

    def _compare_report(self, last: int) -> Iterator[str]:
        report = self._report
        if (revision := read_revisions(self._written).current) != report.revision:
            yield f"has revision {revision} instead of {report.revision}"
        if self._keys.written != report.certain + report.doubtful:
            yield f"has a key count of {self._keys.written} instead of {report.certain + report.doubtful}"
        if (index := read_progress(self._written).consistent_index) < last and not report.lost:
            yield f"ends at raft index {index} instead of {last}"

    def _compare_records(
        self, written: Iterator[NamedRecord], database: Path | None, base: Path | None
    ) -> Iterator[str]:
        """Look for each record of the inputs. One that a compaction can have removed needs a later
        change of its key, which can be checked only if the WAL continues that input."""
        report = self._report
        sources = {WRITTEN: written}
        indexes = {}
        if base is not None:
            opened = self._stack.enter_context(BoltFile.open(base))
            sources[BASE], indexes[BASE] = records(opened), read_progress(opened).consistent_index
        if database is not None:
            sources[DATABASE] = readable_records(database, report.database_index)
            has_noise = any(
                x.kind in (DamageKind.VALUE, DamageKind.CHECKSUM) for x in report.damage
            )
            if not has_noise and report.database_index > indexes.get(BASE, -1):
                indexes[DATABASE] = report.database_index
        continued = {source for source, index in indexes.items() if self._is_continued(index)}
        for name, contents in side_by_side(after_common_records(sources)):
            source = BASE if BASE in contents else DATABASE
            if source not in contents:
                continue
            if is_tombstone(name):
                self._keys.allow_deletion(parse_record(contents[source]).key)
            if contents.get(WRITTEN) == contents[source]:
                continue
            revision, _ = revision_of(name)
            is_corrected = WRITTEN in contents and source == DATABASE and not report.is_sound
            if is_corrected or any(
                x.first <= revision <= (x.last or revision) for x in report.lost
            ):
                continue
            if WRITTEN in contents or revision > report.compact_revision:
                yield f"lacks a change of revision {revision} that is in {source}"
            elif not continued.isdisjoint(contents):
                self._keys.expect_successor(contents[source], source)

    def _is_continued(self, index: int) -> bool:
        end, wal = self._report.consistent_index, self._wal
        return index == end or (index < end and wal is not None and wal.has_all(index, end))


def after_common_records(
    sources: dict[str, Iterator[NamedRecord]],
) -> dict[str, Iterator[NamedRecord]]:
    """Pass the first records that are equal in all sources. Of sound data, that is most.

    Their deletions do not matter, because no key is expected yet.
    """
    for heads in zip_longest(*sources.values()):
        if heads.count(heads[0]) < len(heads):
            pairs = zip(sources, heads, strict=True)
            return {name: chain([head], sources[name]) for name, head in pairs if head}
    return {}


def side_by_side(
    sources: dict[str, Iterator[NamedRecord]],
) -> Iterator[tuple[bytes, dict[str, bytes]]]:
    """Yield the name of each record in order, with its content in each source that has it."""

    def labelled(source: str) -> Iterator[tuple[bytes, str, bytes]]:
        return ((name, source, content) for name, content in sources[source])

    for name, copies in groupby(heapq.merge(*map(labelled, sources)), itemgetter(0)):
        yield name, {source: content for _, source, content in copies}


def readable_records(database: Path, index: int) -> Iterator[NamedRecord]:
    """Yield the records in the intact leaves of the state with this raft index, or a newer one."""
    with closing(DamagedFile(database)) as file:
        roots = chain((root_at(file, each.root) for each in file.metas), loose_roots(file))
        root = next((each for each in roots if each and each.number(INDEX) >= index), None)
        for leaf in file.bucket_leaves(root.buckets[KEYS]) if root else ():
            items = leaf.items() if isinstance(leaf, PlacedLeaf) else []
            if all(is_record(*each) for each in items):
                yield from items


def is_record(name: bytes, content: bytes) -> bool:
    try:
        revision, _ = revision_of(name)
        has_revision = bool(content) and not is_tombstone(name)
        return bool(parse_record(content).mod_revision == (revision if has_revision else 0))
    except Corrupt, DecodeError:
        return False
