"""Explains which permission a user lacks when etcd refuses a call."""

from __future__ import annotations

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


def explain_refusal(call: str, text: str) -> tuple[str, str]:
    """What happened and what to do. `text` is etcd's message."""
    if "user name is empty" in text:
        return (
            "This cluster has users, and no user was given.",
            "Log in as a user, or use a client certificate with the name of a user as its common name.",
        )
    if "authentication failed" in text:
        return (
            "etcd does not accept the name of the user or the password.",
            "Check both. Names are case-sensitive.",
        )
    if "user name not found" in text:
        return (
            "This cluster has users, and none has the name in the client certificate.",
            "Log in as a user, or use a client certificate with the name of a user as its common name.",
        )
    if access := KEY_PERMISSIONS.get(call):
        return (
            f"The etcd user may not {access} these keys.",
            f"The user needs a role with the permission to {access} them.",
        )
    return (
        f"The etcd user may not {PURPOSES.get(call, f'call {call}')}.",
        "The user needs the role root.",
    )
