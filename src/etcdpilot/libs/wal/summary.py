"""What etcd can read of a WAL file: it stops at the first damaged record."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, field

from etcdpilot.libs.wal.frames import (
    ENTRY,
    SNAPSHOT,
    STATE,
    intact_records,
    number,
    numbers_and_texts,
)

OF_MEMBERS = b"\x08\x01"  # how an entry begins that changes the members
LAST_ENTRIES = 64


@dataclass(slots=True)
class WalSummary:
    """The last entry and state in one file of the log, and the end of its last complete record.

    `position`: the term and the index up to which the log goes. The leader sends a snapshot instead
    of entries to a member that was down for long.
    """

    last_entry: int = 0
    unbroken_from: int = 0  # no entry is missing between this one and the last
    position: tuple[int, int] = (0, 0)
    term: int = 0
    committed: int = 0
    end: int = 0
    snapshots: list[tuple[int, int]] = field(default_factory=list)  # term, index
    changes: list[tuple[int, bytes]] = field(default_factory=list)  # index, raft's ConfChange
    requests: dict[int, bytes] = field(default_factory=dict)  # the wanted and the last entries


def read_log(content: bytes, wanted: Container[int] = ()) -> WalSummary:
    log = WalSummary()
    for end, kind, data in intact_records(content):
        log.end = end
        if kind == ENTRY:
            index = number(data, 3)
            if not log.unbroken_from <= index <= log.last_entry + 1 or not log.last_entry:
                log.unbroken_from = index
            log.last_entry = index
            log.position = (number(data, 2), log.last_entry)
            if data.startswith(OF_MEMBERS):
                change = numbers_and_texts(data).get(4)
                log.changes += [(index, change)] if isinstance(change, bytes) else []
            else:
                log.requests[index] = data
            if index - LAST_ENTRIES not in wanted:
                log.requests.pop(index - LAST_ENTRIES, None)
        elif kind == SNAPSHOT:
            log.snapshots.append((number(data, 2), number(data, 1)))
            log.position = max(log.position, log.snapshots[-1])
        elif kind == STATE:
            log.term, log.committed = number(data, 1), number(data, 3)
    return log
