"""Opens the shared state that a cluster file names, with the private keys of the user."""

import os
import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit

from etcdpilot.backups.bucket_shelf import BucketShelf
from etcdpilot.backups.keyring import KEY_FILES, read_identities
from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.store_urls import open_store
from etcdpilot.libs.envelope.age_keys import AgeIdentity
from etcdpilot.model.sentences import clean
from etcdpilot.model.spec.backup_settings import StoreSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import IMPORTED
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.state.records import CLIENT_CA, IDENTITY, OPERATOR, PASSWORDS
from etcdpilot.state.shared_store import DirectoryToShare, RecordVault
from etcdpilot.state.shelf import DirectoryShelf, StateShelf
from etcdpilot.state.store import (
    LAST_COPY_FILE,
    RecordCopies,
    RecordDirectory,
    keep_elsewhere,
    store_at,
)
from etcdpilot.state.vault import Vault

# The identity marks a state directory. The others are read as files.
COPIED = (
    *(each.name for each in (IDENTITY, CLIENT_CA, *OPERATOR)),
    *(f"{PASSWORDS.folder}/", f"{IMPORTED}/"),
)


def keep_in_store(wanted: ClusterSpec, root: Path) -> None:
    settings, before = wanted.state, store_at(root)
    assert settings is not None
    if isinstance(before, RecordVault) and before.vault.settings == settings:
        before.forget()  # it may hold the lock
    elif settings.signed_by or (root / LAST_COPY_FILE).exists():
        keep_elsewhere(root, records_of(wanted, root))
    else:
        keep_elsewhere(root, DirectoryToShare(root, settings.place.store))


def records_of(wanted: ClusterSpec, root: Path) -> RecordVault:
    """Asks nobody yet."""
    assert wanted.state is not None
    shelf = shelf_at(wanted.state.place, f"{wanted.name}.state")
    copies = RecordCopies(RecordDirectory(root.absolute()), COPIED)
    return RecordVault(Vault(wanted.name, wanted.state, shelf, copies, own_keys, tell), tell)


def shelf_at(place: StoreSpec, folder: str) -> StateShelf:
    if not place.is_remote:
        return DirectoryShelf(Path(unquote(urlsplit(place.store).path)), folder)
    store = open_store(place.store, dict(place.options))
    assert isinstance(store, ObjectStore)
    return BucketShelf.below(store, folder)


def key_files() -> tuple[str, ...]:
    """Those of --decrypt-with, which some commands have, and those of the variable."""
    named = os.environ.get(KEYS_VARIABLE, "").split(os.pathsep)
    return tuple(filter(None, dict.fromkeys((*KEY_FILES.get(), *named))))


def own_keys() -> list[AgeIdentity]:
    return read_identities(key_files())


def tell(text: str) -> None:
    print(clean(text), file=sys.stderr)
