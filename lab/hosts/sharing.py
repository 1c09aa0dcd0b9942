"""Makes directories of this machine visible in a running host, at the same paths.

    python -m lab.hosts.sharing PID PATH…

This is a separate process, because it enters the mount namespace of the host.
"""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Sequence
from pathlib import Path

# Numbers of Linux system calls, which are the same on all architectures, and their flags.
OPEN_TREE, MOVE_MOUNT = 428, 429
CLONE, CLOSE_ON_EXEC, EMPTY_PATH = 0x1, 0o2000000, 0x4
HERE = -100


def share(pid: int, paths: Sequence[str]) -> None:
    trees = {path: call(OPEN_TREE, HERE, path.encode(), CLONE | CLOSE_ON_EXEC) for path in paths}
    root = os.open(f"/proc/{pid}/root", os.O_RDONLY | os.O_DIRECTORY)
    with Path(f"/proc/{pid}/ns/mnt").open("rb") as namespace:
        if library.setns(namespace.fileno(), 0):
            raise OSError(ctypes.get_errno(), "setns")
    os.fchdir(root)
    os.chroot(".")
    for path, tree in trees.items():
        Path(path).mkdir(parents=True, exist_ok=True)
        call(MOVE_MOUNT, tree, b"", HERE, path.encode(), EMPTY_PATH)


library = ctypes.CDLL(None, use_errno=True)


def call(number: int, *arguments: object) -> int:
    answer: int = library.syscall(number, *arguments)
    if answer < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return answer


if __name__ == "__main__":
    share(int(sys.argv[1]), sys.argv[2:])
