"""Where the records of a cluster are kept: the interface, and a directory that implements it.

Commands know a cluster by its local folder. `keep_elsewhere` gives such a folder another store.
"""

import json
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from datetime import datetime
from itertools import count
from pathlib import Path
from typing import Protocol

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.file_locks import open_handle, try_lock, wait_for_lock
from etcdpilot.files.permissions import (
    make_directory,
    make_private_directory,
    others_can_make,
    require_trusted,
)
from etcdpilot.libs.durable_files import sync
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Busy, EtcdpilotError, SpecError
from etcdpilot.model.state.locks import QUESTION, Holder

DRILL = "drill"  # the folder and the name of the cluster in which a backup is tested
RECOVERY = "recovery"
FETCHED = "restoring.db"  # a snapshot from a store, until its restore is complete
FETCHING = "restoring.new"
PLAIN_COPIES = (f"{DRILL}/cluster.yaml", RECOVERY, FETCHED, FETCHING)
LAST_COPY_FILE = "shared-state.age"  # in the local folder of a state that is in a store

LOCK, IGNORE = "lock", ".gitignore"
LARGEST_LOG = 4 << 20  # about 12,000 steps of the journal
WHAT = "The state directory"
RecordChange = Callable[[bytes | None], bytes | None]


# Where records are, for people and for other programs. Only the store knows how they are kept.


class RecordPlaces:
    """Each record is a file below `root`. A store that keeps them elsewhere has a subclass."""

    is_shared = False  # other machines read and write the same records

    def __init__(self, root: Path) -> None:
        self.root = root

    @property
    def whole(self) -> str:
        """The place of all records, as it stands within a sentence."""
        return str(self.root)

    def of(self, name: str) -> str:
        """The place of a record, or of a folder of them. It may begin a sentence."""
        return str(self.root / name)

    def removal(self, *names: str) -> Command:
        return Command.shell("rm {}", [self.root / name for name in names])

    def showing(self, name: str) -> Command:
        return Command.shell("cat {}", self.root.absolute() / name)

    def file(self, name: str) -> Path:
        """A file with the present content of the record. It is missing if the record is."""
        return self.root / name

    def author(self, user: str) -> str:
        """Who the journal names for what `user` does on this machine."""
        return user


class RecordStore(Protocol):
    """Contents by name, such as `authorities/peer-ca.key`.

    Each write is complete or has not happened, and is durable before the next one begins. Callers
    rely on this order to survive a crash.
    """

    places: RecordPlaces

    def read(self, name: str) -> bytes | None:
        """None if there is no such record."""

    def names(self, folder: str) -> list[str]:
        """The sorted names directly below `folder/`, without it."""

    def locked(self, holder: Mapping[str, object], now: datetime) -> AbstractContextManager[None]:
        """Hold the lock, or raise Busy at once. `holder` describes this process to others."""

    def holder(self) -> Holder | None:
        """Who seems to hold the lock, if that can be another machine. Only for reports."""

    def problem(self) -> EtcdpilotError | None:
        """Why `read` answers from a copy that may be outdated. The lock is then refused."""

    def write(self, name: str, content: bytes | None) -> None:
        """Only called with the lock. None deletes the record. A store whose lock can expire must
        make this conditional on the version that it found when it took the lock."""

    def append(self, name: str, line: bytes) -> None:
        """Like `write`, for the journal."""

    def update(self, name: str, change: RecordChange) -> None:
        """Read, change and write in one step, without the lock. `change` may be called again."""


ELSEWHERE: dict[Path, RecordStore] = {}
STAND_INS: dict[Path, RecordStore] = {}


def keep_elsewhere(root: Path, store: RecordStore) -> None:
    """For the rest of this process, the records that belong to `root` are in `store`."""
    ELSEWHERE[root.resolve()] = store


def keep_here(root: Path) -> None:
    if ELSEWHERE:
        ELSEWHERE.pop(root.resolve(), None)


