"""The records of a cluster in a store that a team shares, all in one encrypted file.

A lease in the store keeps commands apart, but cannot stop a holder that has lost it. So each write
names the tag that it has read, and a record is only written while no other command has written
one. Notes change the tag too, but not the version.

Without the lock, a command goes on with the last copy on this machine if the store cannot be used.
"""

import os
import secrets
import shutil
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from copy import replace
from datetime import datetime
from pathlib import Path

from etcdpilot.model.advice import Command
from etcdpilot.model.errors import HostFailed, LockLost, SpecError
from etcdpilot.model.reports.shared_state_results import StateVersion
from etcdpilot.model.state.locks import CONTINUE, STOPPED, Holder, printable
from etcdpilot.model.store_errors import StateUnavailable, StoreSilent, WriteConflict
from etcdpilot.state import lease
from etcdpilot.state import shared_problems as problems
from etcdpilot.state.journal import appended, shortened
from etcdpilot.state.last_copy import waiting_notes
from etcdpilot.state.lease import ClusterLease
from etcdpilot.state.records import JOURNAL
from etcdpilot.state.shared_document import SharedDocument
from etcdpilot.state.shared_problems import StateFault
from etcdpilot.state.shelf import ShelfLease
from etcdpilot.state.store import RecordChange, RecordDirectory, RecordPlaces, names_in, owner_of
from etcdpilot.state.vault import Vault, VaultSight

ACTOR = "ETCDPILOT_ACTOR"
LARGEST_JOURNAL = 1 << 20  # about 3000 steps
REMEMBERED_SECONDS = 3.0
AVOIDED_SECONDS = (
    30.0  # a store that did not answer, so that a dashboard does not wait all the time
)
ATTEMPTS = 20


