"""Keeps a round out of the files of other clusters.

A spec names no files. But the state of a cluster is a Secret in its namespace, and some of its
records have paths, such as the snapshot of an unfinished restore. So each round also gets a folder
of its own, and Python's audit hook refuses the others.
"""

import errno
import os
import sys
import tempfile
from pathlib import Path

from etcdpilot.files.permissions import make_directory

ON_FILES = frozenset(
    {"open", "os.link", "os.listdir", "os.mkdir", "os.remove", "os.rename", "os.rmdir"}
    | {"os.chmod", "os.scandir", "os.symlink", "os.truncate", "shutil.rmtree"}
)
START_PROGRAMS = frozenset({"os.exec", "os.posix_spawn", "os.system", "subprocess.Popen"})


def confine(own: Path, *, may_start_programs: bool) -> None:
    """For the rest of this process. The folders beside `own` are those of other clusters. Outside a
    pod, the kubeconfig may need a program to log in."""
    own = own.resolve()
    make_directory(own / "tmp")
    tempfile.tempdir = str(own / "tmp")
    os.environ.update(TMPDIR=tempfile.tempdir, XDG_STATE_HOME=str(own))
    if not may_start_programs:
        os.environ["XDG_CACHE_HOME"] = str(own)
    shared, allowed = f"{own.parent}/", f"{own}/"

    def check(event: str, arguments: tuple[object, ...]) -> None:
        if event in START_PROGRAMS and not may_start_programs:
            raise PermissionError(errno.EACCES, "The operator starts no programs")
        for each in arguments[:2] if event in ON_FILES else ():
            if isinstance(each, str | bytes | os.PathLike):
                place = os.path.realpath(os.fsdecode(each))
                if place.startswith(shared) and not f"{place}/".startswith(allowed):
                    raise PermissionError(errno.EACCES, "It belongs to another cluster", place)

    sys.addaudithook(check)