@contextmanager
def standing_in(
    root: Path, contents: Mapping[str, bytes], files: tuple[str, ...]
) -> Iterator[None]:
    """Let these records stand for those of `root`, which stay as they are, while the block runs.
    Those whose names begin with one of `files` are written to a temporary folder."""
    from tempfile import TemporaryDirectory

    with TemporaryDirectory(prefix="etcdpilot-") as folder:
        stand_in = RecordsInMemory(Path(folder), contents)
        stand_in.places.is_shared = store_at(root).places.is_shared
        for name in (each for each in contents if each.startswith(files)):
            stand_in.write(name, contents[name])
        STAND_INS[root.resolve()] = stand_in
        try:
            yield
        finally:
            del STAND_INS[root.resolve()]


def store_at(root: Path) -> RecordStore:
    others = ELSEWHERE | STAND_INS
    return (others.get(root.resolve()) if others else None) or RecordDirectory(root)


class RecordDirectory:
    """One file for each record, which only its owner can read. Created with the first write.
    Refused if other users could change it, because its certificates decide who is trusted."""

    def __init__(self, root: Path) -> None:
        require_trusted(root, WHAT, there=root.is_dir())
        if others_can_make(root):
            # Create it now. Otherwise, another user could, and we would trust the files in it.
            make_private_directory(root, WHAT)
        self.root, self.places = root, RecordPlaces(root)

    def read(self, name: str) -> bytes | None:
        try:
            # Without pathlib, which takes longer than the read. A command reads hundreds.
            with open(f"{self.root}/{name}", "rb", buffering=0) as file:  # noqa: PTH123
                return file.readall()
        except FileNotFoundError, NotADirectoryError:
            return None

    def names(self, folder: str) -> list[str]:
        return sorted(path.name for path in (self.root / folder).glob("*") if path.is_file())

    def holder(self) -> None:
        """The records of runs tell what happens on this machine."""

    def problem(self) -> EtcdpilotError | None:
        return None

    def write(self, name: str, content: bytes | None) -> None:
        path = self.root / name
        if content is None:
            with suppress(FileNotFoundError):
                path.unlink()
                sync(path.parent)
            return
        self.make()
        make_directory(path.parent)
        write_private(path, content)

    def append(self, name: str, line: bytes) -> None:
        """Add a line to a log. One that has become too large loses its older half, except for
        the first line, which dates the cluster."""
        with open_handle(self.root / name, os.O_RDWR | os.O_CREAT | os.O_APPEND) as handle:
            size = os.fstat(handle).st_size
            if not size:
                sync((self.root / name).parent)
            elif os.pread(handle, 1, size - 1) != b"\n":  # a crash has torn the last line
                line = b"\n" + line
            os.write(handle, line)
            os.fdatasync(handle) if hasattr(os, "fdatasync") else os.fsync(handle)
        if size > LARGEST_LOG:
            content = (self.root / name).read_bytes()
            cut = content.index(b"\n", size - LARGEST_LOG // 2)
            self.write(name, content.partition(b"\n")[0] + content[cut:])

    def update(self, name: str, change: RecordChange) -> None:
        if not self.root.exists() and change(None) is None:
            return
        self.make()
        with alone_in(self.root):
            try:
                before = self.read(name)
            except PermissionError:  # written by root, and replaced now
                before = None
            if (after := change(before)) != before:
                self.write(name, after)

    @contextmanager
    def locked(self, holder: Mapping[str, object], now: datetime) -> Iterator[None]:
        """The kernel releases the lock when the process ends, so nothing needs cleaning up after a
        killed one. A directory that was only created for the lock is removed afterwards."""
        made = [each for each in (self.root, *self.root.parents) if not each.exists()]
        handle = self._lock_file(now)
        try:
            os.ftruncate(handle, 0)
            os.pwrite(handle, json.dumps(holder).encode(), 0)
            yield
        finally:
            if made and {each.name for each in self.root.glob("*")} <= {LOCK, IGNORE}:
                for name in (IGNORE, LOCK):
                    (self.root / name).unlink(missing_ok=True)
                with suppress(OSError):  # another cluster has its state directory beside it
                    for each in made:
                        each.rmdir()
            os.close(handle)

    def _lock_file(self, now: datetime) -> int:
        """Open and lock the file. Raises Busy if another process holds the lock."""
        path = self.root / LOCK
        while True:
            self.make()
            try:
                handle = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
            except FileNotFoundError:
                continue  # the directory was removed in this moment
            if not try_lock(handle):
                owner = holder_of(handle)
                os.close(handle)
                held_for = Holder(owner).held_for(now)
                raise Busy(
                    f"Another etcdpilot is changing this cluster: {owner}.",
                    why=f"It has held {path}{held_for and f' for {held_for}'}.",
                    remedy=f"Wait until it has finished, then run this again. {QUESTION}",
                )
            if is_file_of(handle, path):
                return handle
            os.close(handle)  # the process that held the lock has removed this file

    def make(self) -> None:
        """Create the directory. Raises SpecError if that is not possible."""
        try:
            make_private_directory(self.root, WHAT)
            ignore = self.root / IGNORE
            if not ignore.exists():
                ignore.write_text("*\n")
                sync(ignore)
        except OSError as error:
            raise SpecError(
                f"The state directory {self.root} cannot be created.",
                why=f"{error.strerror}: {error.filename}",
                remedy="Choose a directory that you can write to, with --dir (for up) or --state.",
            ) from error


class RecordsInMemory(RecordDirectory):
    """The records of a copy that is not imported. It is only read, and keeps no notes."""

    def __init__(self, root: Path, contents: Mapping[str, bytes]) -> None:
        self.root, self.places, self.contents = root, RecordPlaces(root), contents

    def read(self, name: str) -> bytes | None:
        return self.contents.get(name)

    def names(self, folder: str) -> list[str]:
        return names_in(folder, self.contents)

    def update(self, name: str, change: RecordChange) -> None:
        pass


def unused_folder(root: Path, title: str) -> Path:
    folders = (root / f"{title}-{number}" for number in count(1))
    return next(each for each in folders if not each.exists())


def names_in(folder: str, records: Iterable[str]) -> list[str]:
    """Return the sorted names of those `records` that are directly below `folder/`, without it."""
    places = (name.rpartition("/") for name in records)
    return sorted(name for parent, _, name in places if parent == folder)


def is_file_of(handle: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(handle), path.stat())
    except FileNotFoundError:
        return False


@contextmanager
def alone_in(folder: Path) -> Iterator[None]:
    """Wait until no other process creates this folder, or updates a note in it."""
    with open_handle(folder, os.O_RDONLY | os.O_DIRECTORY) as handle:
        wait_for_lock(handle)
        yield


def holder_of(handle: int) -> str:
    """A description of the process that holds the lock."""
    try:
        return owner_of(json.loads(os.pread(handle, 4096, 0)))
    except ValueError, KeyError:
        return "it has just started"


def owner_of(holder: Mapping[str, object]) -> str:
    return f"{holder['doing']}, process {holder['pid']} of {holder['user']} on {holder['host']}, since {holder['since']}"


def busy(holder: Holder, lock: str, now: datetime, more_advice: str = "") -> Busy:
    held_for = holder.held_for(now)
    holding = f"has held {lock} for {held_for}" if held_for else f"holds {lock}"
    doing = f" and is at {holder.progress}" if holder.progress else ""
    return Busy(
        f"Another etcdpilot is changing this cluster: {holder.owner}.",
        why=f"It {holding}{doing}.",
        remedy=f"Wait until it has finished, then run this again. {QUESTION}{more_advice}",
    )


class RecordCopies:
    """Keeps copies of records in the local folder, for programs that read them as files.
    `always`: beginnings of the names of records that need one. Others have one from the moment
    when somebody asks for their file."""

    def __init__(self, folder: RecordDirectory, always: tuple[str, ...]) -> None:
        self.folder, self.always = folder, always

    def exists(self, name: str) -> bool:
        return is_inside(name) and (self.folder.root / name).is_file()

    def has(self, name: str) -> bool:
        return (is_inside(name) and name.startswith(self.always)) or self.exists(name)

    def write(self, name: str, content: bytes | None) -> None:
        if self.folder.read(name) != content:
            self.folder.write(name, content)


def is_inside(name: str) -> bool:
    return all(part not in ("", ".", "..") for part in name.split("/"))
