"""Changes the WAL of a copied data directory, so that etcd applies all of it."""

from __future__ import annotations

from pathlib import Path

from google_crc32c import extend

from etcdpilot.libs.wal.frames import (
    SNAPSHOT,
    STATE,
    encoded,
    framed,
    number,
    numbers_and_texts,
    records,
)
from etcdpilot.libs.wal.summary import WalSummary, read_log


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
