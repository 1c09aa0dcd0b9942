"""Tells what the entries of a raft log do: change keys, change something else, or nothing."""

from collections.abc import Iterator, Mapping

from etcdpilot.libs.replay.machine import (
    AUTH_CHANGES,
    KEY_REQUESTS,
    V2_WRITES,
    UnknownRequest,
    parts_of,
    request_in,
)
from etcdpilot.libs.wal.entries import RaftEntry

WRITES = (*KEY_REQUESTS, "lease_revoke")  # each makes at most one revision
UNKNOWN_KIND = "unknown"
WITHOUT_REVISION = (*AUTH_CHANGES, "v2", UNKNOWN_KIND)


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
