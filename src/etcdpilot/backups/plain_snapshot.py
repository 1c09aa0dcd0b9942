"""Makes a plain snapshot of whatever users have as a backup. Every command that reads a snapshot
gets it from here: see `readable`. The input is never changed."""

import asyncio
import os
import re
import shutil
import tempfile
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from copy import replace
from pathlib import Path

from msgspec import Struct, field

from etcdpilot.backups.keyring import Keyring
from etcdpilot.files.atomic_writes import NO_ROOM
from etcdpilot.files.file_locks import try_lock
from etcdpilot.files.scratch import scratch_folder, unnamed_file
from etcdpilot.libs.archives.formats import (
    HEAD,
    FileFormat,
    described,
    format_of,
    is_age,
    is_wrapped,
)
from etcdpilot.libs.salvage.places import data_below, find_places, unread_wal_notes
from etcdpilot.libs.salvage.results import Salvage, Unsalvageable
from etcdpilot.libs.snapshot.snapshot_values import Fault, FaultKind, Manifest, Verdict
from etcdpilot.libs.snapshot.trailer import size_before_text
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import HostFailed, NamedRefusal, SpecError
from etcdpilot.model.reports.unused_data import split_name
from etcdpilot.model.units import plural

ACCEPTED = (
    "Name a snapshot, a copy of member/snap/db or a data directory. It may be packed with gzip, xz, zstd, bzip2, "
    "zip or tar."
)
ANOTHER = "If it is a copy, fetch it again. Otherwise use another backup."
TEXT_AFTER = "Text follows the snapshot, as from redirected output. It is ignored."
NOT_READ = (FaultKind.NOT_A_SNAPSHOT, FaultKind.NO_KEY, FaultKind.NOT_AUTHENTIC, FaultKind.ARCHIVED)
WAL_APPLIED = "The WAL of this data directory was applied to a copy of its database"
UNCHECKED_VALUES = "A data directory has no checksum, so a damaged value would go unnoticed."


class BackupInput(Struct, frozen=True):
    """`name`: what the user has called it. `notes`: sentences about how `path` was made of that. If
    it `is_temporary`, it is deleted when the command ends. `unchecked`: a sentence about what its
    SHA-256 does not vouch for, because etcdpilot has made the file from data that has none."""

    path: Path
    name: str
    manifest: Manifest | None = None
    notes: tuple[str, ...] = ()
    is_temporary: bool = False
    keyring: Keyring = field(default_factory=Keyring)
    unchecked: str = ""


class NoSnapshot(NamedRefusal):
    """No snapshot can be made of the input. `fault` says so to `backup verify`."""

    code = "REF-038"

    def __init__(self, what: str, fault: Fault, remedy: Advice) -> None:
        why = re.sub(r"^(it|its|the)\b", lambda word: word[0].title(), f"{fault.what}.")
        super().__init__(f"{what} Nothing was changed.", why=why, remedy=remedy)
        self.fault, self.verdict = fault, Verdict((fault,), was_read=fault.kind not in NOT_READ)


@asynccontextmanager
async def readable(given: BackupInput) -> AsyncIterator[BackupInput]:
    """As a database file. The same input always gives the same bytes, by which an interrupted
    restore recognises it. What is missing or unreadable is passed on."""
    async with unpacked(given) as found:
        if found.path.is_dir():
            with private_folder(given.name) as folder:
                yield await with_wal_applied(found, folder / "snapshot.db")
        elif not found.manifest and head_of(found.path) and (size := size_before_text(found.path)):
            with private_folder(given.name) as folder:
                with reading(given.name):
                    copy = shutil.copyfile(found.path, folder / "snapshot.db")
                    copy.chmod(0o600)
                    os.truncate(copy, size)
                yield replace(found, path=copy, notes=(*found.notes, TEXT_AFTER), is_temporary=True)
        else:
            yield replace(found, notes=(*found.notes, *unread_wal_notes(found.path)))


