"""The records of a WAL file. Every reader of the WAL takes them from here.

A frame is eight bytes, with the record's length in the lower seven and its padding in the highest.
The record follows, a protobuf message with type (1), checksum (2) and data (3). The types are
metadata 1, entry 2, state 3, checksum 4 and snapshot 5. Each checksum continues that of the record
before. After the last record, the file is filled with zeros. Source: server/storage/wal of etcd,
unchanged from 3.4 to 3.7.
"""

import re
from collections.abc import Iterable, Iterator
from itertools import pairwise

from google_crc32c import extend

from etcdpilot.libs.varint import read_varint

METADATA, ENTRY, STATE, CHECKSUM, SNAPSHOT = 1, 2, 3, 4, 5
SECTOR = 512
ZEROS = bytes(1 << 16)
# A record begins with its type and the tag of its checksum.
RECORD = re.compile(rb"\x08[\x01-\x05]\x10")


def records(head: bytes, at: int = 0) -> Iterator[tuple[int, bytes]]:
    """Each complete record at the beginning of a WAL file, with the offset after its padding."""
    while at + 8 <= len(head):
        frame = int.from_bytes(head[at : at + 8], "little")
        size, padding = frame & 0x00FF_FFFF_FFFF_FFFF, (frame >> 56) & 0x7
        record = head[at + 8 : at + 8 + size]
        if not 0 < size == len(record):
            return
        at += 8 + size + padding
        yield at, record


def intact_records(
    content: bytes, at: int = 0, checksum: int = 0
) -> Iterator[tuple[int, int, bytes]]:
    """End, type and data of each record from the offset `at` to the first one whose
    checksum is wrong. `checksum` is that of the record before."""
    return while_intact(records(content, at), checksum)


def while_intact(
    framed: Iterable[tuple[int, bytes]], checksum: int = 0
) -> Iterator[tuple[int, int, bytes]]:
    """Check and unpack what `records` yields, up to the first wrong checksum."""
    for end, record in framed:
        fields = numbers_and_texts(record)
        kind, written, data = fields.get(1), fields.get(2, 0), fields.get(3, b"")
        if not (isinstance(kind, int) and isinstance(written, int) and isinstance(data, bytes)):
            return
        if written >> 32 or (kind != CHECKSUM and extend(checksum, data) != written):
            return
        checksum = written
        yield end, kind, data


def records_after(content: bytes, damaged: int) -> Iterator[tuple[int, bytes]]:
    """As `records`, after the one at the offset `damaged`. They are found by their form, and are
    not checked."""
    end = damaged + 8
    while match := RECORD.search(content, end + 8):
        frame = match.start() - 8
        if frame % 8 == 0 and (found := next(records(content, frame), None)):
            end = found[0]
            yield found
        else:
            end = frame + 1


def last_entry_after(content: bytes, damaged: int) -> tuple[int, int]:
    """Its term and index; zeros if no entry follows the record at the offset `damaged`."""
    entries = (
        (number(data, 2), number(data, 3))
        for fields in (numbers_and_texts(each) for _, each in records_after(content, damaged))
        if fields.get(1) == ENTRY and isinstance(data := fields.get(3), bytes)
    )
    return max(entries, default=(0, 0))


def is_blank(content: bytes, start: int = 0) -> bool:
    """Tell whether only zeros follow. Comparing pieces is much faster than `bytes.count`."""
    offsets = range(start, len(content), len(ZEROS))
    return all(ZEROS.startswith(content[at : at + len(ZEROS)]) for at in offsets)


def ends_properly(content: bytes, end: int) -> bool:
    """Whether nothing follows the offset `end`, or only a record that a crash has cut off. That one
    was never acknowledged. Like etcd, this recognizes it by a sector that was not written."""
    if is_blank(content, end):
        return True
    written = len(content.rstrip(b"\0"))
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


def number(message: bytes, key: int) -> int:
    found = numbers_and_texts(message).get(key, 0)
    return found if isinstance(found, int) else 0


def numbers_and_texts(message: bytes) -> dict[int, int | bytes]:
    """The last value of each varint and bytes field, up to the first one that cannot be read."""
    found: dict[int, int | bytes] = {}
    at = 0
    while at < len(message):
        key, at = read_varint(message, at, None)
        number, kind = key >> 3, key & 7
        if kind == 0:
            found[number], at = read_varint(message, at, None)
        elif kind == 2:
            size, at = read_varint(message, at, None)
            found[number] = message[at : at + size]
            at += size
        else:
            break
    return found
