"""Applies one entry of the WAL after the other (server/etcdserver/apply of etcd).

The WAL has requests, not results. It also has those that etcd then rejected: for an alarm, a
permission, or a lease or a key that did not exist. Where the state does not decide that, or where
patch releases decide it differently, the outcome is marked as a guess. No file names the patch
release.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from google.protobuf.message import DecodeError

from etcdpilot.libs.etcd_messages import MESSAGES, Parsed
from etcdpilot.libs.replay.auth_requests import READ, WRITE, AuthTables, Buckets
from etcdpilot.libs.replay.key_requests import (
    KeyOutcome,
    KeysBefore,
    Operation,
    OutcomeBuilder,
    operations_in,
    range_of,
)
from etcdpilot.libs.replay.member_requests import MemberTables
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.mvcc import FINISHED, META, NEVER, SCHEDULED
from etcdpilot.libs.wal.entries import RaftEntry

LEASES, ALARMS = b"lease", b"alarm"
ACTIVATE, DEACTIVATE = 1, 2
NOSPACE, CORRUPT = 1, 2
LONGEST_TTL = 9_000_000_000
KEY_REQUESTS = ("put", "delete", "txn")
AUTH_SWITCHES = ("auth_enable", "auth_disable")
AUTH_CHANGES = (
    *AUTH_SWITCHES,
    *("user_add", "user_delete", "user_password", "user_grant", "user_revoke"),
    *("role_add", "role_delete", "role_grant", "role_revoke"),
)
V2_WRITES = (b"PUT", b"POST", b"DELETE")
# A v2 request may stand alone: its ID, then its method.
BARE_V2 = re.compile(rb"\x08[\x80-\xff]*[\x00-\x7f]\x12[\x03-\x06][A-Z]{3}")

Part = tuple[int, str, Parsed]  # see `operations_in`
Access = tuple[int, bytes, bytes]  # read or write, key, end


class UnknownRequest(Exception):
    """An entry that no known release of etcd writes."""


@dataclass(slots=True)
class UnsureTables:
    """What the buckets may have wrong."""

    leases: set[int] = field(default_factory=set)
    all_leases: bool = False
    names: set[bytes] = field(default_factory=set)  # of users and roles
    auth: bool = False
    compaction: bool = False  # the last one may still lie ahead
    revisions: bool = False  # they may have had other numbers in etcd


def request_in(entry: RaftEntry) -> tuple[str, Parsed, Parsed]:
    """Return the kind, the request itself and its header. The kind is empty for an entry that has
    no effect in any state: that of a new leader, and an invalid grant of a lease."""
    try:
        if entry.changes_members:
            return "conf_change", MESSAGES["ConfChange"].FromString(entry.data), None
        if not entry.data:
            return "", None, None
        if BARE_V2.match(entry.data):
            return "v2", MESSAGES["V2"].FromString(entry.data), None
        outer = MESSAGES["Request"].FromString(entry.data)
        if outer.v2:
            return "v2", MESSAGES["V2"].FromString(outer.v2), None
    except DecodeError:
        raise UnknownRequest from None
    for kind, request in outer.ListFields():
        if kind.name == "lease_grant" and (not request.id or request.ttl > LONGEST_TTL):
            return "", None, None
        if kind.name not in ("id", "header"):
            return kind.name, request, outer.header
    raise UnknownRequest


def known_requests(entries: Iterable[RaftEntry]) -> Iterator[tuple[int, str, Parsed, Parsed]]:
    """Yield the index of each entry with its `request_in`. Unknown requests are left out."""
    for entry in entries:
        with suppress(UnknownRequest):
            yield entry.number, *request_in(entry)


def lease_key(lease: int) -> bytes:
    return lease.to_bytes(8, "big", signed=True)


def lease_record(lease: int, ttl: int) -> bytes:
    return bytes(MESSAGES["Lease"](id=lease, ttl=ttl).SerializeToString())


def parts_of(kind: str, request: Parsed) -> list[Part]:
    return list(operations_in(request)) if kind == "txn" else [(0, kind, request)]


class StateMachine:
    """Changes the buckets other than that of the keys. The caller stores the changes of keys."""

    def __init__(
        self, buckets: Buckets, view: KeysBefore, compacted: int, unsure: UnsureTables | None = None
    ) -> None:
        self.buckets, self.compacted, self.unsure = buckets, compacted, unsure or UnsureTables()
        self.auth, self.members = AuthTables(buckets), MemberTables(buckets)
        self.v2_writes = 0
        self._view = view
        self._term = self._term_of_alarm = 0
        self._leases, self._alarms = buckets.setdefault(LEASES, {}), buckets.setdefault(ALARMS, {})

    def apply(self, entry: RaftEntry) -> KeyOutcome | None:
        """None if it cannot change keys. Raises UnknownRequest."""
        kind, request, header = request_in(entry)
        self._term = entry.term
        if kind in KEY_REQUESTS:
            return self._change_keys(kind, request, header)
        if kind == "lease_revoke":
            return self._revoke(request.id, header)
        try:
            self._change_tables(kind, request, header)
        except ValueError, DecodeError:
            raise UnknownRequest from None
        return None

    def _change_tables(self, kind: str, request: Parsed, header: Parsed) -> None:
        match kind:
            case "compaction":
                self._compact(request.revision)
            case "lease_grant":
                self._grant(request)
            case "lease_checkpoint":
                self._checkpoint(request.leases)
            case "alarm":
                self._alarm(request)
            case _ if kind in AUTH_CHANGES:
                self._change_auth(kind, request, header)
            case "conf_change":
                self.members.change(request)
            case "cluster_version":
                self.members.set_version(request.name)
            case "member_attributes":
                self.members.set_attributes(request)
            case "downgrade":
                self.members.set_downgrade(request)
            case "v2" if request.method in V2_WRITES:
                self.v2_writes += not request.path.startswith(b"/0/")
                self.members.put_v2(request.path, request.value)

    @property
    def _first_revision(self) -> int:
        """Return the lowest one that a request may read. It is -1 until the first compaction, which
        can be one at revision 0."""
        return self.compacted or (0 if SCHEDULED in self.buckets.get(META, ()) else NEVER)

    def _compact(self, revision: int) -> None:
        if self._has(CORRUPT) or not self._first_revision <= revision <= self._view.revision:
            return
        self.unsure.compaction = False
        if revision > self._first_revision:
            self.compacted = revision
            meta = self.buckets.setdefault(META, {})
            meta[SCHEDULED] = meta[FINISHED] = record_name(revision, 0)

    def _change_auth(self, kind: str, request: Parsed, header: Parsed) -> None:
        is_admin = self.auth.is_admin(header)
        if is_admin or self._skips_permissions:
            self.unsure.auth |= not is_admin and self._may_have_restarted
            self.auth.change(kind, request)

    @property
    def _skips_permissions(self) -> bool:
        """Before 3.6, a member checks none while there is an alarm, until it restarts."""
        return bool(self._alarms) and self.members.line < (3, 6)

    @property
    def _may_have_restarted(self) -> bool:
        """Since the alarm was raised. A single member begins a new term with each start."""
        return len(self.members) != 1 or self._term != self._term_of_alarm

    def _has(self, alarm: int) -> bool:
        return any(MESSAGES["AlarmMember"].FromString(x).alarm == alarm for x in self._alarms)

    def _alarm(self, request: Parsed) -> None:
        alarm = MESSAGES["AlarmMember"](member=request.member, alarm=request.alarm)
        if request.action == ACTIVATE and request.alarm:
            self._term_of_alarm = self._term_of_alarm if self._alarms else self._term
            self._alarms[alarm.SerializeToString()] = b""
        elif request.action == DEACTIVATE:
            self._alarms.pop(alarm.SerializeToString(), None)

    def _grant(self, request: Parsed) -> None:
        if self._alarms:
            return
        self._leases.setdefault(lease_key(request.id), lease_record(request.id, request.ttl))
        self.unsure.leases.discard(request.id)

    def _checkpoint(self, times: Iterable[Parsed]) -> None:
        """Before 3.6, etcd stores them only with an experimental flag."""
        for each in times if self.members.line >= (3, 6) else ():
            if stored := self._leases.get(lease_key(each.id)):
                lease = MESSAGES["Lease"].FromString(stored)
                lease.remaining = each.remaining
                self._leases[lease_key(each.id)] = lease.SerializeToString()

    def _revoke(self, lease: int, header: Parsed) -> KeyOutcome | None:
        if self._has(CORRUPT):
            return None
        change = OutcomeBuilder(self._view)
        if self._allows(header, self._lease_access(lease, header, change.outcome), change.outcome):
            change.delete_leased(lease)
            self._leases.pop(lease_key(lease), None)
            self.unsure.leases.discard(lease)
        if change.outcome.is_guess:
            self.unsure.leases.add(lease)
            change.outcome.deletes = [(x.key, x.key + b"\0") for x in self._view.leased(lease)[0]]
        return change.outcome

    def _change_keys(self, kind: str, request: Parsed, header: Parsed) -> KeyOutcome | None:
        parts, change = parts_of(kind, request), OutcomeBuilder(self._view)
        outcome = change.outcome
        outcome.puts = [each for _, name, each in parts if name == "put"]
        outcome.deletes = [range_of(each) for _, name, each in parts if name == "delete"]
        if not (outcome.puts or outcome.deletes) or self._is_blocked(parts, outcome):
            return outcome
        if not self._is_permitted(kind, parts, header, outcome):
            return outcome
        operations = list(change.chosen(request)) if kind == "txn" else [(kind, request)]
        if all(self._is_valid(each, change) for each in operations):
            for name, each in operations:
                if name == "put":
                    change.put(each)
                elif name == "delete":
                    change.delete(range_of(each))
        return outcome

    def _is_blocked(self, parts: Sequence[Part], outcome: KeyOutcome) -> bool:
        """By an alarm. A request that fills the database is applied, although its client gets an
        error. Older patch releases overlook nested puts."""
        if not self._alarms:
            return False
        if self._has(CORRUPT):
            return True
        depths = [depth for depth, name, _ in parts if name == "put"]
        if not depths or not self._has(NOSPACE):
            return False
        outcome.is_guess |= min(depths) > 0
        return True

    def _is_valid(self, operation: Operation, change: OutcomeBuilder) -> bool:
        name, request = operation
        if name == "put":
            return self._has_lease(request.lease, change.outcome) and change.finds_key(request)
        if name != "range" or not request.revision:
            return True
        change.outcome.is_guess |= self.unsure.revisions
        if self._first_revision <= request.revision <= self._view.revision:
            return True
        if self.unsure.compaction and NEVER <= request.revision <= self._view.revision:
            change.outcome.is_guess = True
        # Before 3.7, only the member that answers the client looks at reads.
        change.outcome.is_guess |= len(self.members) != 1 and self.members.line < (3, 7)
        return False

    def _has_lease(self, lease: int, outcome: KeyOutcome) -> bool:
        is_known = lease_key(lease) in self._leases
        if lease and (lease in self.unsure.leases or (self.unsure.all_leases and not is_known)):
            outcome.is_guess = True
            return True
        return is_known or not lease

    def _is_permitted(
        self, kind: str, parts: Sequence[Part], header: Parsed, outcome: KeyOutcome
    ) -> bool:
        """Older patch releases check less in a transaction: nothing that is nested, and of a put
        only its key."""
        if not self.auth.is_enabled and not self.unsure.auth:
            return True
        always: list[Access] = []
        newer: list[Access] = []
        for depth, name, request in parts:
            own, *further = self._access(name, request, header, outcome)
            (newer if depth else always).append(own)
            (newer if depth or (kind, name) == ("txn", "put") else always).extend(further)
        if not self._allows(header, always, outcome):
            return False
        is_allowed = self._allows(header, newer, outcome)
        outcome.is_guess |= not is_allowed and self.members.line < (3, 7)
        return is_allowed or self.members.line < (3, 5)

    def _access(
        self, name: str, request: Parsed, header: Parsed, outcome: KeyOutcome
    ) -> Iterator[Access]:
        end = b"" if name == "put" else request.range_end
        is_write = name in ("put", "delete")
        yield WRITE if is_write else READ, request.key, end
        if is_write and request.prev_kv:
            yield READ, request.key, end
        if name == "put":
            yield from self._lease_access(request.lease, header, outcome)

    def _lease_access(self, lease: int, header: Parsed, outcome: KeyOutcome) -> list[Access]:
        """Whoever uses or revokes a lease must be allowed to write all its keys."""
        if not lease or self.auth.is_admin(header):
            return []
        keys, is_sure = self._view.leased(lease)
        outcome.is_guess |= not is_sure
        return [(WRITE, each.key, b"") for each in keys]

    def _allows(self, header: Parsed, accesses: Sequence[Access], outcome: KeyOutcome) -> bool:
        names = (header.user, *self.auth.roles_of(header.user)) if self.unsure.names else ()
        is_unsure = self.unsure.auth or not self.unsure.names.isdisjoint(names)
        outcome.is_guess |= is_unsure
        if is_unsure and not self.auth.has_user(header.user):
            return True
        is_current = not accesses or self.unsure.auth or self.auth.is_current(header)
        if is_current and all(self.auth.permits(header.user, *each) for each in accesses):
            return True
        outcome.is_guess |= self._skips_permissions and self._may_have_restarted
        return self._skips_permissions
