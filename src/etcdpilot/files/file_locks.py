"""Locks of the kernel on files. One lasts until its file is closed, or its process dies."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def try_lock(handle: int, *, shared: bool = False, if_supported: bool = False) -> bool:
    """Take the lock, or return False if somebody else has it.

    With `if_supported`, a file system without locks counts as a success.
    """
    kind = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
    try:
        fcntl.flock(handle, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError:
        if not if_supported:
            raise
    return True


def wait_for_lock(handle: int) -> None:
    """Take the exclusive lock as soon as it is free."""
    fcntl.flock(handle, fcntl.LOCK_EX)


@contextmanager
def open_handle(path: Path, flags: int = os.O_RDWR | os.O_CREAT) -> Iterator[int]:
    """Keep a file or a directory open while the block runs. A new file is private."""
    handle = os.open(path, flags, 0o600)
    try:
        yield handle
    finally:
        os.close(handle)
