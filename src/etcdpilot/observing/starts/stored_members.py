"""The member list as raft's own files have it: a snapshot, and the changes in the WAL after it.

etcd before 3.6 goes by these. Its database may still list members that a restore or
`--force-new-cluster` has dropped. Both files keep members as JSON. Source:
server/etcdserver/api/membership of etcd.
"""

import json
from collections.abc import Iterable
from copy import replace
from typing import Any

from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.records import fields
from etcdpilot.model.etcd.answers import MemberEntry

REMOVE, UPDATE = 1, 2  # types of raft's ConfChange; the others add or promote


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
