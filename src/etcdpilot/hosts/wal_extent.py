"""How far a write-ahead log goes, also behind a damaged record, where etcd stops reading."""

from pathlib import Path

from etcdpilot.libs.wal.frames import ends_properly, last_entry_after
from etcdpilot.libs.wal.summary import read_log
from etcdpilot.model.state.old_logs import LogEnd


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
        del content  # before the next file is read
    return LogEnd(*position, is_certain=is_certain and any(position))
