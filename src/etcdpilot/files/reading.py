"""Reads a text file that the user has chosen."""

from __future__ import annotations

import os
from pathlib import Path

from etcdpilot.files.permissions import require_trusted
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError

LARGEST = 4 * 1024 * 1024


def read_text(path: Path) -> str:
    """The text of a cluster file. Raises SpecError if it cannot be read, is not text or is too
    large. Raises Refused if other users can change it, because it names programs to run."""
    try:
        if not is_stream(path):
            require_trusted(path, "The cluster file", there=True)
        with path.open("rb") as file:
            data = file.read(LARGEST + 1)  # a device has no size, and no end
        if len(data) > LARGEST:
            raise SpecError(
                f"{path} is too large to be a cluster file.",
                why=f"It has more than {LARGEST // 2**20} MiB.",
                remedy="Pass the path of your cluster file with -f.",
            )
        return data.decode("utf-8-sig")  # some editors begin with a byte order mark
    except OSError as error:
        raise SpecError(
            f"{path} cannot be read.",
            why=f"{error.strerror}.",
            remedy=Remedy(
                "Pass the path of your cluster file with -f, or create one:",
                Command("up"),
                Command("init HOST1 HOST2 HOST3 > cluster.yaml"),
            ),
        ) from error
    except UnicodeDecodeError as error:
        raise SpecError(
            f"{path} is not a text file.", why=f"Byte {error.start} is not UTF-8."
        ) from error


def folder_of(path: Path) -> Path:
    """The folder of a file, without `..` and links, so that every spelling of `path` gives the
    same. If the file itself is a link, it is the folder of the link."""
    return path.parent if is_stream(path) else Path(os.path.realpath(path.parent))


def is_stream(path: Path) -> bool:
    """Whether the path is a stream that the caller has opened, such as /dev/stdin or `<(…)` in a
    shell. Its permissions cannot be checked."""
    return str(path).startswith(("/dev/fd/", "/dev/std", "/proc/self/fd/"))
