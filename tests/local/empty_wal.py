"""Creates the WAL of a member that was killed during its first start: it has the IDs of the member
and the cluster, but no entries."""

from __future__ import annotations

from pathlib import Path

from etcdpilot.libs.wal.frames import numbers_and_texts, records
from etcdpilot.libs.wal.head import is_blank

ENTRY, STATE = 2, 3


def remove_wal_entries(data: Path) -> None:
    """Remove all entries from the first WAL file of a data directory, if it has one."""
    for path in (data / "member" / "wal").glob("*.wal"):
        content = path.read_bytes()
        ends = [0]
        for end, record in records(content):
            if numbers_and_texts(record).get(1) in (ENTRY, STATE):
                break
            ends.append(end)
        path.write_bytes(content[: ends[-1]] + bytes(len(content) - ends[-1]))
        assert is_blank(path.read_bytes()[:256])
