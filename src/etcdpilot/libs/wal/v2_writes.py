"""Finds the keys that clients have written through the v2 API. Only raft's files have them."""

import json
import re
from collections.abc import Iterator
from typing import Any

from etcdpilot.libs.wal.entries import WalEntries
from etcdpilot.libs.wal.frames import numbers_and_texts

# A request begins with its ID (1) and its method (2). Clients' paths (3) are below /1.
REQUEST = re.compile(rb"\x08[\x80-\xff]*[\x00-\x7f]\x12.(PUT|POST|DELETE)\x1a.{1,2}/1/", re.DOTALL)
HEAD = 96  # bytes of an entry: enough for its own fields and for that beginning


def v2_keys_in(store: bytes | None, log: WalEntries | None, after: int) -> set[str]:
    """Apply the entries `after` a raft snapshot to its `store`. Conditions and TTLs are ignored."""
    root = json.loads(store).get("Root") if store else None
    keys = {each for each in leaves(root or {}) if each.startswith("/1/")}
    if log is None:
        return keys
    for head in log.between(after, log.last, cut_at=HEAD):
        if request := REQUEST.match(head.data):
            (entry,) = log.between(head.number - 1, head.number)
            fields = numbers_and_texts(entry.data)
            path = fields[3].decode(errors="replace") if isinstance(fields[3], bytes) else ""
            if request[1] == b"DELETE":
                keys = {each for each in keys if not f"{each}/".startswith(f"{path}/")}
            elif not fields.get(5):  # a directory
                keys.add(path if request[1] == b"PUT" else f"{path}/{entry.number}")
    return keys


def leaves(node: dict[str, Any]) -> Iterator[str]:
    if node.get("Children") is None:
        yield node.get("Path", "")
    for child in (node.get("Children") or {}).values():
        yield from leaves(child)
