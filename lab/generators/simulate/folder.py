"""Copies of the user's directory, in memory."""

import os
import shutil
import stat
from pathlib import Path


def entries(root):
    with os.scandir(root) as found:
        for entry in list(found):
            yield entry
            if entry.is_dir(follow_symlinks=False):
                yield from entries(entry.path)


def copy_of(root):
    """By path: the mode, and the content of a file or the target of a link."""
    copy = {}
    for entry in entries(root):
        mode, content = entry.stat(follow_symlinks=False).st_mode, None
        if stat.S_ISREG(mode):
            content = Path(entry.path).read_bytes()
        elif stat.S_ISLNK(mode):
            content = os.readlink(entry.path)
        copy[entry.path] = mode, content
    return copy


def put_back(root, copy):
    for path in Path(root).iterdir():
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    for path, (mode, content) in copy.items():
        if stat.S_ISDIR(mode):
            os.mkdir(path, stat.S_IMODE(mode))
        elif stat.S_ISLNK(mode):
            os.symlink(content, path)
        else:
            with open(os.open(path, os.O_WRONLY | os.O_CREAT, stat.S_IMODE(mode)), "wb") as file:
                file.write(content)


def fingerprint(root):
    """Changes with every write."""
    states = ((entry.path, entry.stat(follow_symlinks=False)) for entry in entries(root))
    return {
        (path, each.st_ino, each.st_mtime_ns)
        for path, each in states
        if not stat.S_ISDIR(each.st_mode)
    }
