"""Completes the buckets other than the keys, so that etcd can work with the result."""

from etcdpilot.libs.replay.auth_requests import (
    AUTH,
    AUTH_REVISION,
    ROLES,
    ROOT,
    USERS,
    AuthTables,
    Buckets,
)
from etcdpilot.libs.replay.machine import ALARMS, LEASES, known_requests, lease_key, lease_record
from etcdpilot.libs.replay.member_requests import CLUSTER, MEMBERS, REMOVED, MemberTables
from etcdpilot.libs.salvage.database import INDEX, TERM, SalvagedState
from etcdpilot.libs.salvage.revision_history import RecordHistory
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.mvcc import FINISHED, META, SCHEDULED
from etcdpilot.libs.wal.entries import WalEntries

ASSUMED_TTL = 3600
EVERY_DATABASE_HAS = (ALARMS, AUTH, ROLES, USERS, CLUSTER, LEASES, MEMBERS, REMOVED, META)


def restore_leases(
    history: RecordHistory, state: SalvagedState, wal: WalEntries | None, of_base: Buckets
) -> None:
    """A lease that a key has exists. The base or the WAL may know its TTL."""
    if LEASES not in state.damaged_tables or state.gaps:
        return
    table, known = state.tables[LEASES], dict(of_base.get(LEASES, {}))
    for _, kind, request, _ in known_requests(wal.between(0, state.index) if wal else ()):
        if kind == "lease_grant":
            known.setdefault(lease_key(request.id), lease_record(request.id, request.ttl))
        elif kind == "lease_revoke":
            known.pop(lease_key(request.id), None)
    for key in known.keys() & set(map(lease_key, history.leases_in_use())):
        table.setdefault(key, known[key])


def finished_tables(
    history: RecordHistory, state: SalvagedState, of_base: Buckets
) -> tuple[Buckets, list[str]]:
    """The buckets other than the keys, and notes about them. Compacts the history: revisions that
    lack changes must not be read or watched."""
    tables, notes = state.tables, []
    for name in EVERY_DATABASE_HAS:
        tables.setdefault(name, {})
    for name in {AUTH, USERS, ROLES}.intersection(state.damaged_tables):
        tables[name] = of_base.get(name, {}) | tables[name]
    auth = AuthTables(tables)
    if auth.is_enabled and not auth.has_user(ROOT):
        auth.switch(on=False)  # nobody could add users, or turn it off
        notes.append(
            "Authentication was on, but the user root is lost. It is OFF in the salvaged data. "
            "A restore with a cluster file that has `auth` enables it again before any member starts."
        )
    if missing := [x for x in history.leases_in_use() if lease_key(x) not in tables[LEASES]]:
        for each in missing:
            tables[LEASES][lease_key(each)] = lease_record(each, ASSUMED_TTL)
        notes.append(
            f"Leases of keys that were not found: {len(missing)}. "
            f"They expire {ASSUMED_TTL} s after the restore, unless they are renewed."
        )
    incomplete = [x.last_revision for x in state.gaps if x.first[0] <= state.revision]
    state.scheduled = max(state.scheduled, min(max(incomplete, default=0), state.revision - 1))
    if state.scheduled > state.finished or state.gaps:
        history.compact(state.scheduled)
    tables[AUTH][AUTH_REVISION] = auth.revision.to_bytes(8, "big")
    set_progress(tables, state)
    return tables, notes


def set_progress(tables: Buckets, state: SalvagedState) -> None:
    """Releases before 3.5 store no term and no voters, and those before 3.6 no storage version."""
    meta, members = tables[META], MemberTables(tables)
    meta[INDEX] = state.index.to_bytes(8, "big")
    if state.scheduled:
        meta[SCHEDULED] = meta[FINISHED] = record_name(state.scheduled, 0)
    if TERM in meta or members.line >= (3, 5):
        meta[TERM] = state.term.to_bytes(8, "big")
        meta[b"confState"] = members.conf_state()
    if members.line >= (3, 6):
        meta.setdefault(b"storageVersion", b"%d.%d.0" % members.line)
