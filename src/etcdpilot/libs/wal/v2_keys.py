"""Finds the keys that clients have written through the v2 API. Only raft's files have them."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from etcdpilot.libs.wal.entries import WalEntries
from etcdpilot.libs.wal.frames import numbers_and_texts

# A request begins with its ID (1) and its method (2). Clients' paths (3) are below /1.
REQUEST = re.compile(rb"\x08[\x80-\xff]*[\x00-\x7f]\x12.(PUT|POST|DELETE)\x1a.{1,2}/1/", re.DOTALL)


def v2_keys_in(store: bytes | None, wal: Path, after: int) -> set[str]:
    """Apply the entries `after` a raft snapshot to its `store`. Conditions and TTLs are ignored."""
    root = json.loads(store).get("Root") if store else None
    keys = {each for each in leaves(root or {}) if each.startswith("/1/")}
    log = WalEntries(wal) if wal.is_dir() else None
    for entry in log.between(after, log.last) if log else ():
        if request := REQUEST.match(entry.data):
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
