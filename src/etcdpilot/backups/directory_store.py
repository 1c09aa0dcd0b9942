"""Stores backups in a directory.

A file is written to `.drafts`, flushed, and then gets its name by a hard link. Unlike a rename,
that cannot replace an existing file. Incomplete files stay in `.drafts`, and are not listed.
"""

import asyncio
import errno
import io
import os
import secrets
import shutil
import stat
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.store_interface import (
    CHUNK,
    AlreadyThere,
    FileUnreadable,
    InUse,
    NotThere,
    Protection,
    SnapshotStore,
    StoredFile,
    StoreFailed,
    require_name,
)
from etcdpilot.files.atomic_writes import NO_ROOM
from etcdpilot.files.file_locks import open_handle, try_lock
from etcdpilot.files.permissions import is_trusted, make_directory
from etcdpilot.files.secret_files import keep_out_of_git
from etcdpilot.files.sudo import caller_in, give_to
from etcdpilot.libs.durable_files import rename_durably, sync

DRAFTS = ".drafts"
STALE_SECONDS = 24 * 3600
NEW_FILE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
NO_HARD_LINKS = {errno.EPERM, errno.ENOTSUP, errno.EOPNOTSUPP, errno.EMLINK, errno.ENOSYS}
Move = Callable[[Path, Path], None]  # puts a draft in its place


