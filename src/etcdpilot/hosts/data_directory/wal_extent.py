"""How far a write-ahead log goes, also behind a damaged record, where etcd stops reading."""

from pathlib import Path

from etcdpilot.libs.wal.frames import ENTRY, ends_properly, last_entry_after
from etcdpilot.libs.wal.segment import WalSegment
from etcdpilot.libs.wal.summary import summary_of
from etcdpilot.model.state.restore_record import LogEnd


def log_end(directory: Path) -> LogEnd:
    """The last entry that the log has, whether or not etcd can read it."""
    position, is_certain = (0, 0), True
    for path in sorted(directory.glob("*.wal"), reverse=True):
        segment = WalSegment(path)
        log = summary_of(segment.records())
        later = (0, 0)
        if not segment.is_blank_from(log.end):
            content = path.read_bytes()
            later = last_entry_after(content, log.end)
            # Without a later entry, the damaged record may be one.
            is_certain &= any(later) or ends_properly(content, log.end)
            del content  # before the next file is read
        position = max(position, log.position, later)
        if log.last_entry or any(later):
            break
    return LogEnd(*position, is_certain=is_certain and any(position))


def has_entry(directory: Path) -> bool:
    """Tell whether these files have an intact entry, so that `log_end` needs no earlier ones."""
    segments = map(WalSegment, directory.glob("*.wal"))
    return any(kind == ENTRY for each in segments for _, kind, _ in each.records())
