"""Makes a plain snapshot of whatever users have as a backup. Every command that reads a snapshot
gets it from here: see `readable`. The input is never changed."""

from __future__ import annotations

import asyncio
import tempfile
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from etcdpilot.files.scratch import scratch_folder
from etcdpilot.files.writing import NO_ROOM
from etcdpilot.libs.archives.formats import HEAD, FileFormat, described, format_of
from etcdpilot.libs.snapshot.values import Fault, FaultKind, Manifest
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import HostFailed, Refused, SpecError

ACCEPTED = (
    "Name a snapshot, a copy of member/snap/db or a data directory. It may be packed with gzip, xz, zstd, bzip2, "
    "zip or tar."
)


@dataclass(frozen=True, slots=True)
class BackupInput:
    """`name`: what the user has called it. `notes`: sentences about how `path` was made of that. If
    it `is_temporary`, it is deleted when the command ends."""

    path: Path
    name: str
    manifest: Manifest | None = None
    notes: tuple[str, ...] = ()
    is_temporary: bool = False


class NoSnapshot(Refused):
    """No snapshot can be made of the input. `fault` says so to `backup verify`."""

    def __init__(self, what: str, fault: Fault, remedy: Advice) -> None:
        why = f"{fault.what[:1].upper()}{fault.what[1:]}."
        super().__init__(f"{what} Nothing was changed.", why=why, remedy=remedy)
        self.fault = fault


@asynccontextmanager
async def readable(given: BackupInput) -> AsyncIterator[BackupInput]:
    """As a database file. The same input always gives the same bytes, by which an interrupted
    restore recognises it. What is missing or unreadable is passed on."""
    async with unpacked(given) as found:
        if found.path.is_dir():
            raise unusable(given.name, "is a directory")
        yield found


@asynccontextmanager
async def unpacked(given: BackupInput) -> AsyncIterator[BackupInput]:
    """As a database file or a directory, which may be damaged."""
    head = head_of(given.path)
    if head is None or format_of(head) is FileFormat.DATABASE:
        yield given
    elif format_of(head) is not FileFormat.OTHER:
        with private_folder(given.name) as folder:
            yield await extracted(given, folder)
    elif given.manifest is not None:  # so it was a snapshot, and verifying it names the damage
        yield given
    else:
        raise unusable(given.name, described(head))


def head_of(path: Path) -> bytes | None:
    try:
        if not path.is_file():
            return None
        with path.open("rb") as file:
            return file.read(HEAD)
    except OSError:
        return None


async def extracted(given: BackupInput, folder: Path) -> BackupInput:
    from etcdpilot.libs.archives.extracting import extract
    from etcdpilot.libs.archives.streams import ArchiveCut, ArchiveDamaged, ArchiveUnusable

    ended = threading.Event()

    def check() -> None:
        if ended.is_set():
            raise asyncio.CancelledError

    try:
        with reading(given.name):
            found = await asyncio.to_thread(extract, given.path, folder, check)
    except ArchiveUnusable as why:
        raise unusable(given.name, str(why)) from None
    except ArchiveDamaged as why:
        kind = FaultKind.TRUNCATED if isinstance(why, ArchiveCut) else FaultKind.CHANGED
        raise NoSnapshot(
            f"{given.name} cannot be unpacked.",
            Fault(kind, str(why)),
            "If it is a copy, fetch it again. Otherwise use another backup.",
        ) from None
    finally:
        ended.set()
    inner = f": {found.name}" if found.name else ""
    note = f"Unpacked from {', '.join(each.value for each in found.layers)}{inner}."
    return replace(given, path=found.path, notes=(*given.notes, note), is_temporary=True)


def unusable(name: str, what: str) -> NoSnapshot:
    has_cure = what.endswith((" first", " of them"))
    return NoSnapshot(
        f"{name} cannot be read as a snapshot.",
        Fault(FaultKind.NOT_A_SNAPSHOT, f"it {what}"),
        "" if has_cure else ACCEPTED,
    )


@contextmanager
def private_folder(name: str) -> Iterator[Path]:
    with ExitStack() as stack:
        with reading(name):
            folder = stack.enter_context(scratch_folder())
        yield folder


@contextmanager
def reading(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in NO_ROOM:
            place = f": {error.filename}" if error.filename else "."
            raise SpecError(f"{name} cannot be read.", why=f"{error.strerror}{place}") from None
        raise HostFailed(
            "this machine",
            f"There is not enough space in {tempfile.gettempdir()} to unpack {name}.",
            why=f"{error.strerror}.",
            remedy=Remedy(
                "Free some space, or name a directory on another disk. Then run this again.",
                Command.shell("export TMPDIR=DIRECTORY"),
            ),
        ) from None