class DirectoryStore(SnapshotStore):
    """A directory of this machine, which is created when something is written to it."""

    def __init__(self, root: Path, keyring: Keyring | None = None) -> None:
        self.keyring = keyring or Keyring()
        self.root = root.absolute()

    @property
    def url(self) -> str:
        return self.root.as_uri()

    def drafts(self) -> Path | None:
        with self._failures(f"create {self.root / DRAFTS}"):
            self._make_directory(self.root / DRAFTS)
            _sweep(self.root / DRAFTS)
        return self.root / DRAFTS

    async def put(self, name: str, content: bytes) -> None:
        await self.guard.require_present(self, writes=True)
        await asyncio.to_thread(self._put, require_name(name), io.BytesIO(content), give_name)

    async def put_file(self, name: str, path: Path) -> None:
        await self.guard.require_present(self, writes=True)
        await asyncio.to_thread(self._put_file, require_name(name), path)

    async def replace(self, name: str, content: bytes) -> None:
        await self.guard.require_present(self, writes=True)
        await asyncio.to_thread(self._put, require_name(name), io.BytesIO(content), rename_durably)

    async def get(self, name: str) -> AsyncIterator[bytes]:
        with self._failures(f"read {name}", FileUnreadable):
            descriptor = os.open(self._place(name), os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
            with os.fdopen(descriptor, "rb", buffering=0) as file:
                while chunk := await asyncio.to_thread(file.read, CHUNK):
                    yield chunk

    async def list(self, prefix: str = "") -> tuple[StoredFile, ...]:
        return await asyncio.to_thread(self._list, prefix)

    async def delete(self, name: str) -> None:
        await self.guard.require_present(self, writes=True)
        path = self._place(name)
        with self._failures(f"delete {name}"):
            with _locked(path, shared=False) as is_free:
                if not is_free:
                    raise InUse(self.url, f"{name} is being read by another command.")
                await asyncio.to_thread(path.unlink)
            await asyncio.to_thread(sync, path.parent)

    @contextmanager
    def in_place(self, name: str) -> Iterator[Path | None]:
        """The path of a file, which is not deleted while the block runs. None if it is missing, or
        if other users can change it."""
        path = self._place(name)
        with _locked(path, shared=True) as is_held:
            is_file = path.is_file() and not path.is_symlink()
            yield path if is_held and is_file and is_trusted(path) else None

    async def protection(self, name: str) -> Protection:
        return Protection()

    async def require_usable(self) -> None:
        await self.guard.require_present(self, writes=True)
        self.drafts()
        await self.guard.remember(self)

    def _place(self, name: str) -> Path:
        return self.root / require_name(name)

    def _put(self, name: str, content: IO[bytes], move: Move) -> None:
        draft = self._draft(content)
        try:
            self._take_name(name, draft, move)
        finally:
            draft.unlink(missing_ok=True)

    def _put_file(self, name: str, path: Path) -> None:
        if path.parent == self.root / DRAFTS:
            self._take_name(name, path, give_name)
            return
        with self._failures(f"write {name}"), path.open("rb") as content:
            self._put(name, content, give_name)

    def _draft(self, content: IO[bytes]) -> Path:
        with self._failures(f"write to {self.root}"):
            self._make_directory(self.root / DRAFTS)
            path = self.root / DRAFTS / secrets.token_hex(8)
            try:
                # This fails for an existing file or link, which another user could have created.
                with os.fdopen(os.open(path, NEW_FILE, 0o600), "wb") as file:
                    shutil.copyfileobj(content, file, CHUNK)
            except OSError:
                path.unlink(missing_ok=True)
                raise
            return path

    def _take_name(self, name: str, draft: Path, move: Move) -> None:
        path = self._place(name)
        with self._failures(f"write {name}"):
            self._make_directory(path.parent)
            if path.parent.is_symlink():
                raise StoreFailed(
                    self.url,
                    f"{path.parent} is a symbolic link.",
                    why="Backups are not written through links, because other users could have created them.",
                )
            self._give_to_caller(draft)
            move(draft, path)

    def _make_directory(self, path: Path) -> None:
        owner = caller_in(self.root)
        missing = [each for each in (path, *path.parents) if not each.exists()]
        if missing and path != self.root:
            make_directory(self.root)
            keep_out_of_git(self.root / path.relative_to(self.root).parts[0])
        make_directory(path)
        if owner and missing:
            give_to(owner, missing[-1])

    def _give_to_caller(self, draft: Path) -> None:
        """Keep a store readable for its owner's timer after a command with `sudo`."""
        if owner := caller_in(self.root):
            with suppress(OSError):  # some file systems have no owners
                os.chown(draft, owner.user, owner.group, follow_symlinks=False)

    def _list(self, prefix: str) -> tuple[StoredFile, ...]:
        with self._failures(f"list {self.root}"):
            return tuple(sorted(_whole_files(self.root, prefix), key=lambda entry: entry.name))

    @contextmanager
    def _failures(self, doing: str, kind: type[StoreFailed] = StoreFailed) -> Iterator[None]:
        try:
            yield
        except FileNotFoundError as error:
            raise NotThere(self.url, f"Could not {doing}.", why=_reason(error)) from None
        except OSError as error:
            remedy = ""
            if error.errno in NO_ROOM:
                remedy = f"Free some space in {self.root}, and run this again. Incomplete files are removed."
            elif error.errno == errno.EACCES:
                remedy = "Run this as the user who takes the backups, or give the files of the store to that user."
            raise kind(self.url, f"Could not {doing}.", why=_reason(error), remedy=remedy) from None


def give_name(draft: Path, path: Path) -> None:
    """Flush a finished file to the disk, and move it to `path`. AlreadyThere if that exists."""
    with open_handle(draft, os.O_RDONLY | os.O_NOFOLLOW) as handle:
        os.fchmod(handle, 0o600)
        os.fsync(handle)
    try:
        _link(draft, path)
    except FileExistsError:
        raise AlreadyThere(
            f"{path} already exists.", why="Existing backups are never overwritten."
        ) from None
    draft.unlink(missing_ok=True)
    sync(path.parent)


@contextmanager
def _locked(path: Path, *, shared: bool) -> Iterator[bool]:
    """False only if another process has the lock: some file systems have no locks."""
    with ExitStack() as stack:
        is_held = True
        with suppress(OSError):
            flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
            handle = stack.enter_context(open_handle(path, flags))
            is_held = try_lock(handle, shared=shared)
        yield is_held


def looks_unmounted(store: SnapshotStore) -> bool:
    """Tell whether it is an empty directory, like a mount point, or would lie below one."""
    for path in (store.root, *store.root.parents) if isinstance(store, DirectoryStore) else ():
        with suppress(OSError):
            return not any(path.iterdir())
    return False


def _sweep(drafts: Path) -> None:
    """Remove the files of interrupted saves. No save takes a day.

    Follows no link: if other users can write to the directory, they could make root empty any other
    one.
    """
    with open_handle(drafts, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW) as folder:
        for name in os.listdir(folder):
            with suppress(FileNotFoundError):  # its own save has just removed it
                if time.time() - os.lstat(name, dir_fd=folder).st_mtime > STALE_SECONDS:
                    os.unlink(name, dir_fd=folder)


def _whole_files(root: Path, prefix: str) -> Iterator[StoredFile]:
    """List the files below `root` whose names begin with `prefix`, without links and hidden
    files. It looks at no other file or folder."""

    def require_absent(error: OSError) -> None:
        """An unreadable folder must not look empty. Without a prefix, it may be somebody else's."""
        if prefix and error.errno not in (errno.ENOENT, errno.ENOTDIR):
            raise error

    for directory, subdirectories, files in os.walk(root, onerror=require_absent):
        here = Path(directory).relative_to(root)
        below = {name: f"{(here / name).as_posix()}/" for name in subdirectories}
        subdirectories[:] = sorted(
            name
            for name, folder in below.items()
            if not name.startswith(".") and (folder.startswith(prefix) or prefix.startswith(folder))
        )
        above = "".join(f"{part}/" for part in here.parts)
        for file in files:
            if file.startswith(".") or not (above + file).startswith(prefix):
                continue
            with suppress(FileNotFoundError):  # deleted meanwhile
                status = os.lstat(os.path.join(directory, file))
                if not stat.S_ISLNK(status.st_mode):
                    yield StoredFile(above + file, status.st_size)


def _link(draft: Path, path: Path) -> None:
    try:
        os.link(draft, path, follow_symlinks=False)
    except OSError as error:
        if error.errno not in NO_HARD_LINKS:
            raise
        # A file system without hard links: create an empty file first, which only one process can
        # do.
        os.close(os.open(path, NEW_FILE, 0o600))
        rename_durably(draft, path)


def _reason(error: OSError) -> str:
    return f"{error.filename or ''}: {error.strerror or error}".lstrip(": ")
