"""Makes a WAL for tests."""

from __future__ import annotations

from google_crc32c import extend

from etcdpilot.libs.varint import varint


def log_of(*records: tuple[int, bytes]) -> bytes:
    """A file of the write-ahead log with these types and data."""
    content, checksum = b"", 0
    for kind, data in records:
        checksum = extend(checksum, data)
        parts = (b"\x08", varint(kind), b"\x10", varint(checksum), b"\x1a", varint(len(data)))
        record = b"".join((*parts, data))
        padding = -len(record) % 8
        frame = len(record) | ((0x80 | padding) << 56 if padding else 0)
        content += frame.to_bytes(8, "little") + record + bytes(padding)
    return content + bytes(64)
