"""How far a write-ahead log goes, also behind a damaged record, where etcd stops reading."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from etcdpilot.hosts.wal import ENTRY, number, numbers_and_texts, read_log, records
from etcdpilot.model.state.old_logs import LogEnd

SECTOR = 512
# A record begins with its type and the tag of its checksum.
RECORD = re.compile(rb"\x08[\x01-\x05]\x10")


def log_end(directory: Path) -> LogEnd:
    """The last entry that the log has, whether or not etcd can read it."""
    position, is_certain = (0, 0), True
    for path in sorted(directory.glob("*.wal"), reverse=True):
        content = path.read_bytes()
        log = read_log(content)
        later = last_entry_after(content, log.end)
        position = max(position, log.position, later)
        # Without a later entry, the damaged record may be one.
        is_certain &= any(later) or ends_properly(content, log.end)
        if log.last_entry or any(later):
            break
    return LogEnd(*position, is_certain=is_certain and any(position))


def last_entry_after(content: bytes, damaged: int) -> tuple[int, int]:
    """Its term and index; zeros if no entry follows the record at the offset `damaged`."""
    entries = (
        (number(data, 2), number(data, 3))
        for fields in map(numbers_and_texts, records_after(content, damaged))
        if fields.get(1) == ENTRY and isinstance(data := fields.get(3), bytes)
    )
    return max(entries, default=(0, 0))


def records_after(content: bytes, damaged: int) -> Iterator[bytes]:
    """Found by their form, because each checksum continues that of the record before."""
    end = damaged + 8
    for match in RECORD.finditer(content, end):
        frame = match.start() - 8
        if frame >= end and frame % 8 == 0 and (found := next(records(content, frame), None)):
            end, record = found
            yield record


def ends_properly(content: bytes, end: int) -> bool:
    """Whether nothing follows the offset `end`, or only a record that a crash has cut off. That one
    was never acknowledged. Like etcd, this recognizes it by a sector that was not written."""
    written = len(content.rstrip(b"\0"))
    if written <= end:
        return True
    record_end = end + 8 + int.from_bytes(content[end : end + 7], "little")
    return -(-written // SECTOR) * SECTOR < record_end or len(content) < record_end


def is_torn(content: bytes, end: int, file_size: int) -> bool:
    """Whether etcd takes the offset `end` for the end of the log, and goes on: the record there is
    missing, or has a sector that was not written."""
    start, length = end + 8, int.from_bytes(content[end : end + 7], "little")
    if start + length > file_size:
        return not any(last_entry_after(content, end))
    borders = (start, *range(start - start % SECTOR + SECTOR, start + length, SECTOR))
    sectors = (content[at:until] for at, until in pairwise((*borders, start + length)))
    return not all(map(any, sectors))


def has_all_entries_after(directory: Path, index: int) -> bool:
    """Whether the log has every entry from the one after `index` to its end. It has a gap where the
    leader has sent a snapshot instead."""
    needed = 0  # the first entry of the later files
    for path in sorted(directory.glob("*.wal"), reverse=True):
        log = read_log(path.read_bytes())
        if log.last_entry + 1 < needed or (not needed and log.position[1] > log.last_entry):
            return False
        if not log.last_entry:
            continue
        if log.unbroken_from <= index + 1:
            return True
        needed = log.unbroken_from
    return False