class RecordVault:
    """`tell` gets a line for the user if the last copy stands in for the store."""

    def __init__(self, vault: Vault, tell: Callable[[str], None]) -> None:
        self.vault, self.folder, self._tell = vault, vault.local.folder, tell
        self.lease = ClusterLease(ShelfLease(vault.shelf), tell)
        self.places: RecordPlaces = VaultPlaces(self)
        self._sight: VaultSight | None = None
        self._seen_at, self._told = 0.0, ""
        self._own: StateVersion | None = None  # that the holder of the lock writes
        self._edited: dict[str, bytes] = {}
        self._failed: StateUnavailable | None = None
        self._changing = threading.RLock()

    def read(self, name: str) -> bytes | None:
        with self._changing:
            contents = self._contents()
            if self.sight().problem and (note := waiting_notes(self.folder.root).read(name)):
                return note
            return self._edited.get(name, contents.get(name))

    def names(self, folder: str) -> list[str]:
        return names_in(folder, {*self._contents(), *self._edited})

    def holder(self) -> Holder | None:
        with suppress(HostFailed):
            return None if self.sight().problem else self.lease.holder()
        return None

    def problem(self) -> StateUnavailable | None:
        return self._obstacle_in(self.sight())

    def _obstacle_in(self, sight: VaultSight) -> StateUnavailable | None:
        if sight.problem is not None or sight.stored is None:
            return sight.problem
        removed = set(sight.stored.recipients) - set(self.vault.settings.encrypt_to)
        return problems.keys_differ(self.vault.shelf.url, len(removed)) if removed else None

    def forget(self) -> None:
        """The next read asks the store, unless that has just failed to answer."""
        with self._changing:
            if self._own is None and self._sight and not is_unreachable(self._sight):
                self._sight = None

    def sight(self) -> VaultSight:
        """Nobody else changes a record while we have the lock."""
        with self._changing:
            sight, age = self._sight, lease.CLOCK.seconds() - self._seen_at
            limit = AVOIDED_SECONDS if sight and is_unreachable(sight) else REMEMBERED_SECONDS
            if sight is None or (self._own is None and age > limit):
                sight = self._remember(self.vault.look(in_a_hurry=True, waits=True))
            return sight

    def _remember(self, sight: VaultSight) -> VaultSight:
        self._sight, self._seen_at = sight, lease.CLOCK.seconds()
        document = sight.copy if sight.problem else sight.stored
        self._edited = self.vault.local.edited_passwords(document.contents) if document else {}
        if sight.problem is None:
            self._told = ""
            shutil.rmtree(waiting_notes(self.folder.root).root, ignore_errors=True)
        return sight

    def _contents(self) -> Mapping[str, bytes]:
        sight = self.sight()
        if sight.problem is None:
            assert sight.stored is not None
            return sight.stored.contents
        if sight.copy is None:
            raise sight.problem
        if self._told != sight.problem.what:
            self._told = sight.problem.what
            self._tell(
                f"! {sight.problem.what} {sight.problem.why}\n"
                f"  Using the last copy on this machine: {problems.described(sight.copy.version)}."
            )
        return sight.copy.contents

    # ---- the lock ----

    @contextmanager
    def exclusive(self, holder: Mapping[str, object], now: datetime) -> Iterator[VaultSight]:
        """Hold the lock, whatever is wrong with the state. Yields what the store has then."""
        _ = self.vault.identities
        with ExitStack() as held:
            held.enter_context(self.folder.locked(holder, now))
            owner, root = owner_of(holder), self.folder.root
            try:
                self.vault.patiently(lambda: held.enter_context(self.lease.held(owner, root)))
            except (HostFailed, SpecError) as error:
                raise problems.unreachable(error) from None
            with self._changing:
                sight = self._remember(self.vault.look(waits=True))
                by, command = self.places.author(str(holder["user"])), str(holder["doing"])
                self._own = StateVersion(0, secrets.token_hex(4), now, by, command)
                self._failed = None
            try:
                yield sight
            finally:
                with self._changing:
                    try:
                        self._end_version()
                    finally:
                        self._own = None

    @contextmanager
    def locked(self, holder: Mapping[str, object], now: datetime) -> Iterator[None]:
        with self.exclusive(holder, now) as sight:
            if obstacle := self._obstacle_in(sight):
                raise obstacle
            for name, content in dict(self._edited).items():
                self.write(name, content)
            yield

    def _end_version(self) -> None:
        """If this fails, the next command that writes keeps it."""
        stored = self._sight.stored if self._sight else None
        if stored and self._own and stored.version.run == self._own.run and not self._failed:
            with suppress(HostFailed):
                self.vault.keep(stored)
                self.vault.prune(stored)
        if stored and not self._failed:
            try:
                self.vault.discard_exposed_keys(stored)
            except HostFailed as error:
                self._tell(
                    "! Earlier versions of the state may still have unprotected CA keys. "
                    f"{error.what} The next change tries again to delete them."
                )

    # ---- writing ----

    def write(self, name: str, content: bytes | None) -> None:
        self._change_record(name, lambda _: content)

    def append(self, name: str, line: bytes) -> None:
        self._change_record(name, lambda before: appended(before, line))

    def update(self, name: str, change: RecordChange) -> None:
        """A backup or a notice must not fail because the store does."""
        with self._changing:
            if self._own is not None:
                return self._insist(lambda stored: with_note(stored, name, change))
            self.forget()
            for _ in range(ATTEMPTS):
                sight = self.sight()
                if sight.problem or sight.stored is None:
                    break
                try:
                    if changed := with_note(sight.stored, name, change):
                        self._remember(self.vault.publish(changed, sight.tag))
                    return None
                except WriteConflict:
                    self.forget()
                except HostFailed:  # also if this user may only read
                    break
            present = self.read(name)
            waiting_notes(self.folder.root).update(name, lambda before: change(before or present))

    @property
    def own_version(self) -> StateVersion:
        """That the holder of the lock writes. It has no number yet."""
        assert self._own is not None
        return self._own

    def next_version(self, base: SharedDocument, contents: dict[str, bytes]) -> SharedDocument:
        """`base` with these contents, as the holder of the lock has written them."""
        if base.versions and base.version.run == self.own_version.run:
            return base.changed(contents, base.version)
        number = max((each.number for each in base.versions), default=0) + 1
        key = self.vault.own_key(base.recipients)
        return base.changed(contents, replace(self.own_version, number=number, key=key))

    def replace_all(self, document: SharedDocument) -> None:
        """With the lock, in place of whatever the store has. Notes of the last moments are lost."""
        with self._changing:
            self._retry(lambda sight: None if has_written(sight, document) else document)

    def retire(self) -> int:
        """Begin again without records, with the lock. Returns the number of the version that
        has them, and is never deleted."""

        def pinned(stored: SharedDocument) -> SharedDocument:
            own = self.next_version(stored, stored.contents)
            return own.changed(own.contents, replace(own.version, is_pinned=True))

        with self._changing:
            self._insist(pinned)
            last = self.sight().stored
            assert self._own is not None and last is not None
            self._own = replace(self._own, run=secrets.token_hex(4))
            self._insist(lambda stored: self.next_version(replace(stored, exposed={}), {}))
            return last.version.number

    def _change_record(self, name: str, change: RecordChange) -> None:
        def changed(stored: SharedDocument) -> SharedDocument | None:
            noted = with_note(stored, name, change)
            return noted and self.next_version(stored, noted.contents)

        with self._changing:
            if name in self._edited:  # otherwise the edit would seem to be a later one
                self.vault.local.copies.write(name, change(self._edited[name]))
            self._insist(changed)

    def _insist(self, change: Callable[[SharedDocument], SharedDocument | None]) -> None:
        own, known = self.own_version.run, self.sight().stored
        assert known is not None

        def attempt(sight: VaultSight) -> SharedDocument | None:
            if sight.problem is not None or sight.stored is None:
                raise sight.problem or self._overtaken(known)
            present = sight.stored.version
            if present != known.version and present.run != own:
                raise self._overtaken(sight.stored)
            changed = change(sight.stored)
            if changed is not None and changed.version.run != present.run:
                self.vault.keep_if_missing(sight.stored)
            return changed

        self._retry(attempt)

    def _retry(self, attempt: Callable[[VaultSight], SharedDocument | None]) -> None:
        """A write whose answer was lost may have happened, so each attempt looks again."""
        if self._failed is not None:
            raise self._failed
        sight, deadline = self.sight(), lease.CLOCK.seconds() + lease.LIFE_SECONDS
        failure: HostFailed | None = None
        for _ in range(ATTEMPTS):
            try:
                if not is_unreachable(sight):
                    return self._try(attempt, sight)
                lease.CLOCK.sleep(1.0)
            except (WriteConflict, StoreSilent) as error:
                failure = error
            except HostFailed as error:
                failure = error
                break
            if lease.CLOCK.seconds() > deadline:
                break
            sight = self.vault.look()
        cause = sight.problem or failure
        assert cause is not None
        self._failed = StateUnavailable(
            f"The state could not be written to {self.vault.shelf.url}, so this command has stopped.",
            why=cause.why if cause is sight.problem else f"{cause.what} {cause.why}".strip(),
            remedy="When the store works, run the same command again. It continues from the current state.",
        )
        raise self._failed

    def _try(
        self, attempt: Callable[[VaultSight], SharedDocument | None], sight: VaultSight
    ) -> None:
        document = attempt(sight)
        if document is not None:
            if not self.lease.is_fresh:
                self.lease.confirm()
            sight = self.vault.publish(document, sight.tag)
        self._remember(sight)

    def _overtaken(self, stored: SharedDocument) -> LockLost:
        why = f"Another command has written {problems.described(stored.version)}."
        return LockLost(STOPPED, why=why, remedy=CONTINUE)


