"""Collects the keys that the result of a salvage must have, for its audit.

This is no second replay. A put counts only if etcd had no reason to reject it, and only until a
later request may have changed its key. That needs no revisions, so it also works after a
compaction. Values are compared by their hashes.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from etcdpilot.libs.messages import MESSAGES, Parsed
from etcdpilot.libs.replay import machine
from etcdpilot.libs.replay.auth import READ, WRITE, AuthTables, limit_of
from etcdpilot.libs.replay.keys import EQUAL, TARGETS, direct
from etcdpilot.libs.salvage.records import fingerprint
from etcdpilot.libs.salvage.scratch import scratch_database
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import KEYS, read_revisions, records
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
