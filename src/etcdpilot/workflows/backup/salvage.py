"""Makes a sound snapshot from a data directory or a database file on this machine."""

import base64
import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from copy import replace
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput, head_of, require_sqlite, unpacked
from etcdpilot.files.atomic_writes import NO_ROOM, no_room
from etcdpilot.files.file_locks import try_lock
from etcdpilot.files.secret_files import keep_out_of_git
from etcdpilot.libs.archives.formats import is_age
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.libs.salvage.places import DataPlaces, find_places, unread_wal_notes
from etcdpilot.libs.salvage.results import Salvage, Unsalvageable
from etcdpilot.libs.snapshot.writer import unfinished_path
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.errors import EtcdpilotError, Refused, SpecError
from etcdpilot.model.reports.progress import metering

SHOWN_KEYS = 10


class SalvageOrder(Struct, frozen=True):
    path: Path
    out: Path
    base: Path | None = None
    wal_dir: Path | None = None
    keys: Path | None = None  # for the list of all keys; by default only if one is doubtful
    uncommitted: bool = True


class SalvagedFile(Struct, frozen=True):
    result: Salvage
    out: Path
    keys: Path | None
    first_doubtful: tuple[bytes, ...]


async def salvage_unpacked(
    order: SalvageOrder, find_keyring: Callable[[], Keyring] = Keyring, name: str = ""
) -> SalvagedFile:
    """Its path may be compressed or an archive. Messages name that, and not the temporary copy."""
    given = BackupInput(order.path, name or str(order.path))
    if is_age(head_of(order.path) or b""):
        given = replace(given, keyring=find_keyring())
    async with unpacked(given, may_be_noise=True) as found:

        def named(text: str) -> str:
            return text.replace(str(found.path), found.name)

        try:
            saved = salvage_to_file(replace(order, path=found.path))
        except EtcdpilotError as error:
            error.what, error.why = named(error.what), named(error.why)
            raise
    damage = tuple(replace(each, file=named(each.file)) for each in saved.result.damage)
    notes = (*found.notes, *map(named, saved.result.notes))
    return replace(saved, result=replace(saved.result, damage=damage, notes=notes))


def salvage_to_file(order: SalvageOrder) -> SalvagedFile:
    """Nothing that exists is changed."""
    require_sqlite()
    from etcdpilot.libs.salvage.pipeline import salvage

    keys = order.keys or order.out.with_name(f"{order.out.name}.keys.jsonl")
    with explained(order):
        order.path.stat()
        places = find_places(order.path, order.wal_dir)
        require_new(order.out, keys, order=order, places=places)
        with not_in_use(places), KeyList(keys) as listed, metering("the data") as meter:
            result = salvage(
                places,
                order.out,
                base=order.base,
                uncommitted=order.uncommitted,
                on_key=listed.add,
                passes=meter.begin,
            )
            keep_out_of_git(order.out)  # only now, so that bad input changes nothing
            is_kept = bool(order.keys or result.doubtful)
            if is_kept:
                listed.keep()
        if places.wal is None:
            result = replace(result, notes=(*result.notes, *unread_wal_notes(order.path)))
    return SalvagedFile(result, order.out, keys if is_kept else None, tuple(listed.doubtful))


@contextmanager
def explained(order: SalvageOrder) -> Iterator[None]:
    try:
        yield
    except Unsalvageable as wrong:
        raise SpecError(f"Cannot salvage {order.path}.", why=f"The reason: {wrong}.") from None
    except OSError as error:
        if error.errno in NO_ROOM:
            raise no_room(str(order.out), error) from error
        is_denied = isinstance(error, PermissionError)
        raise SpecError(
            f"Cannot salvage {order.path}.",
            why=f"{error.filename or order.out}: {error.strerror or error}.",
            remedy="Run the command as root, or as the owner of that file." if is_denied else "",
        ) from None


def require_new(*files: Path, order: SalvageOrder, places: DataPlaces) -> None:
    inputs = [each.resolve() for each in (order.path, places.wal) if each and each.is_dir()]
    if len({each.resolve() for each in files}) < len(files):
        raise SpecError("--out and --key-list name the same file.")
    for file in files:
        if os.path.lexists(file):
            raise Refused(
                f"{file} exists already.",
                remedy="Choose another name, or move that file.",
                code="REF-046",
            )
        if not file.parent.is_dir():
            raise SpecError(f"Cannot write {file}: there is no directory {file.parent}.")
        if inside := [each for each in inputs if file.resolve().is_relative_to(each)]:
            raise Refused(
                f"Cannot write {file} into {inside[0]}: a salvage never changes its input.",
                remedy="Choose a file elsewhere, best on another disk.",
                code="REF-046",
            )


@contextmanager
def not_in_use(places: DataPlaces) -> Iterator[None]:
    """A running etcd locks its database, and writes pages while they are read. An etcd that starts
    in the meantime waits for this lock."""
    if places.database is None or not places.database.is_file():
        yield
        return
    with places.database.open("rb") as file:
        if not try_lock(file.fileno(), shared=True, if_supported=True):
            raise Refused(
                f"An etcd is running with {places.database}.",
                remedy=Remedy(
                    instruct(
                        "Stop that member, then run this command again. If it answers, take a backup instead:",
                        Act.STOP,
                    ),
                    Command("backup save FILE --endpoints URL"),
                ),
                code="REF-044",
            )
        yield


class KeyList:
    """One JSON object for each key. The file appears only with `keep`."""

    def __init__(self, path: Path) -> None:
        self._path, self._partial = path, unfinished_path(path)
        self.doubtful: list[bytes] = []  # the first ones
        self._partial.unlink(missing_ok=True)
        handle = os.open(self._partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        self._file: TextIO = os.fdopen(handle, "w", encoding="ascii")

    def __enter__(self) -> KeyList:
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(OSError):  # the disk is full, which another error says
            self._file.close()
        self._partial.unlink(missing_ok=True)

    def add(self, key: bytes, is_certain: bool) -> None:
        try:
            named = f'"key": {json.dumps(key.decode())}'
        except UnicodeDecodeError:
            named = f'"key_base64": "{base64.b64encode(key).decode()}"'
        self._file.write(f'{{{named}, "state": "{"certain" if is_certain else "doubtful"}"}}\n')
        if not is_certain and len(self.doubtful) < SHOWN_KEYS:
            self.doubtful.append(key)

    def keep(self) -> None:
        self._file.close()
        rename_durably(self._partial, self._path)