def is_unreachable(sight: VaultSight) -> bool:
    return sight.problem is not None and sight.problem.fault is StateFault.UNREACHABLE


def has_written(sight: VaultSight, document: SharedDocument) -> bool:
    return sight.stored is not None and sight.stored.version == document.version


def with_note(stored: SharedDocument, name: str, change: RecordChange) -> SharedDocument | None:
    """In the same version. None if nothing changes."""
    contents = dict(stored.contents)
    after = change(contents.pop(name, None))
    if after is not None:
        contents[name] = shortened(after, LARGEST_JOURNAL) if name == JOURNAL.name else after
    return None if contents == stored.contents else replace(stored, contents=contents)


class VaultPlaces(RecordPlaces):
    is_shared = True

    def __init__(self, store: RecordVault) -> None:
        super().__init__(store.folder.root)
        self._store = store

    @property
    def whole(self) -> str:
        return self._store.vault.shelf.url

    def of(self, name: str) -> str:
        return f"{name} in {self.whole}"

    def removal(self, *names: str) -> Command:
        return Command("state remove {}", list(names))

    def showing(self, name: str) -> Command:
        return Command.shell("cat {}", self.file(name).absolute())

    def file(self, name: str) -> Path:
        """From now on, the copy follows the record whenever a command here reads the store."""
        self._store.vault.local.copies.write(name, self._store.read(name))
        return self.root / name

    def author(self, user: str) -> str:
        return printable(os.environ.get(ACTOR, ""))[:100] or f"{user}@{socket.gethostname()}"


class DirectoryToShare(RecordDirectory):
    """The cluster file names a store, but the state has not moved there yet. A change would be
    missing from a state that somebody else has shared."""

    def __init__(self, root: Path, url: str) -> None:
        super().__init__(root)
        self._url = url

    def forget(self) -> None:
        """It remembers nothing."""

    @contextmanager
    def locked(self, holder: Mapping[str, object], now: datetime) -> Iterator[None]:
        raise problems.not_shared_yet(self._url)
        yield
