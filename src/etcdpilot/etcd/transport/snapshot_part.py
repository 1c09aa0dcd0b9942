"""Parses one answer of a snapshot stream without protobuf, which copies all data and makes
snapshots slow.

The fields of etcdserverpb.SnapshotResponse: header 1, remaining_bytes 2, blob 3, version 4 (3.6 and
later).
"""

from __future__ import annotations

from dataclasses import dataclass

from etcdpilot.libs.varint import read_varint

REMAINING, BLOB, VERSION = 2, 3, 4


class NotAnAnswer(ValueError):
    """The bytes are not a protobuf message."""


@dataclass(frozen=True, slots=True)
class SnapshotPart:
    """A piece of the file, the size of the rest, and the storage version if the server reports
    it."""

    blob: memoryview
    remaining: int
    version: str

    @classmethod
    def read(cls, message: bytes) -> SnapshotPart:
        """Parse an answer. The blob is a view of `message`, not a copy. Raises NotAnAnswer."""
        view, at, end = memoryview(message), 0, len(message)
        blob, remaining, version = view[:0], 0, ""
        while at < end:
            tag, at = read_varint(message, at, NotAnAnswer)
            value, at = read_varint(message, at, NotAnAnswer)
            match tag >> 3, tag & 7:
                case field, 2:  # bytes
                    content, at = view[at : at + value], at + value
                    if at > end:
                        raise NotAnAnswer(f"field {field} is longer than its message")
                    if field == BLOB:
                        blob = content
                    elif field == VERSION:
                        version = bytes(content).decode("utf-8", errors="replace")
                case field, 0:  # a number
                    remaining = value if field == REMAINING else remaining
                case field, kind:
                    raise NotAnAnswer(f"field {field} is of wire type {kind}")
        return cls(blob, remaining, version)
