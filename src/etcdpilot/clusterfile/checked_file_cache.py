"""A cache of checked cluster files, by the hash of their text. Checking one takes 0.1 s.

Entries are pickled. Like the binaries beside them, they are used only if no other user can change
them.
"""

import hashlib
import os
import pickle
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path

from etcdpilot import __version__
from etcdpilot.clusterfile.loaded import Loaded
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import is_trusted, make_directory
from etcdpilot.releases.local_binaries import cache_root

MAX_FILES = 200
PACKAGE = Path(__file__).parents[1]
# The packages whose code checks a cluster file.
CHECKING = ("clusterfile", "etcd", "files", "libs", "model")


def recall(text: str, folder: Path) -> Loaded | None:
    """Return what this code has loaded from this text and folder, or None."""
    try:
        entry = place(text, folder)
        return pickle.loads(entry.read_bytes()) if is_trusted(entry) else None
    except Exception:  # there is no entry, or it is damaged in any way
        return None


def keep(text: str, folder: Path, loaded: Loaded) -> None:
    """Save a checked file. Errors are ignored: the file is then checked again next time."""
    try:
        make_directory(place(text, folder).parent)
        write_private(place(text, folder), pickle.dumps(loaded))
        forget_old(place(text, folder).parent)
    except OSError:
        return


def place(text: str, folder: Path) -> Path:
    name = hashlib.sha256(f"{this_code()}\0{folder.absolute()}\0{text}".encode()).hexdigest()
    return cache_root() / "loaded" / f"{name[:32]}.pickle"


@cache
def this_code() -> str:
    """Changes with every edit or installation of the code that checks. The version is not enough:
    all commits between two releases have the same."""
    if hasattr(sys, "frozen"):  # the executable of a release has no source files
        return f"{__version__} {sys.executable} {Path(sys.executable).stat().st_ctime_ns}"
    found = [__version__]
    for folder, folders, names in os.walk(PACKAGE):
        folders[:] = CHECKING if folder == str(PACKAGE) else sorted(set(folders) - {"__pycache__"})
        for path in (f"{folder}/{name}" for name in sorted(names)):
            with suppress(OSError):
                facts = os.stat(path)  # noqa: PTH116  # pathlib takes three times as long
                found.append(f"{path} {facts.st_size} {facts.st_ctime_ns}")
    return hashlib.sha256(os.fsencode("\0".join(found))).hexdigest()


def forget_old(directory: Path) -> None:
    files = sorted(directory.iterdir(), key=lambda path: path.stat().st_mtime)
    for path in files[:-MAX_FILES]:
        path.unlink(missing_ok=True)
