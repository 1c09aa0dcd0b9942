"""Damages the files in the data directory of a member."""

from __future__ import annotations

import struct
from pathlib import Path


def overwrite(path: Path, offset: int, content: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(content)


def cross_link(member: Path) -> None:
    """Two entries of each large branch page point to the same page."""
    database = member / "snap/db"
    raw = database.read_bytes()
    for at in range(8192, len(raw), 4096):
        number, kind, entries = struct.unpack_from("<QHH", raw, at)
        if (number, kind) == (at // 4096, 1) and entries > 6:
            overwrite(database, at + 104, raw[at + 120 : at + 128])


def wal_of(member: Path) -> Path:
    return next(member.glob("wal/*.wal"))
