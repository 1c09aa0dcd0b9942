"""Reads what the entries of a raft log do, and the member list that follows from them."""

import json
from collections.abc import Iterable, Iterator, Mapping
from copy import replace
from typing import Any

from etcdpilot.libs.replay.machine import (
    AUTH_CHANGES,
    KEY_REQUESTS,
    V2_WRITES,
    UnknownRequest,
    parts_of,
    request_in,
)
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.key_records import fields
from etcdpilot.libs.wal.entries import RaftEntry
from etcdpilot.model.etcd.answers import MemberEntry

WRITES = (*KEY_REQUESTS, "lease_revoke")  # each makes at most one revision
UNKNOWN_KIND = "unknown"
WITHOUT_REVISION = (*AUTH_CHANGES, "v2", UNKNOWN_KIND)

REMOVE, UPDATE = 1, 2  # types of raft's ConfChange; the others add or promote


def kind_of(data: bytes) -> str:
    """Before 3.6, members publish their names in the v2 store, and /health reads it."""
    try:
        kind, request, _ = request_in(RaftEntry(0, 0, False, data))
    except UnknownRequest:
        return UNKNOWN_KIND
    if kind == "v2" and (request.path.startswith(b"/0/") or request.method not in V2_WRITES):
        return ""
    return kind


def is_write(data: bytes) -> bool:
    """Tell whether it changes data. Elections, logins and lists of alarms also take an entry."""
    return kind_of(data) in (*WRITES, "lease_grant", *WITHOUT_REVISION)


def writes_in(requests: Mapping[int, bytes]) -> Iterator[tuple[int, tuple[bytes, ...]]]:
    """Yield the index of each write, and the keys that it puts in any branch of a transaction."""
    for index, data in sorted(requests.items()):
        try:
            kind, request, _ = request_in(RaftEntry(index, 0, False, data))
            if kind in WRITES:
                parts = parts_of(kind, request)
                yield index, tuple(each.key for _, verb, each in parts if verb == "put")
        except UnknownRequest:
            yield index, ()


def ends_with_keys(small: Mapping[int, bytes], committed: int, applied: int) -> bool:
    """Tell whether the newest keys of a database stand for all that its log has committed.

    Users, roles, leases and v2 keys have no revision, so another history can have the same keys
    without them. `small`: the last entries, except large ones, which count as writes of keys.
    """
    kinds = {at: kind_of(data) for at, data in small.items() if at <= committed}
    if any(each in WITHOUT_REVISION for each in kinds.values()):
        return False
    last = committed
    while last in kinds and kinds[last] not in (*WRITES, "lease_grant"):
        last -= 1
    return last <= applied and kinds.get(last) != "lease_grant"


# The member list as raft's own files have it: a snapshot, and the changes in the WAL after it.
#
# etcd before 3.6 goes by these. Its database may still list members that a restore or
# `--force-new-cluster` has dropped. Both files keep members as JSON. Source:
# server/etcdserver/api/membership of etcd.


def logged_members(v2_store: bytes | None, changes: Iterable[bytes]) -> tuple[MemberEntry, ...]:
    """`v2_store`: the data of the snapshot, or None if the changes begin with the cluster. Empty if
    something cannot be read."""
    try:
        members = {} if v2_store is None else members_in(json.loads(v2_store))
        for change in changes:
            apply_change(members, dict(fields(change)))
    except Corrupt, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return ()
    return tuple(members.values())


def members_in(store: Any) -> dict[int, MemberEntry]:
    members = {}
    for name, node in store["Root"]["Children"]["0"]["Children"]["members"]["Children"].items():
        parts = [json.loads(each["Value"]) for each in node["Children"].values()]
        members[int(name, 16)] = entry_of(
            int(name, 16), {k: v for x in parts for k, v in x.items()}
        )
    return members


def apply_change(members: dict[int, MemberEntry], change: dict[int, Any]) -> None:
    """The WAL also has the changes that etcd has rejected, such as a peer URL that was taken."""
    kind, number = change.get(2, 0), change[3]
    if kind == REMOVE:
        members.pop(number, None)
        return
    described = json.loads(bytes(change[4]))
    entry = entry_of(number, described)
    taken = {url for each in members.values() if each.id != number for url in each.peer_urls}
    if described.get("isPromote") and number in members:
        members[number] = replace(members[number], is_learner=False)
    elif not entry.peer_urls or taken.intersection(entry.peer_urls):
        return
    elif kind != UPDATE:
        members.setdefault(number, entry)
    elif number in members:
        members[number] = replace(members[number], peer_urls=entry.peer_urls)


def entry_of(number: int, described: dict[str, Any]) -> MemberEntry:
    return MemberEntry(
        number,
        str(described.get("name") or ""),
        tuple(map(str, described.get("peerURLs") or ())),
        tuple(map(str, described.get("clientURLs") or ())),
        bool(described.get("isLearner")),
    )
