"""The interface of a backup store: files are written completely or not at all, and never
overwritten."""

from __future__ import annotations

import copy
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import nullcontext
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from time import monotonic
from typing import Protocol

from msgspec import Struct

from etcdpilot.backups.keyring import Keyring
from etcdpilot.model.errors import EtcdpilotError, HostFailed, NamedRefusal, SpecError
from etcdpilot.state.store_patience import store_deadline

# Valid on every file system; not an option, a hidden file or a parent directory.
PART = r"[A-Za-z0-9][A-Za-z0-9._-]{0,199}"
NAME = re.compile(rf"{PART}(?:/{PART}){{0,7}}")
CHUNK = 1 << 20
REHYDRATE = "Restore or rehydrate its files with your provider's tools, which can take hours."


class StoredFile(Struct, frozen=True):
    name: str
    size: int


class Protection(Struct, frozen=True):
    """What a store does against the deletion of a file."""

    lock: str = ""  # such as `locked until 2027-01-31 12:00 UTC`
    keeps_versions: bool = False  # a deletion only hides it


class StoreFailed(HostFailed):
    """The store could not write or read a file; `host` is its URL."""


class NotThere(StoreFailed):
    """The file, or the store itself, does not exist."""


class NoBucket(NotThere):
    """The bucket does not exist. etcdpilot does not create buckets."""


class StoreMissing(StoreFailed):
    """What is at its place is not the store that has the earlier backups."""

    promise = "BAK-019"


class FileUnreadable(StoreFailed):
    """The store answers, but does not give out this file. Others may be readable."""


class FileArchived(FileUnreadable):
    """The file is in a tier that is offline, such as Glacier or Azure's Archive."""


class InUse(StoreFailed):
    """Another command reads the file, so it is not deleted."""


class FileLocked(StoreFailed):
    """A retention rule of the store forbids deleting or replacing the file."""


class AlreadyThere(NamedRefusal):
    """A file with this name exists, and is not overwritten."""

    code = "REF-046"


class StoreGuard:
    """Decides whether a store may be used. This one, for a store without a cluster, allows all."""

    def require_not_rehearsing(self, store: SnapshotStore) -> None:
        """Raise StoreFailed if the cluster may only read it."""

    async def require_present(self, store: SnapshotStore, *, writes: bool) -> None:
        """Raise StoreFailed if it is not the store that the cluster knows."""

    async def remember(self, store: SnapshotStore) -> None:
        """Give it an identity if it has none, and note that."""


class SnapshotStore(Protocol):
    """Every call may raise StoreFailed. Names look like
    `prod/20260131T235959Z-1234-0a1b2c3d.db`."""

    keyring: Keyring  # for the backups in it; the store itself only moves bytes
    pair: StorePair | None = None  # if readers of backups also use a second store
    guard: StoreGuard = StoreGuard()

    @property
    def url(self) -> str:
        """As in the cluster file, without secrets."""

    def drafts(self) -> Path | None:
        """A local directory from which `put_file` can move files instead of copying them, or
        None."""

    async def put(self, name: str, content: bytes) -> None:
        """Write a small file. AlreadyThere if it exists, even if it was created at the same
        time."""

    async def put_file(self, name: str, path: Path) -> None:
        """Write a large file; `path` may be moved. AlreadyThere if it exists."""

    async def replace(self, name: str, content: bytes) -> None:
        """Overwrite a small file, such as a manifest after a test of its backup."""

    def get(self, name: str) -> AsyncIterator[bytes]:
        """The content in pieces. NotThere if it does not exist, or FileUnreadable."""

    async def is_archived(self, name: str) -> bool:
        """Tell whether `get` would raise FileArchived, without a download."""
        return False

    async def list(self, prefix: str = "") -> tuple[StoredFile, ...]:
        """All complete files whose names start with `prefix`, sorted by name."""

    async def delete(self, name: str) -> None:
        """NotThere if it does not exist; InUse if another command reads it in place; FileLocked
        if the store refuses it."""

    async def abort_uploads(self, folder: str, before: datetime) -> None:
        """Remove the parts of unfinished uploads that began `before`, if the store allows that."""
        return

    async def protection(self, name: str) -> Protection:
        """As far as the store tells it before a deletion."""

    async def require_usable(self) -> None:
        """StoreFailed if nothing can be written: the bucket is missing, or the store denies access
        or does not answer."""


