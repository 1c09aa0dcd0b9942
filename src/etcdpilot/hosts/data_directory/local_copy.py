"""Gives a recovery the files of a local member, and leaves the large ones where they lie.

A large file that is at rest gets a symbolic link. A hard link would change its ctime, by which a
diagnosis judges the member's log. What was read through a link counts only if `is_unchanged` holds
afterwards. `hosts/scripts/file_stamps.py` says why that is a proof.
"""

import json
import os
import shutil
import time
from pathlib import Path

from etcdpilot.hosts.data_directory.data_download import KEPT, created, last_wal
from etcdpilot.hosts.scripts.file_stamps import QUIET_SECONDS
from etcdpilot.libs.wal.frames import is_blank
from etcdpilot.libs.wal.segment import written_size

PIECE = 1 << 20
WORTH_A_LINK = 32 << 20
LINKS = "links.json"  # in the copy: the data directory, and the stamp of each linked file


def copy_here(
    data: Path, into: Path, *, only_last_wal: bool = False, may_link: bool = True
) -> None:
    """Fill a folder that must only be read. The last WAL file gets votes, so it is never linked."""
    data = data.absolute()
    paths = sorted(data.glob("member/snap/*")) + sorted(data.glob("member/wal/*"))
    relative = (path.relative_to(data).as_posix() for path in paths)
    names = list(filter(KEPT.fullmatch, relative))
    last = last_wal(names)
    if only_last_wal:
        names = last
    stamps = {}
    for name in names:
        status = (data / name).stat()
        is_at_rest = name not in last and time.time() - status.st_ctime > QUIET_SECONDS
        is_large = status.st_size >= WORTH_A_LINK
        if may_link and is_at_rest and is_large and try_link(data / name, into / name):
            stamps[name] = stamp_from(status)
        else:
            copy_written_part(data / name, into / name)
    if stamps:
        with created(into / LINKS) as file:
            file.write(json.dumps([str(data), stamps]).encode())


def is_unchanged(copy: Path) -> bool:
    """Tell whether each linked file is still as it was. That holds for a copy without links."""
    if not (copy / LINKS).exists():
        return True
    data, stamps = json.loads((copy / LINKS).read_bytes())
    try:
        return all(stamp_from(Path(data, name).stat()) == stamps[name] for name in stamps)
    except OSError:
        return False


def copy_without_links(copy: Path) -> None:
    """Replace a copy whose linked files have changed."""
    data, _ = json.loads((copy / LINKS).read_bytes())
    shutil.rmtree(copy)
    copy_here(Path(data), copy, may_link=False)


def stamp_from(status: os.stat_result) -> list[int]:
    return [status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns]


def try_link(path: Path, place: Path) -> bool:
    """Return False if the file cannot be opened, or if the file system has no links."""
    place.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    try:
        path.open("rb").close()
        place.symlink_to(path)
    except OSError:
        return False
    return True


def copy_written_part(path: Path, place: Path) -> None:
    """Copy a file, with holes in place of its zeros."""
    written = written_size(path)
    with path.open("rb") as source, created(place) as copy:
        while piece := source.read(PIECE):
            if not is_blank(piece):
                copy.write(piece)
            elif source.tell() < written:
                copy.seek(source.tell())
            else:
                break
        copy.truncate(os.fstat(source.fileno()).st_size)
