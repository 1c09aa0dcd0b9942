"""Writes secrets to places that users choose, and keeps `git add -A` from taking them."""

import errno
import os
import re
import stat
from contextlib import suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import Owner, write_private
from etcdpilot.files.sudo import caller_in
from etcdpilot.libs.durable_files import sync

IGNORE = ".gitignore"
# A command that is killed leaves its temporary file.
HEAD = (b"# Secrets that etcdpilot has written, and their temporary files", b"/.*.new", b"/.*.part")
# The directory of a cluster file often becomes a repository only after the first commands.
SIGNS_OF_PROJECT = (".git", ".etcdpilot")


def create_secret(path: Path, secret: bytes) -> None:
    """Write a private file that Git ignores. Raises FileExistsError if the name is taken.

    The file appears with all its content, or not at all.
    """
    keep_out_of_git(path)
    draft = path.with_name(f".{path.name}.{os.getpid()}.draft.new")
    write_private(draft, secret, owner=caller_in(path.parent))
    try:
        os.link(draft, path)
    except OSError:  # the file system of a USB stick has no links
        if os.path.lexists(path):
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path)) from None
        write_private(path, secret, owner=caller_in(path.parent))
    finally:
        draft.unlink()
    sync(path.parent)


def keep_out_of_git(path: Path, directory: int | None = None) -> None:
    """Name a file in the `.gitignore` beside it. Call this before the secret is written.

    Nothing is written far from any project, as in /etc/prometheus. `directory` is a descriptor of
    the file's directory, as for `write_private`.
    """
    if not is_in_project(path.parent) or is_in_state_directory(path.parent):
        return
    file = path.with_name(IGNORE)
    content, status = read_ignore_file(file, directory)
    lines = content.splitlines()
    pattern = pattern_of(path.name)
    if pattern in lines:
        return
    if content and not content.endswith(b"\n"):
        content += b"\n"
    added = [line for line in (*HEAD, pattern) if line not in lines]
    content += b"".join(line + b"\n" for line in added)
    mode = stat.S_IMODE(status.st_mode) if status else 0o644
    owner = None
    if os.geteuid() == 0:
        status = status or path.parent.stat()
        owner = Owner(status.st_uid, status.st_gid)
    try:
        write_private(file, content, mode, owner, directory)
    except PermissionError:  # some file systems have no owners
        write_private(file, content, mode, None, directory)


def is_in_project(folder: Path) -> bool:
    """Tell whether a directory is in a Git repository, or in a place that may become one."""
    folder = folder.resolve()
    above = (folder, *folder.parents)
    with suppress(OSError):  # the current directory is gone
        if Path.cwd() in above[:-1]:
            return True
    return any(os.path.lexists(each / sign) for each in above for sign in SIGNS_OF_PROJECT)


def is_in_state_directory(folder: Path) -> bool:
    """Recognise one by its lock, and by the line with which it ignores all its files."""
    folder = folder.resolve()
    for each in (folder, *folder.parents):
        with suppress(OSError):
            if (each / "lock").exists() and read_ignore_file(each / IGNORE, None)[0] == b"*\n":
                return True
    return False


def read_ignore_file(file: Path, directory: int | None) -> tuple[bytes, os.stat_result | None]:
    """Read it, if there is one. Raises OSError for a link, which Git does not follow either."""
    name = file if directory is None else Path(file.name)
    try:
        handle = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=directory)
    except FileNotFoundError:
        return b"", None
    except OSError as error:
        why = "it is a link" if error.errno == errno.ELOOP else error.strerror
        raise OSError(error.errno, f"It cannot be listed in {file}: {why}", str(file)) from None
    with os.fdopen(handle, "rb") as opened:
        status = os.fstat(handle)
        return (opened.read() if stat.S_ISREG(status.st_mode) else b""), status


def pattern_of(name: str) -> bytes:
    """Return the line that matches this name in its own directory. A line break becomes `?`."""
    quoted = re.sub(r"[\\*?\[ ]", lambda match: "\\" + match[0], name)
    return os.fsencode("/" + re.sub(r"[\r\n]", "?", quoted))
