"""Reads from a write-ahead log to which member and cluster it belongs, and whether it has entries:
a member that is killed during its first start leaves a log without any.

A frame is eight bytes, with the record's length in the lower seven and its padding in the highest.
The record follows, a protobuf message with type (1), checksum (2) and data (3). The types are
metadata 1, entry 2, state 3, checksum 4 and snapshot 5. The data of the metadata are the IDs of the
member (1) and the cluster (2). After the last record, the file is filled with zeros. Source:
server/storage/wal of etcd, unchanged from 3.4 to 3.7.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from google_crc32c import extend

HEAD = 256  # enough bytes of a file: those before the first entry are about 80
METADATA, ENTRY, STATE, CHECKSUM, SNAPSHOT = 1, 2, 3, 4, 5
BEFORE_ENTRIES = (METADATA, CHECKSUM, SNAPSHOT)
OF_MEMBERS = b"\x08\x01"  # how an entry begins that changes the members


def owner(head: bytes) -> tuple[str, str]:
    """The IDs of the member and the cluster in hex, from the beginning of a WAL file; or empty
    texts."""
    for _, record in records(head):
        found = numbers_and_texts(record)
        if found.get(1) == METADATA and isinstance(data := found.get(3), bytes):
            ids = numbers_and_texts(data)
            return hexadecimal(ids.get(1)), hexadecimal(ids.get(2))
    return "", ""


def is_blank(head: bytes) -> bool:
    """Whether the first WAL file contains only the IDs: no entry, no vote and no term."""
    found = list(records(head))
    kinds = [numbers_and_texts(record).get(1) for _, record in found]
    end = found[-1][0] if found else 0
    return (
        METADATA in kinds
        and all(kind in BEFORE_ENTRIES for kind in kinds)
        and not any(head[end : end + 8])
    )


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


def commit_all(directory: Path) -> tuple[int, int]:
    """Mark all entries in the log of a copied data directory as committed. Returns the term and the
    index of the last entry. Both are 0 without a log.

    A member records that an entry is committed only some time after the client got its answer.
    After a crash, the last acknowledged writes are therefore in the log, but not marked as
    committed, and an etcd that starts alone (`--force-new-cluster`) would drop them. A new leader
    of a cluster commits such entries too.
    """
    files = sorted(directory.glob("*.wal"))
    last_entry, position, tail = 0, (0, 0), WalSummary()
    for path in reversed(files):
        log = read_log(path.read_bytes())
        if path == files[-1]:
            tail = log
        last_entry, position = log.last_entry, max(position, log.position)
        if last_entry:
            break
    if not last_entry:
        return position
    committed = encoded(max(last_entry, tail.committed))
    data = b"".join((b"\x08", encoded(tail.term), b"\x10", encoded(tail.vote), b"\x18", committed))
    size = files[-1].stat().st_size
    with files[-1].open("r+b") as file:
        file.truncate(tail.end)  # what follows was not written completely, or is damaged
        file.seek(tail.end)
        file.write(framed(STATE, extend(tail.checksum, data), data))
        file.truncate(max(size, file.tell() + 8))
    return position


def forget_snapshots_after(directory: Path, index: int) -> None:
    """Remove the records of later snapshots from the log of a copied data directory. Only intact
    records are written again, each with a new checksum, which continues that of the one before."""
    checksum: int | None = None
    for path in sorted(directory.glob("*.wal")):
        content, kept = path.read_bytes(), []
        for _, record in records(content[: read_log(content).end]):
            kind, data = number(record, 1), numbers_and_texts(record).get(3, b"")
            assert isinstance(data, bytes)
            if kind == SNAPSHOT and number(data, 1) > index:
                continue
            checksum = number(record, 2) if checksum is None else extend(checksum, data)
            kept.append(framed(kind, checksum, data))
        path.write_bytes(b"".join(kept))


def framed(kind: int, checksum: int, data: bytes) -> bytes:
    record = b"".join(
        (b"\x08", encoded(kind), b"\x10", encoded(checksum), b"\x1a", encoded(len(data)), data)
    )
    padding = -len(record) % 8
    frame = len(record) | (0x80 | padding) << 56 if padding else len(record)
    return frame.to_bytes(8, "little") + record + bytes(padding)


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
    vote: int = 0
    committed: int = 0
    checksum: int = 0
    end: int = 0
    snapshots: list[tuple[int, int]] = field(default_factory=list)  # term, index
    changes: list[tuple[int, bytes]] = field(default_factory=list)  # index, raft's ConfChange


def read_log(content: bytes) -> WalSummary:
    log = WalSummary()
    for end, record in records(content):
        fields = numbers_and_texts(record)
        kind, checksum, data = fields.get(1), fields.get(2, 0), fields.get(3, b"")
        if not (isinstance(checksum, int) and isinstance(data, bytes)):
            break  # damaged
        if kind == CHECKSUM:
            log.checksum = checksum
        elif extend(log.checksum, data) != checksum:
            break
        else:
            log.checksum = checksum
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
        elif kind == SNAPSHOT:
            log.snapshots.append((number(data, 2), number(data, 1)))
            log.position = max(log.position, log.snapshots[-1])
        elif kind == STATE:
            log.term, log.vote, log.committed = number(data, 1), number(data, 2), number(data, 3)
    return log


def number(message: bytes, key: int) -> int:
    found = numbers_and_texts(message).get(key, 0)
    return found if isinstance(found, int) else 0


def encoded(value: int) -> bytes:
    """As a varint."""
    found = bytearray()
    while value > 0x7F:
        found.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes((*found, value))


def hexadecimal(number: int | bytes | None) -> str:
    return f"{number:x}" if isinstance(number, int) else ""


def numbers_and_texts(message: bytes) -> dict[int, int | bytes]:
    """The last value of each varint and bytes field, up to the first one that cannot be read."""
    found: dict[int, int | bytes] = {}
    at = 0
    while at < len(message):
        key, at = varint(message, at)
        number, kind = key >> 3, key & 7
        if kind == 0:
            found[number], at = varint(message, at)
        elif kind == 2:
            size, at = varint(message, at)
            found[number] = message[at : at + size]
            at += size
        else:
            break
    return found


def varint(message: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while at < len(message) and shift < 64:
        byte = message[at]
        value |= (byte & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if byte < 0x80:
            break
    return value & 0xFFFF_FFFF_FFFF_FFFF, at
