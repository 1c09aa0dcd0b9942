"""With `sudo`, files in directories of the user who typed it keep belonging to that user.

Otherwise, that user could not use the cluster again without `sudo`. The user is trusted, because
sudo allows everything anyway.
"""

import os
from contextlib import suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import Owner


def caller_in(folder: Path) -> Owner | None:
    """The user who typed `sudo`, if the directory `folder`, or the one in which it would be
    created, belongs to that user."""
    number, group = (os.environ.get(name, "") for name in ("SUDO_UID", "SUDO_GID"))
    if os.geteuid() != 0 or number in ("", "0") or not (number + group).isdecimal():
        return None
    status = existing_part(folder).stat()
    return Owner(int(number), int(group or status.st_gid)) if status.st_uid == int(number) else None


def existing_part(path: Path) -> Path:
    path = path.absolute()
    return next(each for each in (path, *path.parents) if each.exists())


def give_to(owner: Owner, folder: Path) -> None:
    """Make `owner` the owner of everything in `folder` that belongs to root, and of `folder`. Links
    in it are not followed."""
    if not folder.exists():
        return
    for _, folders, files, place in os.fwalk(folder.resolve()):
        for name in (".", *folders, *files):
            with suppress(OSError):  # another process has just removed it, or the disk is read-only
                if os.stat(name, dir_fd=place, follow_symlinks=False).st_uid == 0:
                    os.chown(name, owner.user, owner.group, dir_fd=place, follow_symlinks=False)