type Reader[Result] = Callable[[SnapshotStore], Awaitable[Result]]
PAUSE_SECONDS = 60.0  # until a store that has failed is asked again
RECORDER_SECONDS = 10.0  # for an answer of the second store


@dataclass
class StorePair:
    """Reads two stores as one: each file comes from the first that has it intact.

    `failures` says by URL why a store cannot be listed, and `detour` why a file came from the
    second store. A recorder must list the first one, or it could give a number to two segments."""

    stores: tuple[SnapshotStore, ...]
    for_recorder: bool = False
    failures: dict[str, str] = field(default_factory=dict)
    missing: set[str] = field(default_factory=set)
    detour: str = ""
    _paused_until: dict[SnapshotStore, float] = field(default_factory=dict)

    @classmethod
    def of(cls, store: SnapshotStore) -> StorePair:
        return store.pair or cls((store,))

    def as_store(self) -> SnapshotStore:
        """Return the first store, with this pair for those who read backups from it."""
        store = copy.copy(self.stores[0])
        store.pair = self
        return store

    @property
    def answering(self) -> list[SnapshotStore]:
        return [each for each in self.stores if self._paused_until.get(each, 0) < monotonic()]

    @property
    def warnings(self) -> tuple[str, ...]:
        failed = (f"Only the other store is used, not {x}. {y}" for x, y in self.failures.items())
        return tuple(filter(None, (*failed, self.detour)))

    async def from_each[Result](self, read: Reader[Result]) -> dict[SnapshotStore, Result]:
        """Ask both stores. One may fail, if the other answers."""
        results = {}
        for store in self.answering:
            try:
                results[store] = await self._ask(store, read)
            except EtcdpilotError as error:
                if self.answering == [store] or (self.for_recorder and store is self.stores[0]):
                    raise
                self.failures[store.url] = error.summary
                self.missing |= {store.url} if isinstance(error, StoreMissing) else set()
                self._paused_until[store] = monotonic() + PAUSE_SECONDS
        return results

    async def from_either[Result](self, read: Reader[Result]) -> Result:
        """Ask the second store if the first fails. If both fail, the error has both causes."""
        errors: list[EtcdpilotError] = []
        for store in self.answering:
            try:
                result = await self._ask(store, read)
            except EtcdpilotError as error:
                errors.append(error)
                continue
            if errors:
                self.note_detour(errors[0].why or errors[0].what)
            return result
        if errors[-1].why != errors[0].why:
            errors[0].why += f" In the second store: {errors[-1].why}"
        raise errors[0]

    def note_detour(self, cause: str) -> None:
        self.detour = f"The second store is used, {self.stores[-1].url}. In the first: {cause}"

    async def _ask[Result](self, store: SnapshotStore, read: Reader[Result]) -> Result:
        is_limited = self.for_recorder and store is not self.stores[0]
        deadline = store_deadline(RECORDER_SECONDS, waits=False) if is_limited else nullcontext()
        try:
            async with deadline:
                return await read(store)
        except TimeoutError:
            raise StoreFailed(store.url, f"{store.url} does not answer.") from None


def require_name(name: str) -> str:
    """The name; SpecError if it is not valid on every file system, or could leave the directory."""
    if NAME.fullmatch(name) is None:
        raise SpecError(
            f"{name!r} cannot be used as the name of a backup.",
            why="Each part between slashes must begin with a letter or digit, and contain only letters, digits, dots, - and _.",
        )
    return name


async def files_in(store: SnapshotStore, prefix: str) -> tuple[StoredFile, ...]:
    """List files. A directory that does not exist yet has none, unlike one that has vanished."""
    try:
        files = await store.list(prefix)
    except NoBucket:
        raise
    except NotThere:
        files = ()
    if not files:
        await store.guard.require_present(store, writes=False)
    return files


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
