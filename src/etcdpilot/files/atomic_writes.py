"""Writes files so that readers never see half of one, and other users never see a key."""

import errno
import grp
import os
import pwd
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO

from msgspec import Struct

from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, SpecError

NO_ROOM = (errno.ENOSPC, errno.EDQUOT)
PIECE = 2**20  # of an open file that is copied
ACL = "system.posix_acl_access"


class Owner(Struct, frozen=True):
    """Numeric user and group of a file."""

    user: int
    group: int


def find_owner(text: str) -> Owner:
    """USER or USER:GROUP, by name or number. Without a group, that of the user. SpecError if there
    is none."""
    user, _, group = text.partition(":")
    try:
        account = pwd.getpwuid(int(user)) if user.isdecimal() else pwd.getpwnam(user)
    except KeyError:
        raise SpecError(
            f"There is no user {user} on this machine.", remedy="Choose another one with --owner."
        ) from None
    if not group:
        return Owner(account.pw_uid, account.pw_gid)
    try:
        return Owner(
            account.pw_uid, int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
        )
    except KeyError:
        raise SpecError(
            f"There is no group {group} on this machine.", remedy="Choose another one with --owner."
        ) from None


def write_private(
    path: Path,
    data: bytes | BinaryIO,
    mode: int = 0o600,
    owner: Owner | None = None,
    directory: int | None = None,
    acl: bytes = b"",
) -> None:
    """Write a temporary file next to `path`, flush it to the disk, and rename it. Mode and owner
    are set before the data is written.

    With the descriptor of its `directory`, other users cannot redirect the file to another place
    meanwhile.
    """
    with staged(path, data, mode, owner, directory, acl) as put_in_place:
        put_in_place()


@contextmanager
def staged(
    path: Path,
    data: bytes | BinaryIO,
    mode: int,
    owner: Owner | None,
    directory: int | None,
    acl: bytes,
) -> Iterator[Callable[[], None]]:
    """Write the temporary file of `write_private`, and yield the function that renames it."""
    place = Path(path.name) if directory is not None else path
    temporary = place.with_name(f".{path.name}.{os.getpid()}.new")
    # Always create a new file. An existing one could be a link to one of our files, made by another
    # user.
    delete(temporary, directory)
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
    handle = os.open(temporary, flags, 0o600, dir_fd=directory)
    try:
        if owner is not None:
            os.fchown(handle, owner.user, owner.group)
        if acl:
            os.setxattr(handle, ACL, acl)
        os.fchmod(handle, mode)
        with os.fdopen(handle, "wb") as file:
            if isinstance(data, bytes):
                file.write(data)
            else:
                file.writelines(iter(partial(data.read, PIECE), b""))
        yield lambda: rename_durably(temporary, place, directory)
    except BaseException as error:
        delete(temporary, directory)
        if isinstance(error, OSError) and error.filename is None:
            error.filename = str(path)  # errors of writing, such as a full disk, have no file name
        raise


def acl_of(path: Path) -> bytes:
    """Return what `setfacl` has set for a file, or nothing. Only Linux is supported."""
    if hasattr(os, "getxattr"):
        with suppress(OSError):
            return os.getxattr(path, ACL, follow_symlinks=False)
    return b""


@contextmanager
def writing(path: Path) -> Iterator[None]:
    """Names `path` if its disk is full: errors of writing to an open file have no file name."""
    try:
        yield
    except OSError as error:
        if error.errno in NO_ROOM:
            raise no_room(str(error.filename or path), error) from error
        raise


def no_room(path: str, error: OSError) -> HostFailed:
    from etcdpilot.files.scratch import is_in_tmpdir

    remedy = Remedy("Free some space on its disk, then run the same command again to continue.")
    if is_in_tmpdir(Path(path)):
        remedy = Remedy(
            "Free some space, or name a directory on another disk. Then run the same command again to continue.",
            Command.shell("export TMPDIR=DIRECTORY"),
        )
    what = f"{path} could not be written."
    return HostFailed("this machine", what, why=f"{error.strerror}.", remedy=remedy)


def write_again(path: Path, data: bytes) -> None:
    """Replace a file. The new one has the same mode and, if this process may set them, the same
    owner and group."""
    known = path.stat()
    mode = known.st_mode & 0o7777
    try:
        write_private(path, data, mode, Owner(known.st_uid, known.st_gid))
    except OSError:
        write_private(path, data, mode)


def delete(path: Path, directory: int | None) -> None:
    with suppress(FileNotFoundError):
        os.unlink(path, dir_fd=directory)
