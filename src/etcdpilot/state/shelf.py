"""Where a shared state lies: small files with conditional writes. A directory implements it here,
an object store in `backups/bucket_shelf.py`."""

import hashlib
import json
import os
import secrets
import stat
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from etcdpilot.files.atomic_writes import delete, write_private
from etcdpilot.files.file_locks import try_lock
from etcdpilot.libs.durable_files import make_directory, sync
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.store_errors import StoreSilent, WriteConflict

LARGEST = 16 << 20


class ShelfFile(NamedTuple):
    """`tag` changes with its content, like an ETag."""

    content: bytes
    tag: str


class StateShelf(Protocol):
    """Every call blocks, and may raise HostFailed: StoreSilent if trying again may help. Others can
    write there, so nothing that it returns is trusted."""

    @property
    def url(self) -> str: ...

    def fetch(self, name: str, *, in_a_hurry: bool = False) -> ShelfFile | None:
        """A file of more than LARGEST bytes is returned without its content."""

    def swap(self, name: str, content: bytes, tag: str | None) -> str:
        """Write it if it still has this tag, or for None does not exist. Raises WriteConflict
        otherwise. Returns the new tag."""

    def names(self, folder: str) -> list[str]: ...

    def discard(self, name: str) -> None:
        """It may be missing."""

    def prepare(self) -> None:
        """Before the first write of a state that moves here."""


def overwrite(shelf: StateShelf, name: str, content: bytes) -> None:
    before = shelf.fetch(name)
    shelf.swap(name, content, before.tag if before else None)


def require_conditional_writes(shelf: StateShelf) -> None:
    """Some stores ignore conditions. Two commands would then undo each other's changes."""
    name = f"probe-{secrets.token_hex(4)}"
    first = shelf.swap(name, b"1", None)
    try:
        shelf.swap(name, b"2", first)
        for outdated in (None, first):
            with suppress(WriteConflict):
                shelf.swap(name, b"3", outdated)
                raise HostFailed(
                    shelf.url,
                    f"{shelf.url} cannot keep a shared state. Nothing was changed.",
                    why="It has accepted a write whose condition (If-Match or If-None-Match) was false.",
                    remedy="Upgrade the server, or write another `state.store` into the cluster file.",
                )
    finally:
        with suppress(HostFailed):
            shelf.discard(name)


class DirectoryShelf:
    """A folder below `store`, which may be on a network file system with locks. Folders and files
    get the permissions of `store`, so that all who can write there can use them."""

    def __init__(self, store: Path, folder: str) -> None:
        self.store, self.root = store, store / folder

    @property
    def url(self) -> str:
        return str(self.root)

    def fetch(self, name: str, *, in_a_hurry: bool = False) -> ShelfFile | None:
        with self._failures(f"read {name}"):
            try:
                handle = os.open(self.root / name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
            except FileNotFoundError:
                return None
            with os.fdopen(handle, "rb") as file:
                content = file.read(LARGEST + 1) or b""
            return ShelfFile(content if len(content) <= LARGEST else b"", tag_of(content))

    def swap(self, name: str, content: bytes, tag: str | None) -> str:
        with self._failures(f"write {name}"), self._alone():
            present = self.fetch(name)
            if (present.tag if present else None) != tag:
                raise WriteConflict(self.url, f"{name} in {self.url} was changed meanwhile.")
            with self._opened(name.rpartition("/")[0]) as folder:
                write_private(self.root / name, content, self._mode & 0o666, directory=folder)
        return tag_of(content)

    def names(self, folder: str) -> list[str]:
        with self._failures("list the files"), suppress(FileNotFoundError):
            return sorted(each.name for each in (self.root / folder).iterdir())
        return []

    def discard(self, name: str) -> None:
        inner, _, own = name.rpartition("/")
        with self._failures(f"delete {name}"), self._opened(inner) as folder:
            delete(Path(own), folder)

    def prepare(self) -> None:
        """Other commands do not create it: it may be a file system that is not mounted."""
        try:
            make_directory(self.store, 0o777)
        except OSError as error:
            what = f"{self.store} cannot be created."
            raise HostFailed(self.url, what, why=f"{error.strerror}.") from None

    @property
    def _mode(self) -> int:
        return stat.S_IMODE(self.store.stat().st_mode) & ~stat.S_ISVTX

    @contextmanager
    def _opened(self, inner: str) -> Iterator[int]:
        """Creates the folders. Follows no link that another user has put there."""
        handle = os.open(self.store, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for part in filter(None, (self.root.name, inner)):
                is_new = False
                with suppress(FileExistsError):
                    os.mkdir(part, dir_fd=handle)
                    sync(Path(), handle)
                    is_new = True
                below = os.open(part, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=handle)
                os.close(handle)
                handle = below
                if is_new:
                    os.fchmod(handle, self._mode)
            yield handle
        finally:
            os.close(handle)

    @contextmanager
    def _alone(self) -> Iterator[None]:
        """NFS locks only files that are open for writing."""
        with self._opened("") as folder:
            try:
                handle = os.open(".writing", os.O_RDWR | os.O_CREAT | os.O_EXCL, dir_fd=folder)
                os.fchmod(handle, self._mode & 0o666)
            except FileExistsError:
                handle = os.open(".writing", os.O_RDWR | os.O_NOFOLLOW, dir_fd=folder)
        try:
            self._wait_for(handle)
            yield
        finally:
            os.close(handle)

    def _wait_for(self, handle: int) -> None:
        for _ in range(500):
            if try_lock(handle):
                return
            time.sleep(0.01)
        why = f"Another process has locked {self.root}/.writing for more than 5 s."
        raise StoreSilent(self.url, f"Could not write in {self.url}.", why=why)

    @contextmanager
    def _failures(self, doing: str) -> Iterator[None]:
        if not self.store.is_dir():
            raise StoreSilent(
                self.url,
                f"Could not {doing} in {self.url}.",
                why=f"There is no directory {self.store}.",
                remedy="Mount it, or correct `state.store` in the cluster file.",
            )
        try:
            yield
        except OSError as error:
            what = f"Could not {doing} in {self.url}."
            raise HostFailed(self.url, what, why=f"{error.strerror}.") from None


def tag_of(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


class ShelfLease:
    """A file on a shelf, in the form of a Lease for `ClusterLease`. It names only its holder."""

    NAME = "lock.json"
    keeper = "the store"

    def __init__(self, shelf: StateShelf) -> None:
        self.shelf = shelf

    def __str__(self) -> str:
        return f"{self.shelf.url}/{self.NAME}"

    def get(self) -> dict[str, Any] | None:
        """A damaged one is free."""
        found = self.shelf.fetch(self.NAME)
        if found is None:
            return None
        try:
            read = json.loads(found.content)
            spec, notes = ({x: str(y) for x, y in read[part].items()} for part in ("spec", "notes"))
        except ValueError, TypeError, KeyError, AttributeError, RecursionError:
            spec, notes = {}, {}
        return {"spec": spec, "metadata": {"annotations": notes}, "tag": found.tag}

    def put(
        self, before: dict[str, Any] | None, content: dict[str, Any], annotations: Mapping[str, str]
    ) -> dict[str, Any]:
        text = json.dumps({"spec": content["spec"], "notes": dict(annotations)})
        tag = self.shelf.swap(self.NAME, text.encode(), before["tag"] if before else None)
        return content | {"metadata": {"annotations": annotations}, "tag": tag}

    def delete(self, before: dict[str, Any]) -> None:
        """Few stores can delete conditionally, so it is emptied."""
        self.put(before, {"spec": {}}, {})
