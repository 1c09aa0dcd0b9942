"""The interface of a backup store: files are written completely or not at all, and never
overwritten."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from etcdpilot.backups.keyring import Keyring
from etcdpilot.model.errors import HostFailed, NamedRefusal, SpecError

if TYPE_CHECKING:
    from etcdpilot.backups.store_pair import StorePair

# Valid on every file system; not an option, a hidden file or a parent directory.
PART = r"[A-Za-z0-9][A-Za-z0-9._-]{0,199}"
NAME = re.compile(rf"{PART}(?:/{PART}){{0,7}}")
CHUNK = 1 << 20


@dataclass(frozen=True, slots=True)
class StoredFile:
    name: str
    size: int


@dataclass(frozen=True, slots=True)
class Protection:
    """What a store does against the deletion of a file."""

    lock: str = ""  # such as `locked until 2027-01-31 12:00 UTC`
    keeps_versions: bool = False  # a deletion only hides it


class StoreFailed(HostFailed):
    """The store could not write or read a file; `host` is its URL."""


class NotThere(StoreFailed):
    """The file, or the store itself, does not exist."""


class NoBucket(NotThere):
    """The bucket does not exist. etcdpilot does not create buckets."""


class InUse(StoreFailed):
    """Another command reads the file, so it is not deleted."""


class FileLocked(StoreFailed):
    """A retention rule of the store forbids deleting or replacing the file."""


class AlreadyThere(NamedRefusal):
    """A file with this name exists, and is not overwritten."""

    code = "REF-046"


class SnapshotStore(Protocol):
    """Every call may raise StoreFailed. Names look like
    `prod/20260131T235959Z-1234-0a1b2c3d.db`."""

    keyring: Keyring  # for the backups in it; the store itself only moves bytes
    pair: StorePair | None = None  # if readers of backups also use a second store

    @property
    def url(self) -> str:
        """As in the cluster file, without secrets."""
        ...

    def drafts(self) -> Path | None:
        """A local directory from which `put_file` can move files instead of copying them, or
        None."""
        ...

    async def put(self, name: str, content: bytes) -> None:
        """Write a small file. AlreadyThere if it exists, even if it was created at the same
        time."""
        ...

    async def put_file(self, name: str, path: Path) -> None:
        """Write a large file; `path` may be moved. AlreadyThere if it exists."""
        ...

    async def replace(self, name: str, content: bytes) -> None:
        """Overwrite a small file, such as a manifest after a test of its backup."""
        ...

    def get(self, name: str) -> AsyncIterator[bytes]:
        """The content in pieces. NotThere if it does not exist."""
        ...

    async def list(self, prefix: str = "") -> tuple[StoredFile, ...]:
        """All complete files whose names start with `prefix`, sorted by name."""
        ...

    async def delete(self, name: str) -> None:
        """NotThere if it does not exist; InUse if another command reads it in place; FileLocked
        if the store refuses it."""
        ...

    async def protection(self, name: str) -> Protection:
        """As far as the store tells it before a deletion."""
        ...

    async def require_usable(self) -> None:
        """StoreFailed if nothing can be written: the bucket is missing, or the store denies access
        or does not answer."""
        ...


def require_name(name: str) -> str:
    """The name; SpecError if it is not valid on every file system, or could leave the directory."""
    if NAME.fullmatch(name) is None:
        raise SpecError(
            f"{name!r} cannot be used as the name of a backup.",
            why="Each part between slashes must begin with a letter or digit, and contain only letters, digits, dots, - and _.",
        )
    return name


async def files_in(store: SnapshotStore, prefix: str) -> tuple[StoredFile, ...]:
    """List files. A directory that does not exist yet has none."""
    try:
        return await store.list(prefix)
    except NoBucket:
        raise
    except NotThere:
        return ()


async def read_all(store: SnapshotStore, name: str, most: int = 1 << 20) -> bytes:
    """Read a small file; SpecError if it has more than `most` bytes."""
    content = bytearray()
    async for chunk in store.get(name):
        content += chunk
        if len(content) > most:
            raise SpecError(
                f"{name} in {store.url} has more than {most} bytes.",
                why="So it is not the manifest of a backup: these are much smaller.",
            )
    return bytes(content)
