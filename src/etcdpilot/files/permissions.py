"""Checks whether other users can change a file, and creates private directories. Files that others
can change are neither trusted nor run.

Root and the present user are trusted. With `sudo`, the user who called it is trusted too, because
that user decides what root does anyway.
"""

import errno
import grp
import os
import pwd
import stat
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path, PurePath

from msgspec import Struct

from etcdpilot.files.atomic_writes import acl_of
from etcdpilot.libs.durable_files import make_directory as make_directory
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused, SpecError

# Directories, separated by colons, whose permissions are not checked.
SAFE = "ETCDPILOT_SAFE_DIRECTORIES"
# The units of earlier releases share this CacheDirectory. systemd gives all its files to the user
# of each start, so their owner says nothing about who has written them.
SHARED_CACHE = "/var/cache/etcdpilot"
MOST_LINKS = 40  # as many as the kernel follows
# O_PATH also opens directories that may be entered but not read. Not every system has it.
DIRECTORY = os.O_DIRECTORY | os.O_NOFOLLOW | getattr(os, "O_PATH", os.O_RDONLY)
# On Debian, this group can write to /usr/local. By default, it has no members.
STAFF = "staff"
# On macOS, members of these groups can become root. Homebrew's directories belong to them.
MAC_ADMINISTRATORS = ("wheel", "admin")
# From linux/posix_acl.h: the bytes before the entries, and the tags of named users and groups.
ACL_HEADER, ACL_USER, ACL_GROUP = 4, 0x02, 0x08


class Weakness(Struct, frozen=True):
    """`place` is a file or directory that others can change; `remedy` says how to prevent it."""

    place: str
    why: str
    remedy: Advice


def require_trusted(path: Path, what: str, *, there: bool = False) -> None:
    """Raise Refused if other users can change or replace `path`. A missing file is accepted; with
    `there`, it is an OSError. `what` is the beginning of the message, such as "The cluster file".

    Pass `there` for files that are read next. Otherwise another user could remove one from /tmp
    during this check, and put it back afterwards.
    """
    found = find_weakness(path, there=there)
    if found is not None:
        raise Refused(
            f"{what} {path} is not used, because other users can change it.",
            why=f"{found.why} Such a file could make etcdpilot run programs with your permissions, or trust "
            "certificates of others.",
            remedy=Remedy(
                found.remedy,
                "If you are the only user of this machine, for example in a container, accept this "
                "path:",
                Command.shell("export {}={}", SAFE, found.place),
            ),
            code="REF-047",
        )


def require_private(path: Path, what: str) -> None:
    """Raise SpecError if other users can read or replace a file with a secret; OSError if it is
    missing."""
    if found := find_weakness(path, there=True):
        raise SpecError(
            f"Other users can change {what} in {path}.", why=found.why, remedy=found.remedy
        )
    if path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
        raise SpecError(
            f"Other users can read {what} in {path}.",
            remedy=Remedy("Run:", Command.shell("chmod 600 {}", path)),
        )


def make_private_directory(path: Path, what: str) -> None:
    """Create a directory whose files will be trusted. Raises Refused if others can change it, or
    another user has created it."""
    require_trusted(path, what)
    make_directory(path)
    require_trusted(path, what, there=True)  # in /tmp, another user may have created it first


def leave_shared_cache(state: str | None) -> None:
    """Give a unit of an earlier release a cache in its state directory, to which its sandbox lets
    it write. A lost state directory must stay missing, so that the run reports it."""
    if Path(os.environ.get("XDG_CACHE_HOME", "")) != Path(SHARED_CACHE).parent:
        return
    if state and os.path.isdir(state):
        os.environ["XDG_CACHE_HOME"] = str(Path(state, "cache").absolute())
    else:
        del os.environ["XDG_CACHE_HOME"]


@contextmanager
def opened_directory(path: Path) -> Iterator[int]:
    """A descriptor of this directory. Raises OSError if its path contains a link that another user
    could have created, because that could lead root to any directory."""
    place, links, trusted = os.open("/", DIRECTORY), 0, True
    left = list(reversed(path.absolute().parts[1:]))
    try:
        while left:
            name = left.pop()
            target = trusted_link(name, place, trusted=trusted)
            if target is None:
                inner = os.open(name, DIRECTORY, dir_fd=place)
                os.close(place)
                place = inner
                trusted = trusted and os.fstat(place).st_uid in trusted_users()
                continue
            links += 1
            if links > MOST_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
            if target.startswith("/"):
                os.close(place)
                place = os.open("/", DIRECTORY)
            left += [part for part in reversed(PurePath(target).parts) if part != "/"]
        yield place
    finally:
        os.close(place)


