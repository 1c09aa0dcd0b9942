"""Bounds a log to which a running process appends."""

import os
from pathlib import Path

from etcdpilot.files.file_locks import open_handle

LARGEST, KEPT = 16 << 20, 4 << 20


def trim_log(path: Path) -> None:
    """Keep only the last lines of a log that has become too large.

    etcd cannot reopen its output, so the file is truncated in place. As with logrotate's
    `copytruncate`, a line that is written at that moment may be lost.
    """
    with open_handle(path, os.O_RDWR | os.O_APPEND | os.O_NOFOLLOW) as handle:
        size = os.fstat(handle).st_size
        if size <= LARGEST:
            return
        _, _, lines = os.pread(handle, 2 * KEPT, size - KEPT).partition(b"\n")
        os.ftruncate(handle, 0)
        os.write(handle, lines)
