"""Puts a file in place whole: written beside its destination, compared, renamed over it. No reader
sees half of one."""

import errno
import grp
import os
import pwd
import secrets
import stat
import tempfile
from pathlib import Path
from typing import Literal

from msgspec import Struct

from etcdpilot.features.confd.values import Resource
from etcdpilot.files.file_locks import open_handle
from etcdpilot.libs.durable_files import rename_durably, sync

_MADE_WITH = 0o644
_KEPT = -1  # for fchown
_IN_PLACE = (errno.EBUSY, errno.EXDEV)


class Staged(Struct, frozen=True):
    """The new file beside its destination; `warnings` say which wishes about its owner could not be
    met. It gets its `owner` (user and group) last: until then its owner could change what
    `check_cmd` reads."""

    path: Path
    dest: Path
    owner: tuple[int, int]
    warnings: tuple[str, ...] = ()

    def differs(self) -> bool:
        """Whether the destination has another owner, group, mode or content; a missing one
        differs."""
        try:
            seen, new = self.dest.stat(), self.path.stat()
        except FileNotFoundError:
            return True
        if (seen.st_uid, seen.st_gid) != self.owner or seen.st_size != new.st_size:
            return True
        has_same_mode = stat.S_IMODE(seen.st_mode) == stat.S_IMODE(new.st_mode)
        return not has_same_mode or self.dest.read_bytes() != self.path.read_bytes()

    def install(self) -> bool:
        """Renames it over the destination; False when that is a mount of its own and was written in
        place instead."""
        with open_handle(self.path, os.O_RDONLY | os.O_NOFOLLOW) as handle:
            os.fchown(handle, *self.owner)
        try:
            rename_durably(self.path, self.dest)
        except OSError as error:
            if error.errno not in _IN_PLACE:
                raise
            self._write_in_place()
            sync(self.dest)
            return False
        return True

    def _write_in_place(self) -> None:
        # A file that is bind-mounted (as in a container) cannot be renamed over. Never through a
        # link: the folder may belong to another user, who could put one there once the mount is
        # gone.
        with (
            os.fdopen(os.open(self.path, os.O_RDONLY | os.O_NOFOLLOW), "rb") as staged,
            os.fdopen(os.open(self.dest, os.O_RDWR | os.O_NOFOLLOW), "r+b") as file,
        ):
            new = os.fstat(staged.fileno())
            file.write(staged.read())
            file.truncate()
            os.fchown(file.fileno(), new.st_uid, new.st_gid)
            os.fchmod(file.fileno(), stat.S_IMODE(new.st_mode))
        self.path.unlink()


def stage(resource: Resource, content: bytes) -> Staged:
    """Raises OSError when the folder of the destination is missing or full; then nothing is left
    behind."""
    dest = Path(resource.dest)
    owner, warnings = _owner(resource, dest.parent)
    path = dest.parent / f".{dest.name}{secrets.token_hex(6)}"
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(content)
            os.fchmod(file.fileno(), _mode(resource, dest))
    except BaseException:
        path.unlink(missing_ok=True)
        raise
    return Staged(path, dest, owner, warnings)


def _owner(resource: Resource, folder: Path) -> tuple[tuple[int, int], tuple[str, ...]]:
    """User and group that a new file there can be given, tried with an empty one. If the user does
    not exist or this process may not set it, the file is written anyway, with a warning."""
    warnings: list[str] = []
    uid = resource.uid if resource.uid is not None else _id_of("user", resource.owner, warnings)
    gid = resource.gid if resource.gid is not None else _id_of("group", resource.group, warnings)
    with tempfile.TemporaryFile(dir=folder) as probe:
        try:
            if (uid, gid) != (_KEPT, _KEPT):
                os.fchown(probe.fileno(), uid, gid)
        except OSError as error:
            warnings.append(f"the owner of {resource.dest} cannot be changed: {error.strerror}")
        given = os.fstat(probe.fileno())
    return (given.st_uid, given.st_gid), tuple(warnings)


def _mode(resource: Resource, dest: Path) -> int:
    if resource.mode is not None:
        return resource.mode
    try:
        # Without setuid: the folder may belong to another user, who could put a link to a program
        # of root's there.
        return dest.stat().st_mode & 0o777
    except FileNotFoundError:
        return _MADE_WITH


def _id_of(kind: Literal["user", "group"], name: str, warnings: list[str]) -> int:
    if not name:
        return _KEPT
    try:
        return pwd.getpwnam(name).pw_uid if kind == "user" else grp.getgrnam(name).gr_gid
    except KeyError:
        effect = "belongs to" if kind == "user" else "gets the group of"
        warnings.append(
            f"the {kind} {name!r} does not exist, so the file {effect} the user that runs this"
        )
        return _KEPT
