"""Opens the backup stores of a cluster, with its keys and logins."""

from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.backup_settings import StoreSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.directory import StateFolder

if TYPE_CHECKING:
    from etcdpilot.backups.keyring import Keyring
    from etcdpilot.backups.store_interface import SnapshotStore

LOCAL_STORE = "backups"  # below the state directory


def keyring_of(wanted: ClusterSpec, root: Path) -> Keyring:
    from etcdpilot.backups.keyring import Keyring

    return Keyring.of(wanted, StateFolder(root))


def store_of(wanted: ClusterSpec, root: Path, url: str | None = None) -> SnapshotStore:
    """Open the store at `url` alone. Without one, open the cluster's store, which then carries the
    second one."""
    from etcdpilot.backups.store_interface import StorePair

    first, copy = single_store(wanted, root, url), wanted.backup.copy if wanted.backup else None
    if url is not None or copy is None:
        return first
    try:
        return StorePair((first, open_with_login(copy, wanted, root))).as_store()
    except EtcdpilotError as error:
        return StorePair((first,), failures={copy.url: error.summary}).as_store()


def single_store(wanted: ClusterSpec, root: Path, url: str | None = None) -> SnapshotStore:
    """Open a store with the cluster's keys, and the settings that the cluster file gives it. The
    default is that of the cluster file, or the directory for backups in the state directory."""
    known = wanted.backup.stores if wanted.backup else ()
    if url is None:
        url = (known[0].store if known else "") or str(root / LOCAL_STORE)
    same = (each.options for each in known if each.store.rstrip("/") == url.rstrip("/"))
    return open_with_login(StoreSpec(url, next(same, ())), wanted, root)


def open_with_login(store: StoreSpec, wanted: ClusterSpec, root: Path) -> SnapshotStore:
    from etcdpilot.backups.store_urls import ClusterStoreGuard, open_store

    options = dict(store.options)
    if wanted.pods is not None and (secret := options.pop("secret", "")):
        from etcdpilot.workflows.context.named_secrets import store_login

        options |= store_login(wanted.pods, secret, root)
    opened = open_store(store.store or str(root / LOCAL_STORE), options, keyring_of(wanted, root))
    named = {each.url for each in wanted.backup.stores} if wanted.backup else set()
    is_named = opened.url in named
    opened.guard = ClusterStoreGuard(wanted.name, StateFolder(root), is_named)
    return opened


def stores_of(wanted: ClusterSpec, root: Path) -> tuple[SnapshotStore, ...]:
    """With the second store, if there is one."""
    copy = wanted.backup.copy if wanted.backup else None
    return (single_store(wanted, root), *((open_with_login(copy, wanted, root),) if copy else ()))


async def missing_directories(wanted: ClusterSpec, root: Path) -> tuple[str, ...]:
    """Return the URLs of the cluster file's stores that are not mounted."""
    from etcdpilot.backups.store_interface import StoreMissing

    missing = []
    for place in wanted.backup.stores if wanted.backup else ():
        try:
            if not place.is_remote:
                store = open_with_login(place, wanted, root)
                await store.guard.require_present(store, writes=True)
        except EtcdpilotError as error:
            missing += [error.host] if isinstance(error, StoreMissing) else []
    return tuple(missing)