def trusted_link(name: str, directory: int, *, trusted: bool) -> str | None:
    """The target of a link, or None if it is not a link. Raises OSError if another user can change
    it. In a directory that is not `trusted`, that includes links of root, because the owner could
    have moved one there."""
    before = os.stat(name, dir_fd=directory, follow_symlinks=False)
    if not stat.S_ISLNK(before.st_mode):
        return None
    target = os.readlink(name, dir_fd=directory)
    after = os.stat(name, dir_fd=directory, follow_symlinks=False)
    replaced = (before.st_ino, before.st_ctime_ns) != (after.st_ino, after.st_ctime_ns)
    if replaced or not trusted or before.st_uid not in trusted_users():
        reason = "Another user can change this link, so it is not followed"
        raise OSError(errno.ELOOP, reason, name)
    return target


def is_trusted(path: Path) -> bool:
    """Whether the file exists, and only root and this user can change it."""
    try:
        return find_weakness(path, there=True) is None
    except OSError:
        return False


def others_can_make(path: Path) -> bool:
    """Whether the file is missing, and any user could create it, as in /tmp."""
    *_, (_, status, is_there) = places_on_the_way(path)
    return not is_there and bool(status.st_mode & stat.S_IWOTH)


def find_weakness(
    path: Path, *, sudo: bool = True, there: bool = False, also: frozenset[int] = frozenset()
) -> Weakness | None:
    """The first directory, link or file in `path` that another user can change, or None.

    Without `sudo`, the user who called `sudo` is not trusted, as for a service of root. Users in
    `also` are trusted too. With `there`, raises OSError if the file is missing.
    """
    arrived = False
    trusted = trusted_users(sudo=sudo) | also
    safe = [Path(each) for each in os.environ.get(SAFE, "").split(":") if each]
    for place, status, is_last in places_on_the_way(path):
        arrived = is_last
        if place in own_code() or any(Path(place).is_relative_to(each) for each in safe):
            continue
        if place == SHARED_CACHE:
            why = f"systemd gives {place} to each user who has a timer of an earlier etcdpilot."
            return Weakness(place, why, "Use a directory of your own.")
        if status.st_uid not in trusted:
            return owned_by_another(place, status, is_last)
        if stat.S_ISLNK(status.st_mode):
            continue  # the mode of a link has no effect
        # In directories such as /tmp, all users can create files, but only their owners can replace
        # them.
        sticky = stat.S_ISDIR(status.st_mode) and bool(status.st_mode & stat.S_ISVTX)
        if sticky and not is_last:
            continue
        if status.st_mode & stat.S_IWOTH:
            return writable_by_others(place, status, "Every user", "go-w", sticky=sticky)
        if status.st_mode & stat.S_IWGRP and not is_private_group(status.st_gid, trusted):
            members = f"The members of the group {group_name(status.st_gid)}"
            return writable_by_others(place, status, members, "g-w", sticky=sticky)
        if status.st_mode & stat.S_IWGRP and (writer := writer_by_acl(place, trusted)):
            return writable_by_others(place, status, f"By an ACL, {writer}", "g-w", sticky=sticky)
    if there and not arrived:
        os.stat(path)  # raises the reason
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))
    return None


def writer_by_acl(place: str, trusted: frozenset[int]) -> str:
    """Name an untrusted user or group that `setfacl` has allowed to write, or return "".

    With an ACL, the group's bits of the mode limit all such entries. So `chmod g-w` ends them, and
    a file with the mode 600 is private whatever they say.
    """
    for tag, rights, number in struct.iter_unpack("<HHI", acl_of(Path(place))[ACL_HEADER:]):
        if not rights & os.W_OK:
            continue
        if tag == ACL_USER and number not in trusted:
            return f"the user {user_name(number)}"
        if tag == ACL_GROUP and not is_private_group(number, trusted):
            return f"the group {group_name(number)}"
    return ""


