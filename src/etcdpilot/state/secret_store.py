"""The records of a cluster in a Secret, so that everybody with a kubeconfig has the same ones.

A Lease cannot stop a holder that has lost it. So whoever takes the lock first writes its identity
into the Secret. Each later write names the version that it has read, and is only made while that
identity is still there. Notes change the version too, but leave the identity alone.

The local folder has what only one machine needs, and copies of the records that other programs
read as files.
"""

import base64
import json
import re
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from copy import replace
from datetime import datetime
from pathlib import Path

from etcdpilot.kube.api_types import KubeConflict, KubeNotFound, KubeObject, KubeUnreachable
from etcdpilot.kube.objects import annotations_of
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import HostFailed, LockLost
from etcdpilot.model.state.locks import CONTINUE, STOPPED, Holder
from etcdpilot.state import lease
from etcdpilot.state.journal import appended, shortened
from etcdpilot.state.lease import ClusterLease
from etcdpilot.state.named_object import NamedObject, annotation
from etcdpilot.state.records import JOURNAL
from etcdpilot.state.store import (
    RecordChange,
    RecordCopies,
    RecordDirectory,
    RecordPlaces,
    names_in,
    owner_of,
)

KIB = 1024
LARGEST = 1000 * KIB  # Kubernetes allows 1 MiB
LARGEST_WITH_NOTES = 768 * KIB  # so that notes never take the room of a key
LARGEST_JOURNAL = 96 * KIB  # about 300 steps
REMEMBERED_SECONDS = 1.0  # `status` reads twenty records
ATTEMPTS = 20
WRITER, FORMAT = annotation("writer"), annotation("state-format")
VERSION = "1"
ESCAPED = re.compile(rb"_(_|[0-9A-F]{2})")

Contents = dict[str, bytes]


class RecordSecret:
    """`copied`: beginnings of the names of records that always have a copy in `root`."""

    def __init__(
        self, secret: NamedObject, lock: ClusterLease, root: Path, copied: tuple[str, ...] = ()
    ) -> None:
        self.secret, self.lease, self.copied = secret, lock, copied
        self.folder = RecordDirectory(root)
        self.copies = RecordCopies(self.folder, copied)
        self.places: RecordPlaces = SecretPlaces(self)
        self._found: KubeObject | None = None
        self._contents: Contents = {}
        self._read_at: float | None = None
        self._is_locked = False
        self._is_fenced = False  # the Secret has had the identity of our present lock
        self._changing = threading.RLock()

    def read(self, name: str) -> bytes | None:
        return self._present().get(name)

    def names(self, folder: str) -> list[str]:
        return names_in(folder, self._present())

    def holder(self) -> Holder | None:
        return self.lease.holder()

    def problem(self) -> None:
        """There is no copy: a read fails if Kubernetes does."""

    def forget(self) -> None:
        """The next read asks Kubernetes."""
        self._read_at = None

    @contextmanager
    def locked(self, holder: Mapping[str, object], now: datetime) -> Iterator[None]:
        with self.folder.locked(holder, now), self.lease.held(owner_of(holder), self.folder.root):
            self._fence()
            self._is_locked = True
            try:
                yield
            finally:
                self._is_locked = False

    def write(self, name: str, content: bytes | None) -> None:
        self._change(name, lambda _: content, is_note=False)

    def append(self, name: str, line: bytes) -> None:
        self._change(name, lambda before: appended(before, line), is_note=False)

    def update(self, name: str, change: RecordChange) -> None:
        self._change(name, change, is_note=True)

    def retire(self, suffix: str, changes: Mapping[str, bytes | None]) -> NamedObject:
        """Rename the Secret, with the lock. Only the renamed one has the `changes`."""
        kept = replace(self.secret, name=f"{self.secret.name}-{suffix}")
        with self._changing:
            self._fetch()
            self._require_ours()
            if self._found is not None:
                changed = {**self._contents, **changes}
                contents = {name: each for name, each in changed.items() if each is not None}
                kept.put(kept.get(), secret_of(contents), {FORMAT: VERSION})
                self.secret.delete(self._found)
            self._keep(None)
        return kept

    def _present(self) -> Contents:
        """Nobody else changes a record while we have the lock."""
        with self._changing:
            if self._read_at is None or (
                not self._is_locked and lease.CLOCK.seconds() - self._read_at > REMEMBERED_SECONDS
            ):
                self._fetch()
            return self._contents

    def _fetch(self) -> None:
        self._keep(self.secret.get())

    def _keep(self, found: KubeObject | None) -> None:
        if annotations_of(found).get(FORMAT, VERSION) != VERSION:
            raise HostFailed(
                self.secret.api.server,
                f"A newer etcdpilot has written {self.secret}.",
                remedy="Upgrade etcdpilot on this machine.",
            )
        contents = contents_of(found)
        before, self._contents = self._contents, contents
        self._found, self._read_at = found, lease.CLOCK.seconds()
        for name in {*before, *contents}:
            if before.get(name) != contents.get(name) and self.copies.has(name):
                self.copies.write(name, contents.get(name))

    def _fence(self) -> None:
        """Nothing is created for a change that the user may yet decline: only one of two holders
        can create the Secret, and the other then finds a foreign identity in it."""
        with self._changing:
            self._is_fenced = False
            for _ in range(ATTEMPTS):
                self._fetch()
                if self._found is None:
                    return None
                self._require_lease()
                with suppress(KubeConflict, KubeNotFound):
                    return self._put(self._contents, self.lease.identity)
            raise self._contended()

    def _require_lease(self) -> None:
        """After the Secret was read. Whoever takes the Lease later changes its version."""
        if not self.lease.is_fresh:
            self.lease.confirm()

    def _change(self, name: str, change: RecordChange, *, is_note: bool) -> None:
        with self._changing:
            failed = self._contended()
            deadline = lease.CLOCK.seconds() + lease.LIFE_SECONDS
            if is_note:
                self.forget()
            for _ in range(ATTEMPTS):
                try:
                    return self._change_once(name, change, is_note=is_note)
                except (KubeConflict, KubeNotFound) as error:
                    if self._found is None and isinstance(error, KubeNotFound):
                        raise  # its namespace is missing
                except KubeUnreachable as error:
                    failed = error
                    lease.CLOCK.sleep(1.0)
                self.forget()
                if lease.CLOCK.seconds() > deadline:
                    break
            raise failed

    def _change_once(self, name: str, change: RecordChange, *, is_note: bool) -> None:
        contents = dict(self._present())
        if not is_note:
            self._require_ours()
        after = change(contents.pop(name, None))
        if after is not None:
            contents[name] = after
        if contents == self._contents:
            return
        limit = LARGEST_WITH_NOTES if is_note else LARGEST
        contents = with_short_journal(contents, limit)
        if size_of(contents) > max(limit, size_of(self._contents)):
            raise self._full(name, contents)
        writer = annotations_of(self._found).get(WRITER, "")
        self._put(contents, writer if is_note else self.lease.identity)

    def _require_ours(self) -> None:
        """A Secret that a note has created has no writer yet."""
        writer = annotations_of(self._found).get(WRITER, "")
        if writer == self.lease.identity:
            return
        self.lease.confirm()  # it names a new holder
        if not writer and not self._is_fenced:
            return
        raise LockLost(
            STOPPED,
            why=f"Somebody else has deleted or replaced {self.secret}.",
            remedy=CONTINUE,
        )

    def _put(self, contents: Contents, writer: str) -> None:
        notes = {WRITER: writer, FORMAT: VERSION}
        self._keep(self.secret.put(self._found, secret_of(contents), notes))
        self._is_fenced |= writer == self.lease.identity

    def _contended(self) -> HostFailed:
        return HostFailed(
            self.secret.api.server,
            f"Could not write {self.secret}.",
            why="Something else keeps modifying it.",
        )

    def _full(self, name: str, contents: Contents) -> HostFailed:
        largest = sorted(contents, key=lambda each: -len(contents[each]))[:3]
        sizes = ", ".join(f"{key_of(x)} ({len(contents[x]) // KIB} KiB)" for x in largest)
        return HostFailed(
            self.secret.api.server,
            f"There is no room for {name} in {self.secret}. It was not written.",
            why=f"A Secret holds 1 MiB. The largest records would be {sizes}.",
        )