@asynccontextmanager
async def unpacked(given: BackupInput, *, may_be_noise: bool = False) -> AsyncIterator[BackupInput]:
    """As a database file or a directory, which may be damaged. `may_be_noise`: a file
    of an unknown format is passed on, as a database whose beginning is destroyed."""
    head = head_of(given.path)
    if head is None or format_of(head) is FileFormat.DATABASE:
        yield given
    elif is_encrypted(given, head):
        with private_file(given.name) as file:
            plain = await decrypted(given, file)
            if is_age(head_of(plain.path) or b""):
                raise unusable(given.name, "is encrypted twice: decrypt it first", has_remedy=True)
            async with unpacked(replace(plain, manifest=None), may_be_noise=may_be_noise) as found:
                yield replace(found, manifest=given.manifest)
    elif format_of(head) is not FileFormat.OTHER:
        with private_folder(given.name) as folder:
            yield await extracted(given, folder)
    elif (may_be_noise and not is_wrapped(head)) or given.manifest is not None:
        yield given
    else:
        raise unusable(given.name, described(head), has_remedy=is_wrapped(head))


def head_of(path: Path) -> bytes | None:
    try:
        if not path.is_file():
            return None
        with path.open("rb") as file:
            return file.read(HEAD)
    except OSError:
        return None


def is_encrypted(given: BackupInput, head: bytes) -> bool:
    """Also if its first bytes are damaged. The user may have decrypted it already."""
    is_said_to_be = given.manifest is not None and given.manifest.encryption is not None
    return is_age(head) or (is_said_to_be and format_of(head) is FileFormat.OTHER)


async def decrypted(given: BackupInput, out: Path) -> BackupInput:
    from etcdpilot.backups.decryption import NeedsPassphrase, decrypt_file
    from etcdpilot.libs.envelope.sealed_streams import NotOpened, WrongKey

    identities, ended = given.keyring.identities(), threading.Event()
    try:
        with reading(given.name):
            manifest = given.manifest
            await asyncio.to_thread(decrypt_file, given.path, out, manifest, identities, ended)
    except NeedsPassphrase as why:
        raise NoSnapshot(
            f"{given.name} cannot be decrypted.", Fault(FaultKind.NO_KEY, str(why)), ""
        ) from None
    except WrongKey:
        raise no_key(given.name, given.manifest, has_keys=bool(identities)) from None
    except NotOpened as why:
        raise damaged_backup(given.name, Fault(FaultKind.CHANGED, str(why))) from None
    finally:
        ended.set()
    return replace(given, path=out, is_temporary=True)


def no_key(name: str, manifest: Manifest | None, *, has_keys: bool) -> NoSnapshot:
    why = (
        "it was encrypted for other keys"
        if has_keys
        else "it is encrypted with age, and no key was given"
    )
    remedy = "Add --decrypt-with FILE to this command, with the private key"
    if manifest is not None and manifest.encryption is not None:
        keys = (f"\n    {each[:90]}" for each in manifest.encryption.recipients)
        remedy += f" of one of these:{''.join(keys)}"
    else:
        remedy += "."
    return NoSnapshot(f"{name} cannot be decrypted.", Fault(FaultKind.NO_KEY, why), remedy)


async def extracted(given: BackupInput, folder: Path) -> BackupInput:
    from etcdpilot.libs.archives.extractor import (
        ArchiveCut,
        ArchiveDamaged,
        ArchiveUnusable,
        extract,
    )

    ended = threading.Event()

    def check() -> None:
        if ended.is_set():
            raise asyncio.CancelledError

    try:
        with reading(given.name):
            found = await asyncio.to_thread(extract, given.path, folder, check)
    except ArchiveUnusable as why:
        raise unusable(given.name, str(why), has_remedy=why.has_remedy) from None
    except ArchiveDamaged as why:
        kind = FaultKind.TRUNCATED if isinstance(why, ArchiveCut) else FaultKind.CHANGED
        raise NoSnapshot(
            f"{given.name} cannot be unpacked.",
            Fault(kind, str(why)),
            ANOTHER,
        ) from None
    finally:
        ended.set()
    inner = f": {found.name}" if found.name else ""
    note = f"Unpacked from {', '.join(each.value for each in found.layers)}{inner}."
    return replace(given, path=found.path, notes=(*given.notes, note), is_temporary=True)


