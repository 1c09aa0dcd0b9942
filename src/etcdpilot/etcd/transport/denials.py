"""Explains which permission a user lacks when etcd refuses a call."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdpilot.etcd.keys import prefix_end
from etcdpilot.model.sentences import printable

MOST_NAMED = 5
LOG_IN = "Log in as a user, or use a client certificate with the name of a user as its common name."

# Calls that a role can allow for some keys. All others that are refused need the role root.
KEY_PERMISSIONS = {
    "KV/Range": "read",
    "KV/Put": "write",
    "KV/DeleteRange": "write",
    "KV/Txn": "write",
    "Watch/Watch": "read",
    "Lease/LeaseRevoke": "write",
    "Lease/LeaseTimeToLive": "read",
}

PURPOSES = {
    "Maintenance/Snapshot": "take a backup",
    "Maintenance/Status": "see the state of a member",
    "Maintenance/Defragment": "defragment a member",
    "Maintenance/HashKV": "compare the data of the members",
    "Maintenance/MoveLeader": "move the leadership",
    "KV/Compact": "compact the history",
    "Cluster/MemberList": "see the members",
    "Cluster/MemberAdd": "add members",
    "Cluster/MemberRemove": "remove members",
}


def explain_refusal(call: str, text: str, request: object = None) -> tuple[str, str]:
    """What happened and what to do. `text` is etcd's message."""
    if "user name is empty" in text:
        return "This cluster has users, and no user was given.", LOG_IN
    if "authentication failed" in text:
        return (
            "etcd does not accept the name of the user or the password.",
            "Check both. Names are case-sensitive.",
        )
    if "user name not found" in text:
        return "This cluster has users, and none has the name in the client certificate.", LOG_IN
    if access := KEY_PERMISSIONS.get(call):
        keys = list(dict.fromkeys(keys_in(request))) or ["these keys"]
        named = ", ".join(keys[:MOST_NAMED]) + ", …" * (len(keys) > MOST_NAMED)
        which = f"at least one of {named}" if keys[1:] else named  # etcd does not say which
        access = "read or write" if call == "KV/Txn" else access
        return (
            f"The etcd user may not {access} {which}.",
            f"The user needs a role with the permission to {access} there.",
        )
    return (
        f"The etcd user may not {PURPOSES.get(call, f'call {call}')}.",
        "The user needs the role root.",
    )


def keys_in(request: Any) -> Iterator[str]:
    """Name the keys of a request, and of all parts of a transaction."""
    key, end = getattr(request, "key", b""), getattr(request, "range_end", b"")
    if hasattr(request, "compare"):
        operations = (
            x for each in (*request.success, *request.failure) for _, x in each.ListFields()
        )
        for part in (*request.compare, *operations):
            yield from keys_in(part)
    elif key in (b"", b"\0") and end == b"\0":
        yield "all keys"
    elif end:
        yield f"the keys {'below' if end == prefix_end(key) else 'from'} {printable(key)}"
    elif key:
        yield printable(key)