class SecretPlaces(RecordPlaces):
    is_shared = True

    def __init__(self, store: RecordSecret) -> None:
        super().__init__(store.folder.root)
        self._store, self._secret = store, store.secret

    @property
    def whole(self) -> str:
        return str(self._secret)

    def of(self, name: str) -> str:
        return f"{key_of(name)}{'__*' if self._store.names(name) else ''} in {self._secret}"

    def removal(self, *names: str) -> Command:
        change = json.dumps({"data": dict.fromkeys(map(key_of, names))})
        return self._secret.kubectl.plus("patch secret {} -p {}", self._secret.name, change)

    def showing(self, name: str) -> Command:
        template = f'go-template={{{{index .data "{key_of(name)}" | base64decode}}}}'
        return self._secret.kubectl.plus("get secret {} -o {}", self._secret.name, template)

    def file(self, name: str) -> Path:
        """From now on, the copy follows the record whenever a command here reads the Secret."""
        self._store.copies.write(name, self._store.read(name))
        return self.root / name


def key_of(name: str) -> str:
    """The keys of a Secret have only letters, digits, `-`, `.` and `_`."""
    return re.sub(
        rb"[^A-Za-z0-9.-]",
        lambda found: b"__" if found[0] == b"/" else b"_%02X" % found[0][0],
        name.encode(),
    ).decode()


def name_of(key: str) -> str:
    return ESCAPED.sub(
        lambda found: b"/" if found[1] == b"_" else bytes.fromhex(found[1].decode()), key.encode()
    ).decode(errors="replace")


def contents_of(secret: KubeObject | None) -> Contents:
    data = (secret or {}).get("data") or {}
    return {name_of(key): base64.b64decode(text or "") for key, text in data.items()}


def secret_of(contents: Contents) -> KubeObject:
    data = {key_of(name): base64.b64encode(each).decode() for name, each in contents.items()}
    return {"type": "Opaque", "data": data}


def size_of(contents: Contents) -> int:
    return sum(len(name) + len(content) for name, content in contents.items())


def with_short_journal(contents: Contents, limit: int) -> Contents:
    journal = contents.get(JOURNAL.name, b"")
    room = min(LARGEST_JOURNAL, limit - size_of(contents) + len(journal))
    return {**contents, JOURNAL.name: shortened(journal, room)} if journal else contents
