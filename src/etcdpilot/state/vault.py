"""The files of a shared state on its shelf: the present one, and one for each kept version.

This decides whether to believe them. `shared_store.py` makes records of them.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from enum import IntEnum
from functools import cached_property, lru_cache, partial

from msgspec import Struct

from etcdpilot.libs.envelope.age_keys import AgeIdentity
from etcdpilot.libs.envelope.sealed_streams import NotOpened, WrongKey
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.reports.shared_state_results import StateVersion
from etcdpilot.model.spec.shared_state_settings import SharedStateSpec
from etcdpilot.model.store_errors import StoreBusy
from etcdpilot.state import shared_problems as problems
from etcdpilot.state.last_copy import LocalCopy
from etcdpilot.state.passphrases import is_sealed
from etcdpilot.state.records import AUTHORITIES, IDENTITY
from etcdpilot.state.shared_document import (
    KEPT,
    NewerFormat,
    SharedDocument,
    digest_of,
    open_document,
    opens,
    seal_document,
)
from etcdpilot.state.shared_problems import StateFault, StateProblem
from etcdpilot.state.shelf import ShelfFile, StateShelf, overwrite
from etcdpilot.state.store import RecordCopies
from etcdpilot.state.store_patience import BusyWait

BEGUN = "sharing-begun"  # a local file, while the cluster file may name a state that is missing
PRESENT, VERSIONS = "state.age", "versions"
KEPT_NAME = re.compile(r"([0-9]{8})-[0-9a-f]{8}\.age")


class KeyProtection(IntEnum):
    """Says how a CA key is kept from those who can read the state, the weakest first."""

    PLAIN = 0
    SEALED = 1  # with a passphrase
    OUTSIDE = 2  # only a signer has it


class VaultSight(Struct, frozen=True):
    """`file`: what the store has. `stored`: its content, if that is authentic, even if it was
    rolled back. `copy`: the last one on this machine."""

    file: ShelfFile | None = None
    stored: SharedDocument | None = None
    copy: SharedDocument | None = None
    problem: StateProblem | None = None

    @property
    def tag(self) -> str | None:
        return self.file.tag if self.file else None


class Vault:
    """`keys` reads the private keys of the user, or raises SpecError."""

    def __init__(
        self,
        cluster: str,
        settings: SharedStateSpec,
        shelf: StateShelf,
        copies: RecordCopies,
        keys: Callable[[], Sequence[AgeIdentity]],
        tell: Callable[[str], None],
    ) -> None:
        self.cluster, self.settings, self.shelf, self._keys = cluster, settings, shelf, keys
        self.opened = lru_cache(4)(lambda content: open_document(content, self.identities))
        self.local = LocalCopy(copies, self.opened, tell)

    @cached_property
    def identities(self) -> Sequence[AgeIdentity]:
        if found := self._keys():
            return found
        raise problems.no_key(self.shelf.url)

    def own_key(self, recipients: Sequence[str]) -> str:
        """The first of these public keys to which the user has the private one, or nothing."""
        return next((each for each in recipients if opens(each, self.identities)), "")

    def look(self, *, in_a_hurry: bool = False, waits: bool = False) -> VaultSight:
        """A state without a problem becomes the last copy. That is read first: a later one, which
        another process keeps meanwhile, would make the store seem rolled back.

        `waits`: for a busy store. `in_a_hurry` overrides that if there is a last copy."""
        _ = self.identities
        copy = self.local.read()
        hurries = in_a_hurry and copy is not None
        try:
            looking = partial(self._look, copy, in_a_hurry=hurries)
            sight = self.patiently(looking) if waits and not hurries else looking()
            if sight.problem and sight.problem.fault is StateFault.ROLLED_BACK:
                sight = self._look(copy, in_a_hurry=False)  # a command has just kept a version
        except (HostFailed, SpecError) as error:  # SpecError: there are no credentials
            return VaultSight(copy=copy, problem=problems.unreachable(error))
        if sight.file and sight.stored and not sight.problem:
            self.local.keep(sight.file.content, sight.stored)
        return sight

    def patiently[Answer](self, attempt: Callable[[], Answer]) -> Answer:
        """Repeat this while the store is busy. It blocks, so the locks on hosts would expire."""
        wait = BusyWait(self.shelf.url)
        while True:
            try:
                return attempt()
            except StoreBusy:
                if not wait.sleep():
                    raise

    def _look(self, copy: SharedDocument | None, *, in_a_hurry: bool) -> VaultSight:
        url, file = self.shelf.url, self.shelf.fetch(PRESENT, in_a_hurry=in_a_hurry)
        if not self.settings.signed_by:
            return VaultSight(file, None, copy, problems.not_shared_yet(url))
        if file is None:
            is_here = any(map(self.local.copies.exists, (IDENTITY.name, BEGUN)))
            has_copy = copy is not None or is_here
            return VaultSight(None, None, copy, problems.empty(url, has_copy=has_copy))
        try:
            stored = self.opened(file.content)
        except WrongKey:
            return VaultSight(file, None, copy, problems.other_keys(url))
        except NewerFormat:
            return VaultSight(file, None, copy, problems.newer_format(url))
        except NotOpened as error:
            is_first = copy is None and self.local.copies.exists(BEGUN)
            if is_first and not any(self.authentic_versions()):  # `state share` begins again
                return VaultSight(file, None, None, problems.empty(url, has_copy=True))
            return VaultSight(file, None, copy, problems.damaged(url, str(error)))
        if not self.is_authentic(stored):
            return VaultSight(file, None, copy, problems.not_signed(url))
        return VaultSight(file, stored, copy, self._rollback(stored, copy))

    def is_authentic(self, document: SharedDocument) -> bool:
        return document.cluster == self.cluster and document.has_had(self.settings.signed_by)

    def _rollback(self, stored: SharedDocument, copy: SharedDocument | None) -> StateProblem | None:
        """A copy does not count if the cluster file names the signer of a re-created state."""
        url, now = self.shelf.url, stored.version
        if copy is not None and (self.is_authentic(copy) or stored.has_had(copy.signer)):
            if not stored.follows(copy):
                return problems.rolled_back(url, now, copy.version, self.local.path)
            if copy.version == now:
                return None
        newer = next(self.authentic_versions(since=now.number), None)
        if newer is not None and not stored.follows(newer) and newer.follows(stored):
            return problems.rolled_back(url, now, newer.version, None)
        return None

    def publish(self, document: SharedDocument, tag: str | None) -> VaultSight:
        """Raises WriteConflict unless the store still has this tag."""
        content = seal_document(document)
        file = ShelfFile(content, self.shelf.swap(PRESENT, content, tag))
        self.local.keep(content, document)
        return VaultSight(file, document, document)

    # ---- earlier versions ----

    def kept_names(self) -> list[str]:
        return [name for name in self.shelf.names(VERSIONS) if KEPT_NAME.fullmatch(name)]

    def keep(self, document: SharedDocument) -> None:
        overwrite(self.shelf, path_of(document.version), seal_document(document))

    def keep_if_missing(self, document: SharedDocument) -> None:
        """Its command may have been killed."""
        if name_of(document.version) not in self.kept_names():
            self.keep(document)

    def prune(self, document: SharedDocument) -> None:
        """A store may forbid it."""
        listed = {name_of(each) for each in document.versions}
        with suppress(HostFailed):
            for name in self.kept_names():
                if name not in listed and number_in(name) <= document.version.number - KEPT:
                    self.shelf.discard(f"{VERSIONS}/{name}")

    def discard_exposed_keys(self, present: SharedDocument) -> None:
        """Delete the versions that have a CA key less protected than now. Raises HostFailed.

        A destroyed cluster's last version stays, unless it has one of the `present` CAs. Keys are
        never decrypted or taken back, so the search ends at the first version that is as safe.
        """
        keys = ca_keys_in(present)
        needed = min(map(protection_of, keys.values()), default=KeyProtection.PLAIN)
        if needed is KeyProtection.PLAIN:
            return
        for name in self.kept_names():
            document = self._read(f"{VERSIONS}/{name}")
            earlier = ca_keys_in(document) if document else {}
            if document is None or not earlier:
                continue
            if document.version.is_pinned and keys.keys().isdisjoint(earlier):
                continue
            if min(map(protection_of, earlier.values())) >= needed:
                return
            self.shelf.discard(f"{VERSIONS}/{name}")

    def kept(self, version: StateVersion) -> SharedDocument | None:
        """One that a trusted state lists. Its digest proves it, whoever has signed it."""
        found = self._read(path_of(version))
        if found is None or digest_of(found.contents) != version.digest:
            return None
        return found

    def authentic_versions(self, since: int = 0) -> Iterator[SharedDocument]:
        """The newest first. For want of a trusted state that lists them."""
        for name in reversed(self.kept_names()):
            found = self._read(f"{VERSIONS}/{name}") if number_in(name) >= since else None
            if found is not None and self.is_authentic(found) and name_of(found.version) == name:
                yield found

    def _read(self, path: str) -> SharedDocument | None:
        file = self.shelf.fetch(path)
        with suppress(NotOpened):
            return self.opened(file.content) if file else None
        return None


def ca_keys_in(document: SharedDocument) -> dict[bytes, str]:
    """Return what the state has for the key of each CA that signs, by its certificate."""
    keys = {}
    for name, content in document.contents.items():
        if name.rpartition("/")[0] == AUTHORITIES.folder and name.endswith(".key"):
            certificate = document.contents.get(name.removesuffix(".key") + ".crt", b"")
            keys[certificate] = content.decode(errors="replace")
    return keys


def protection_of(key: str) -> KeyProtection:
    if "PRIVATE KEY" not in key:
        return KeyProtection.OUTSIDE
    return KeyProtection.SEALED if is_sealed(key) else KeyProtection.PLAIN


def name_of(version: StateVersion) -> str:
    return f"{version.number:08}-{version.run}.age"


def path_of(version: StateVersion) -> str:
    return f"{VERSIONS}/{name_of(version)}"


def number_in(name: str) -> int:
    return int(name.partition("-")[0])
