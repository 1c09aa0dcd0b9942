"""Private temporary files and directories for large files with secrets."""

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from etcdpilot.files.file_locks import open_handle, try_lock, wait_for_lock

PREFIX = "etcdpilot-scratch-"
IN_USE = "in-use"  # exists only once the directory is locked
PROCESSES = Path("/proc")
DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


@contextmanager
def scratch_folder(parent: Path | None = None) -> Iterator[Path]:
    """An empty directory in `parent` or $TMPDIR that is deleted afterwards. If the process is
    killed, the next call deletes it."""
    delete_abandoned(parent)
    folder = Path(tempfile.mkdtemp(prefix=PREFIX, dir=parent))
    lock = os.open(folder, DIRECTORY)
    try:
        wait_for_lock(lock)
        (folder / IN_USE).mkdir(mode=0o700)
        yield folder / IN_USE
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        os.close(lock)


@contextmanager
def unnamed_file() -> Iterator[Path]:
    """An empty file on the disk of $TMPDIR that ends with this process, even if that is killed.

    The path opens it, also in a child process, but has no directory. Only Linux has such paths.
    """
    if sys.platform == "linux":
        delete_abandoned()
        with tempfile.TemporaryFile() as file:
            yield PROCESSES / (PROCESSES / "self").readlink() / "fd" / str(file.fileno())
    else:
        with scratch_folder() as folder:
            (folder / "file").touch(0o600)
            yield folder / "file"


def is_in_tmpdir(path: Path) -> bool:
    """Tell whether the path is an unnamed file, or in a scratch folder that $TMPDIR would move."""
    if path.is_relative_to(PROCESSES):
        return True
    folders = (each for each in path.parents if each.name.startswith(PREFIX))
    return any(each.parent == Path(tempfile.gettempdir()) for each in folders)


def delete_abandoned(parent: Path | None = None) -> None:
    for mark in Path(parent or tempfile.gettempdir()).glob(f"{PREFIX}*/{IN_USE}"):
        with suppress(OSError), open_handle(mark.parent, DIRECTORY) as lock:
            if os.fstat(lock).st_uid == os.geteuid() and try_lock(lock):
                shutil.rmtree(mark.parent)
