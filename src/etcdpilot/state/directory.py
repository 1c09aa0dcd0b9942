"""The state of a cluster: `.etcdpilot/<name>/`, 0700, kept out of version control.

`StateFolder` reads the records that `records.py` declares. `LockedState` also writes them.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec import Struct

from etcdpilot.model.errors import SpecError
from etcdpilot.model.state.restore_record import Former
from etcdpilot.model.state.rotation import Rotation, RotationPhase
from etcdpilot.model.state.unfinished_operations import (
    OpenOperation,
    OperationKind,
    operation_about,
)
from etcdpilot.state.format_versions import (
    known_format,
    pending_writes,
    present_content,
    present_note,
)
from etcdpilot.state.record_types import Family, Note, PairRecords, Record, Stored
from etcdpilot.state.records import (
    AUTHORITIES,
    CLIENT_CA,
    FORMER,
    IDENTITY,
    NEW_OPERATOR,
    NEXT_AUTHORITIES,
    OPERATIONS,
    OPERATOR,
    OPERATOR_CERTIFICATE,
    OPERATOR_KEY,
    Identity,
    damaged,
)
from etcdpilot.state.store import RecordStore, names_in, store_at


class KeptPair(Struct, frozen=True):
    """A certificate and its key, both PEM."""

    certificate: str
    key: str


class AssumedContent(Struct, frozen=True):
    """What a look has found out. It counts only while the store still has `before`."""

    before: bytes | None
    content: bytes | None


class StateFolder:
    """`root` has the records, unless they are kept in another `store`. It also has the files that
    only this machine needs: backups, runs, and copies of snapshots."""

    def __init__(self, root: Path, store: RecordStore | None = None) -> None:
        self.root = root
        self.store = store_at(root) if store is None else store
        self.places = self.store.places
        self._assumed: dict[str, AssumedContent] = {}

    def __repr__(self) -> str:
        return f"{type(self).__name__}({str(self.root)!r})"

    def read[Value](self, record: Stored[Value]) -> Value:
        """SpecError if it is damaged, unless it is declared to count as missing then. Refused if
        a newer etcdpilot has written the state."""
        assumed = self._assumed.get(record.name)
        try:
            if assumed is not None and assumed.before == self.store.read(record.name):
                return record.value_of(assumed.content, self.places)
            return self.stored(record)
        except OSError as error:
            if not isinstance(record, Note):
                raise
            instead: Value = record.instead(self.places, f"{error.strerror}.")
            return instead

    def stored[Value](self, record: Stored[Value]) -> Value:
        """Read a record without what is assumed about it."""
        return record.value_of(present_content(record, self.store.read, self.places), self.places)

    def names(self, family: Family) -> list[str]:
        assumed = names_in(family.folder, self._assumed)
        return sorted(filter(family.has, {*self.store.names(family.folder), *assumed}))

    def records_of(self, declared: Record[Any] | Family) -> list[Record[Any]]:
        """Return the present members of a family, or the one record."""
        if isinstance(declared, Family):
            return [declared[name] for name in self.names(declared)]
        return [declared]

    def assume[Value](self, record: Record[Value], value: Value) -> None:
        """Use this value from now on, without writing it: `LockedState.keep_assumed` does that. So
        a look, and a change that the user declines, leave the records as they were."""
        before = self.store.read(record.name)
        self._assumed[record.name] = AssumedContent(before, record.content_of(value))

    def draft(self) -> StateFolder:
        """Return the same records. What is assumed there does not count here."""
        draft = StateFolder(self.root, self.store)
        draft._assumed = dict(self._assumed)
        return draft

    @property
    def has_assumed(self) -> bool:
        return any(each.before != each.content for each in self._assumed.values())

    def note[Value](self, note: Note[Value], value: Value) -> None:
        """Replace a note. This needs no lock."""
        known_format(self.store.read, self.places)
        self.store.update(note.name, lambda _: note.content_of(value))

    def amend[Value](self, note: Note[Value], change: Callable[[Value], Value]) -> None:
        """Change a note in one step, because others may change it at the same time."""

        def changed(before: bytes | None) -> bytes | None:
            value = note.value_of(present_note(note.name, before, self.places), self.places)
            return note.content_of(change(value))

        known_format(self.store.read, self.places)
        self.store.update(note.name, changed)

    def identity(self) -> Identity | None:
        return self.read(IDENTITY)

    @property
    def was_restored(self) -> bool:
        """Whether the cluster had another identity before a restore or a recovery."""
        return bool(self.former())

    def former(self) -> tuple[Former, ...]:
        """Return the identities before restores."""
        return self.read(FORMER)

    def operator(self) -> KeptPair | None:
        """The client certificate of etcdpilot."""
        new = self.read(NEW_OPERATOR)
        return KeptPair(*new) if new else self.pair(OPERATOR)

    def operations(self) -> tuple[OpenOperation, ...]:
        """The open ones."""
        found = self.read(OPERATIONS)
        if operation_about(OperationKind.ROTATION, found) or not (lost := self.lost_rotation()):
            return found
        return (*found, OpenOperation.of_rotation(lost))

    def lost_rotation(self) -> Rotation | None:
        """What the CAs show of a rotation whose record was deleted. Each phase writes the CAs that
        clients must trust before it changes a host. While members trust both, the old one can sign
        again, so the first phase also stands for the second."""
        files = self.names(NEXT_AUTHORITIES)
        names = tuple(each.removesuffix(".crt") for each in files if each.endswith(".crt"))

        def is_trusted(family: Family) -> bool:
            own = (self.read(family.pair(name).certificate) or b"" for name in names)
            first = (each.partition(b"-----END")[0] for each in own)  # without its chain
            return any(each and each in (self.read(CLIENT_CA) or b"") for each in first)

        if not is_trusted(NEXT_AUTHORITIES):
            return None
        trusts_both = is_trusted(AUTHORITIES)
        return Rotation(RotationPhase.TRUSTING if trusts_both else RotationPhase.RETIRING, names)

    def operation(self, subject: OperationKind) -> OpenOperation | None:
        return operation_about(subject, self.operations())

    @property
    def is_being_destroyed(self) -> bool:
        """False if the record is damaged. The commands that depend on it report that."""
        with suppress(SpecError):
            return self.operation(OperationKind.DESTROY) is not None
        return False

    def rotation(self) -> Rotation | None:
        """An unfinished rotation of CAs."""
        found = self.operation(OperationKind.ROTATION)
        return found.rotation if found else None

    def authorities(self) -> tuple[str, ...]:
        files = (*self.names(AUTHORITIES), *self.names(NEXT_AUTHORITIES))
        names = {name.removesuffix(".crt") for name in files if name.endswith(".crt")}
        return tuple(sorted(name for name in names if self.has(self.signing_place(name))))

    def authority(self, name: str) -> KeptPair | None:
        return self.pair(self.signing_place(name))

    def signing_place(self, name: str) -> PairRecords:
        """Of the CA that signs now, which during a rotation depends on its phase."""
        new, rotation = NEXT_AUTHORITIES.pair(name), self.rotation()
        uses_new = rotation is not None and rotation.phase.signs_new and name in rotation.names
        return new if uses_new and self.has(new) else AUTHORITIES.pair(name)

    def has(self, place: PairRecords) -> bool:
        return all(self.read(record) is not None for record in place)

    def pair(self, place: PairRecords) -> KeptPair | None:
        """None if certificate or key is missing."""
        return KeptPair(*map(self.pem, place)) if self.has(place) else None

    def pem(self, record: Record[bytes | None]) -> str:
        """The text of a certificate or a key. Raises SpecError if it is damaged."""
        path = self.places.of(record.name)
        try:
            text = (self.read(record) or b"").decode().replace("\r\n", "\n")
        except UnicodeDecodeError as error:
            raise damaged(path, f"Byte {error.start} is not text.") from None
        if not text.strip():
            raise damaged(path, "It is empty.")
        if text.count("-----BEGIN ") != text.count("-----END "):
            raise damaged(path, "Its end is missing.")
        return text

    # Paths for other programs, and for messages.

    @property
    def backups(self) -> Path:
        """Backups before steps that cannot be undone, and all backups without another store."""
        return self.root / "backups"

    @property
    def operator_certificate(self) -> Path:
        return self.places.file(OPERATOR_CERTIFICATE.name)

    @property
    def operator_key(self) -> Path:
        return self.places.file(OPERATOR_KEY.name)

    @property
    def client_ca(self) -> Path:
        return self.places.file(CLIENT_CA.name)


class LockedState(StateFolder):
    """The state while its lock is held for `command`. Only `state.lock.locked` creates one."""

    def __init__(self, state: StateFolder, command: str) -> None:
        super().__init__(state.root, state.store)
        self._assumed, self.command, self._is_held = state._assumed, command, True

    def release(self) -> None:
        self._is_held = False

    def write[Value](self, record: Record[Value], value: Value) -> None:
        """The value that a missing record has deletes it.

        A `file_record` is written as it is given, also in a state of an older format: an import
        brings its own format number.
        """
        self._write(record.name, record.content_of(value), migrates=record.kind is not bytes)

    def _write(self, name: str, content: bytes | None, *, migrates: bool = True) -> None:
        assert self._is_held, f"{name} is written without the lock"
        self._assumed.pop(name, None)
        pending = pending_writes(self.store.read, self.places) if migrates else {}
        if name in pending or content != self.store.read(name):
            for other, migrated in pending.items():
                self.store.write(other, migrated)
        if content != self.store.read(name):
            self.store.write(name, content)

    def append(self, record: Record[bytes | None], line: bytes) -> None:
        assert self._is_held, f"{record.name} is written without the lock"
        self.store.append(record.name, line)

    def keep_assumed(self) -> None:
        """Write what was assumed, in the same order, unless another command was faster."""
        assumed = dict(self._assumed)
        self._assumed.clear()
        if all(each.before == self.store.read(name) for name, each in assumed.items()):
            for name, each in assumed.items():
                self._write(name, each.content)
            self.finish_operator()

    def open_operation(self, operation: OpenOperation) -> None:
        """Record that it begins, or how far it is."""
        self._replace_operation(operation.kind, operation)

    def close_operation(self, subject: OperationKind) -> None:
        self._replace_operation(subject)

    def _replace_operation(self, kind: OperationKind, *new: OpenOperation) -> None:
        others = (each for each in self.operations() if each.kind.subject is not kind.subject)
        self.write(OPERATIONS, (*others, *new))

    def write_operator(self, pair: KeptPair, client_ca: str) -> None:
        """Replace certificate and key together. If the process is killed in between, the new pair
        is still in a separate record, which `operator` reads."""
        self.write(CLIENT_CA, client_ca.encode())
        self.write(NEW_OPERATOR, (pair.certificate, pair.key))
        self.finish_operator()

    def finish_operator(self) -> None:
        """Write both files of a new pair. Completes the change if an earlier run was killed."""
        if new := NEW_OPERATOR.value_of(self.store.read(NEW_OPERATOR.name), self.places):
            self.write_pair(OPERATOR, KeptPair(*new))
            self.write(NEW_OPERATOR, None)

    def write_pair(self, place: PairRecords, pair: KeptPair) -> None:
        """The key first, because a certificate without its key would look complete."""
        self.write(place.key, pair.key.encode())
        self.write(place.certificate, pair.certificate.encode())


def state_root(file_folder: Path, cluster: str) -> Path:
    """The default state directory, next to the cluster file."""
    return file_folder.absolute() / ".etcdpilot" / cluster


CHOSEN_HOMES: list[Path] = []  # by --state, while a command runs


def state_home() -> Path:
    """The directory of the user for clusters without a cluster file."""
    home = os.environ.get("XDG_STATE_HOME") or str(Path.home() / ".local" / "state")
    return CHOSEN_HOMES[-1] if CHOSEN_HOMES else Path(home) / "etcdpilot"


def root_without_file(cluster_id: str) -> Path:
    return state_home() / "clusters" / cluster_id
