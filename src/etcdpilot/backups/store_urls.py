"""Opens a backup store by its URL: a path, `file:///…`, `s3://…`, `gs://…` or `az://…`."""

import copy
import secrets
from collections.abc import Mapping
from contextlib import suppress
from copy import replace
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.providers import PROVIDERS, ObjectStoreOptions, Provider
from etcdpilot.backups.store_interface import (
    SnapshotStore,
    StoreFailed,
    StoreGuard,
    StoreMissing,
    files_in,
)
from etcdpilot.files.permissions import require_private
from etcdpilot.files.user_files import read_text
from etcdpilot.model.errors import EtcdpilotError, HostFailed, Refused, SpecError
from etcdpilot.model.inputs import CREDENTIALS
from etcdpilot.model.reports.known_backups import MISSING_STORE_ADVICE
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import KNOWN_STORES, LAST_BACKUP, REHEARSAL

IN_QUERY = ("endpoint", "region", "account")  # allowed in the URL, because they are not secret
SECRETS = ("access-key-id", "secret-access-key", "session-token")


def open_store(
    url: str, options: Mapping[str, str] | None = None, keyring: Keyring | None = None
) -> SnapshotStore:
    """Does not connect yet. SpecError if the URL or an option is wrong.

    Options of an object store: `endpoint`, `region`, `account`, `ca-file`, `access-key-id`,
    `secret-access-key`, `session-token` and `credentials-file`, a file in the provider's format
    that other users cannot read.
    """
    store = _store_at(url, options or {})
    store.keyring = keyring or Keyring()
    return store


def _store_at(url: str, options: Mapping[str, str]) -> SnapshotStore:
    parts = urlsplit(url)
    match parts.scheme:
        case scheme if scheme in PROVIDERS:
            return _object_store(url, PROVIDERS[scheme], options)
        case "file" if parts.netloc in ("", "localhost"):
            return DirectoryStore(Path(unquote(parts.path)))
        case "":
            return DirectoryStore(Path(url).expanduser())
        case scheme:
            raise SpecError(
                f"{url!r} cannot be used for backups: {scheme!r} is not supported.",
                remedy="Use a directory, such as /var/backups/etcd, or s3://bucket/prefix, gs://bucket/prefix or "
                "az://container/prefix.",
            )


def _object_store(url: str, provider: Provider, options: Mapping[str, str]) -> ObjectStore:
    parts, word = urlsplit(url), provider.bucket_word
    if "@" in parts.netloc:
        raise SpecError(
            f"The URL of the {word} {parts.hostname} contains credentials.",
            remedy=provider.how_to_log_in,
        )
    given = {**_query(parts.query, provider), **options}
    if not parts.netloc or parts.fragment:
        raise SpecError(
            f"{url!r} does not name a {word}.",
            remedy=f"Write it as {provider.scheme}://{word}/prefix.",
        )
    settings = ObjectStoreOptions()
    if file := given.pop("credentials-file", None):
        settings = read_credentials(Path(file), provider)
    if ca_file := given.pop("ca-file", None):
        settings = replace(settings, ca_file=Path(ca_file))
    known = sorted((*IN_QUERY, *SECRETS))
    if unknown := sorted(set(given) - set(known)):
        raise SpecError(
            f"{unknown[0]!r} is not an option of an object store. Options: {', '.join(known)}."
        )
    texts: dict[str, Any] = {name.replace("-", "_"): value for name, value in given.items()}
    return ObjectStore(parts.netloc, unquote(parts.path), replace(settings, **texts), provider)


def _query(query: str, provider: Provider) -> dict[str, str]:
    given = {name: values[-1] for name, values in parse_qs(query, keep_blank_values=True).items()}
    if unknown := sorted(set(given) - set(IN_QUERY)):
        raise SpecError(
            f"{unknown[0]!r} is not allowed in the URL of a store.", remedy=provider.how_to_log_in
        )
    return given


def read_credentials(path: Path, provider: Provider) -> ObjectStoreOptions:
    """SpecError if other users can read the file."""
    try:
        require_private(path, "the credentials")
        return provider.parse_credentials(read_text(path, CREDENTIALS))
    except OSError as error:
        raise SpecError(
            f"The credentials in {path} could not be read.", why=error.strerror or str(error)
        ) from None
    except ValueError as error:
        raise SpecError(f"{path} is not a credentials file.", remedy=str(error)) from None


# Tells a store that is missing from one that is empty, and keeps a rehearsal from writing.
#
# The first backup gives a store the empty file `<cluster>.store/<random ID>`, and the state notes
# it. A directory that lacks it later is a mount point without its disk, or another disk.


@dataclass
class ClusterStoreGuard(StoreGuard):
    """`is_named`: the cluster file names the store. Only those get an identity."""

    cluster: str
    state: StateFolder
    is_named: bool
    is_checked: bool = False  # a bucket is asked only once, because it cannot be unmounted

    def require_not_rehearsing(self, store: SnapshotStore) -> None:
        read_only: tuple[str, ...] = ()
        with suppress(HostFailed, Refused):  # backups go on while the state cannot be read
            read_only = self.state.read(REHEARSAL)
        if store.url in read_only:
            raise StoreFailed(
                store.url,
                f"This cluster is a rehearsal, so it does not write to {store.url}.",
                remedy="To keep the cluster, give it stores of its own in the cluster file.",
            )

    async def require_present(self, store: SnapshotStore, *, writes: bool) -> None:
        """Backups are read wherever they are. A lifecycle rule may expire a bucket's identity."""
        if writes:
            self.require_not_rehearsing(store)
        if self.is_checked or not self.is_named:
            return
        identities, last_backup = self.expected_in(store)
        is_bucket = not store.url.startswith("file:")
        if (identities or last_backup) and not identities & await self.urls(store, ".store/"):
            files = await self.urls(store, "/")
            is_other_disk = writes and identities and not is_bucket and last_backup not in files
            if not files or is_other_disk:
                raise StoreMissing(
                    store.url,
                    f"The backup store {store.url} is missing.",
                    why="Neither its identity file nor the last backup is there.",
                    remedy=MISSING_STORE_ADVICE,
                )
        self.is_checked = is_bucket

    def expected_in(self, store: SnapshotStore) -> tuple[set[str], str]:
        """Return the URLs of its known identities, and that of the last backup if it is there."""
        prefix = f"{store.url}/{self.cluster}"
        with suppress(EtcdpilotError):
            known = {x for x in self.state.read(KNOWN_STORES) if x.startswith(f"{prefix}.store/")}
            last = self.state.read(LAST_BACKUP)
            return known, last.where if last and last.where.startswith(f"{prefix}/") else ""
        return set(), ""

    async def remember(self, store: SnapshotStore) -> None:
        """A backup does not fail for this: a policy may allow only the folder of the backups."""
        self.require_not_rehearsing(store)
        if not self.is_named:
            return
        with suppress(EtcdpilotError, OSError):
            if not (identities := await self.urls(store, ".store/")):
                name = f"{self.cluster}.store/{secrets.token_hex(8)}"
                await unguarded(store).put(name, b"")
                identities = {f"{store.url}/{name}"}
            if identities.isdisjoint(self.state.read(KNOWN_STORES)):
                self.state.amend(KNOWN_STORES, lambda known: (*known, min(identities)))

    async def urls(self, store: SnapshotStore, folder: str) -> set[str]:
        files = await files_in(unguarded(store), self.cluster + folder)
        return {f"{store.url}/{each.name}" for each in files}


def unguarded(store: SnapshotStore) -> SnapshotStore:
    plain = copy.copy(store)
    plain.guard = StoreGuard()
    return plain
