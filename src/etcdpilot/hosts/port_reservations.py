"""Reserves ports until members listen on them, so that two `up` at once choose different ports.

For each port, the process that has chosen it locks one byte of a file. The kernel releases the lock
when the process ends.
"""

import fcntl
import os
import tempfile
from pathlib import Path

_HELD: dict[Path, int] = {}  # kept open, because closing the file would release all locks


class Reservations:
    """If the file cannot be used, no port counts as reserved."""

    def __init__(self) -> None:
        self._handle = opened(Path(tempfile.gettempdir()) / f"etcdpilot-ports-{os.geteuid()}")

    def reserve(self, port: int) -> bool:
        """Whether the port is now reserved for this process."""
        if self._handle is None:
            return True
        try:
            fcntl.lockf(self._handle, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
        except OSError:
            return False
        return True


def opened(path: Path) -> int | None:
    if path not in _HELD:
        try:
            handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        except OSError:
            return None
        # The owner of another file could lock all ports.
        if os.fstat(handle).st_uid != os.geteuid():
            os.close(handle)
            return None
        _HELD[path] = handle
    return _HELD[path]