def places_on_the_way(path: Path) -> Iterator[tuple[str, os.stat_result, bool]]:
    """Every directory and symbolic link from / to `path`, and `path` itself, with its status and
    whether it is the last. Stops where something is missing."""
    place, links = "/", 0
    left = list(reversed(path.absolute().parts[1:]))
    arrived = not left
    yield place, os.lstat(place), arrived
    while left:
        name = left.pop()
        if name == "..":
            place, arrived = os.path.dirname(place), False
            continue
        place = os.path.join(place, name)
        try:
            status = os.lstat(place)
            target = os.readlink(place) if stat.S_ISLNK(status.st_mode) else ""
        except OSError:
            return  # missing or not accessible: opening it raises the reason
        arrived = not left and not target
        yield place, status, arrived
        if target:
            links += 1
            if links > MOST_LINKS or not os.path.exists(place):
                return
            place = "/" if target.startswith("/") else os.path.dirname(place)
            left += [part for part in reversed(PurePath(target).parts) if part != "/"]
    if not arrived:  # the path ended with `..`
        yield place, os.lstat(place), True


@cache
def own_code() -> dict[str, int]:
    """The directories that contain etcdpilot and its Python, with their owners. A user who can
    change them can change etcdpilot itself, so refusing their files would not help."""
    program = Path(sys.executable)
    starts = [program] if hasattr(sys, "frozen") else [Path(__file__).parent, program.parent]
    return {
        place: status.st_uid for start in starts for place, status, _ in places_on_the_way(start)
    }


def trusted_users(*, sudo: bool = True) -> frozenset[int]:
    """Their numeric IDs. The owner of / counts as root, which has another ID in some containers."""
    users = {0, os.geteuid(), *own_code().values()}
    typed_sudo = os.environ.get("SUDO_UID", "")
    if sudo and os.geteuid() == 0 and typed_sudo.isdecimal():
        users.add(int(typed_sudo))
    return frozenset(users)


@cache
def is_private_group(number: int, trusted: frozenset[int]) -> bool:
    """Whether only trusted users are in this group. Debian, Ubuntu and Fedora create such a group
    for every user."""
    try:
        group = grp.getgrgid(number)
    except KeyError:
        return False
    if sys.platform == "darwin" and group.gr_name in MAC_ADMINISTRATORS:
        return True
    owners = {entry.pw_name: entry.pw_gid for entry in known_users(trusted)}
    if owners.get(group.gr_name) != number and group.gr_name != STAFF:
        return False
    members = {
        *group.gr_mem,
        *(entry.pw_name for entry in pwd.getpwall() if entry.pw_gid == number),
    }
    return members <= owners.keys()


def known_users(numbers: frozenset[int]) -> Iterator[pwd.struct_passwd]:
    for number in numbers:
        try:
            yield pwd.getpwuid(number)
        except KeyError:
            continue


def owned_by_another(place: str, status: os.stat_result, is_last: bool) -> Weakness:
    owner, own = user_name(status.st_uid), user_name(os.geteuid())
    remedy: Advice = "Use a directory of your own."
    if is_last:
        remedy = Remedy(
            "If you trust its contents, become its owner:",
            Command.shell("{} chown {} {}", as_root(), own, place),
        )
    elif os.geteuid() == 0:
        remedy = f"Use a directory that belongs to root. If the user {owner} manages this cluster, run this as {owner}."
    return Weakness(
        place, f"{place} belongs to the user {owner}, but this command runs as {own}.", remedy
    )


def writable_by_others(
    place: str, status: os.stat_result, who: str, mode: str, *, sticky: bool
) -> Weakness:
    why = f"{who} can write to {place}."
    if sticky:
        return Weakness(place, why, "Use a directory of your own.")
    root = [] if status.st_uid == os.geteuid() else as_root()
    return Weakness(
        place,
        why,
        Remedy("Remove that permission:", Command.shell("{} chmod {} {}", root, mode, place)),
    )


def as_root() -> list[str]:
    return [] if os.geteuid() == 0 else ["sudo"]


def user_name(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return f"user {number}"


def group_name(number: int) -> str:
    try:
        return grp.getgrgid(number).gr_name
    except KeyError:
        return str(number)