def require_sqlite() -> None:
    """The salvage needs it, and a Python can be built without it. So import the salvage late."""
    try:
        import sqlite3  # noqa: F401
    except ImportError as error:
        raise SpecError(
            "This Python lacks the module sqlite3, which etcdpilot needs to apply a WAL.",
            why=f"{error}.",
            remedy="Install the library libsqlite3, or install etcdpilot with the Python of your distribution.",
        ) from None


async def with_wal_applied(directory: BackupInput, out: Path) -> BackupInput:
    """Damage is accepted only if it can be repaired without any loss or doubt."""
    require_sqlite()
    from etcdpilot.libs.archives.extractor import require_room
    from etcdpilot.libs.salvage.pipeline import salvage

    name = directory.name
    try:
        places = find_places(directory.path)
    except Unsalvageable:
        what = f"is a directory without member/snap and member/wal{data_below(directory.path)}"
        raise unusable(name, what) from None
    try:
        with reading(name):
            if places.database is not None and places.database.is_file():
                require_unused(places.database, name)
                if places.wal is None or not places.wal.exists():
                    notes = (*directory.notes, "It has no WAL, so only its database is read.")
                    return replace(directory, path=places.database, notes=notes)
                require_room(out.parent, places.database.stat().st_size)
            result = await asyncio.to_thread(salvage, places, out)
    except Unsalvageable as why:
        raise damaged_directory(name, within(directory.path, str(why))) from None
    damage = "; ".join(damage_in(directory.path, result))
    if result.discrepancies:
        raise damaged_directory(name, f"a snapshot made from it {result.discrepancies[0]}")
    if not result.is_complete:
        raise damaged_directory(name, damage or "its WAL cannot be applied completely")
    applied = plural(result.replayed, "entry", "entries")
    unchecked = "" if result.are_values_checked else UNCHECKED_VALUES
    notes = (
        *directory.notes,
        f"{WAL_APPLIED} ({applied}).",
        *([f"Damage was repaired in the copy, without loss: {damage}."] if damage else []),
        *result.notes,
        *([unchecked] if unchecked else []),
    )
    return replace(directory, path=out, notes=notes, is_temporary=True, unchecked=unchecked)


def damage_in(directory: Path, result: Salvage) -> tuple[str, ...]:
    """Sentences without a full stop."""
    return tuple(within(directory, f"{each.file} {each.text}") for each in result.damage)


def within(directory: Path, text: str) -> str:
    """The path of a temporary copy would mean nothing to the reader."""
    return text.replace(f"{directory}/", "") if directory.is_absolute() else text


def require_unused(database: Path, name: str) -> None:
    """etcd locks its database. While it writes, pages change under the reader."""
    with database.open("rb") as file:
        if not try_lock(file.fileno(), shared=True, if_supported=True):
            raise unusable(
                name,
                "is the data of an etcd that is running: take a snapshot, or stop it first",
                has_remedy=True,
            )


def damaged_backup(name: str, fault: Fault) -> NoSnapshot:
    return NoSnapshot(f"{name} is damaged.", fault, ANOTHER)


def damaged_directory(name: str, why: str) -> NoSnapshot:
    return NoSnapshot(
        f"The data in {name} is damaged.",
        Fault(FaultKind.BROKEN, why.removesuffix(".")),
        Remedy(
            "To save what is intact, and see what is lost:",
            Command(
                "recover data {} --out salvaged.db", name, selects=split_name(name) is not None
            ),
        ),
    )


def unusable(name: str, what: str, *, has_remedy: bool = False) -> NoSnapshot:
    """Refuse the input. The accepted formats are listed, unless `what` has a remedy already."""
    return NoSnapshot(
        f"{name} cannot be read as a snapshot.",
        Fault(FaultKind.NOT_A_SNAPSHOT, f"it {what}"),
        "" if has_remedy else ACCEPTED,
    )


@contextmanager
def private_folder(name: str) -> Iterator[Path]:
    with ExitStack() as stack:
        with reading(name):
            folder = stack.enter_context(scratch_folder())
        yield folder


@contextmanager
def private_file(name: str) -> Iterator[Path]:
    """For what was encrypted: no kill leaves it behind."""
    with ExitStack() as stack:
        with reading(name):
            file = stack.enter_context(unnamed_file())
        yield file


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
