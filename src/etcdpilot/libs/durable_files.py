"""Makes files survive a power cut. A name is on the disk only after its directory was synced.

`directory` is the descriptor of the directory at which relative paths begin.
"""

import errno
import os
from pathlib import Path


def sync(path: Path, directory: int | None = None) -> None:
    """Write a file's content, or the names in a directory, to the disk."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK, dir_fd=directory)
    except PermissionError:  # a directory may allow writing, but not reading
        os.sync()
        return
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):  # some network file systems cannot
            raise
    finally:
        os.close(descriptor)


def rename_durably(source: Path, target: Path, directory: int | None = None) -> None:
    """Sync `source`, put it in the place of `target`, and sync the directories of both."""
    sync(source, directory)
    os.replace(source, target, src_dir_fd=directory, dst_dir_fd=directory)
    for parent in dict.fromkeys((target.parent, source.parent)):
        sync(parent, directory)


def make_directory(path: Path, mode: int = 0o700) -> None:
    """Create a directory and its missing parents, all with the same mode."""
    if path.is_dir():
        return
    make_directory(path.parent, mode)
    path.mkdir(mode=mode, exist_ok=True)
    sync(path.parent)
