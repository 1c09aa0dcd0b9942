"""Makes a WAL for tests."""

from __future__ import annotations

from google_crc32c import extend

from etcdpilot.libs.varint import varint


def framed(kind: int, checksum: int, data: bytes) -> bytes:
    record = b"".join(
        (b"\x08", varint(kind), b"\x10", varint(checksum), b"\x1a", varint(len(data)), data)
    )
    padding = -len(record) % 8
    frame = len(record) | (0x80 | padding) << 56 if padding else len(record)
    return frame.to_bytes(8, "little") + record + bytes(padding)


def log_of(*records: tuple[int, bytes]) -> bytes:
    """A file of the write-ahead log with these types and data."""
    content, checksum = b"", 0
    for kind, data in records:
        checksum = extend(checksum, data)
        content += framed(kind, checksum, data)
    return content + bytes(64)
