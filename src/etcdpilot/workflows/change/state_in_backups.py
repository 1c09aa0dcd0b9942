"""Keeps an encrypted copy of the state next to backups, for a machine that takes over."""

import re
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from etcdpilot.backups.catalogue import state_copies_of
from etcdpilot.backups.state_labels import label_of
from etcdpilot.backups.store_interface import SnapshotStore, StoreFailed, read_all
from etcdpilot.backups.verification import backups
from etcdpilot.libs.snapshot.origins import StateLabel
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.errors import Busy, EtcdpilotError, SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.store_errors import StateUnavailable
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.records import COPIED_FOR, REHEARSAL
from etcdpilot.state.sealed_copy import seal_state
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.change.cluster_lock import tell_on_stderr
from etcdpilot.workflows.context.backup_stores import open_with_login

LARGEST = 64 * 2**20
STORE_SECONDS = 20.0
NUMBER_AND_DIGEST = re.compile(r"\.v(\d{4,9})-?([0-9a-f]*)(\.[\w-]+)?\.state$")


async def keep_state_copy(
    wanted: ClusterSpec, root: Path, store: SnapshotStore, manifest: Manifest
) -> str:
    """Store an encrypted copy of the state next to a backup, if the file has a recovery key.

    Returns why no copy was made although one is due, and otherwise an empty text.
    """
    public = wanted.backup.recovery_key if wanted.backup else ""
    state = StateFolder(root)
    if not public or state.identity() is None:
        return ""
    try:
        with locked(state, "backup save", SystemClock().now()):
            copy, label = seal_state(state, public), label_of(state, public)
    except Busy:
        return "the state directory was not copied, because another command is changing it"
    except StateUnavailable:
        return "the state was not copied, because its store cannot be used"
    await add_copy(store, manifest, copy, label)
    return ""


async def renew_state_copy(wanted: ClusterSpec, state: StateFolder, *, waits: bool = True) -> None:
    """Add a new encrypted copy of the state to this cluster's newest backup in each store.

    The caller holds the lock. A store that is recorded for a rehearsal is skipped, and one that
    fails only causes a notice. With `waits`, a busy store is waited for.
    """
    assert wanted.backup is not None
    public, is_complete = wanted.backup.recovery_key, True
    for place in wanted.backup.stores:
        try:
            store = open_with_login(place, wanted, state.root)
            if store.url in state.read(REHEARSAL):
                continue
            async with store_deadline(STORE_SECONDS, waits=waits):
                stored = await backups(store, wanted.name)
                if own := list(filter(stored.attribution.own.owns, stored.manifests)):
                    copy = seal_state(state, public)
                    await add_copy(store, own[-1], copy, label_of(state, public))
        except (EtcdpilotError, TimeoutError) as error:
            is_complete = False
            why = (
                error.what
                if isinstance(error, EtcdpilotError)
                else "The state store does not answer."
            )
            tell_on_stderr(
                f"The copy of the state in {place.store or 'the backups'} is outdated now. {why} The next backup has a new one."
            )
    if is_complete:
        state.note(COPIED_FOR, public)


async def add_copy(
    store: SnapshotStore, manifest: Manifest, copy: bytes, label: StateLabel
) -> None:
    """Store an encrypted copy of the state beside a backup, under a new, numbered name.

    An earlier copy is never overwritten, because it may have keys that this state has lost.
    """
    earlier = map(NUMBER_AND_DIGEST.search, await state_copies_of(store, manifest.name))
    number = max((int(each[1]) + 1 for each in earlier if each), default=0)
    digest = sha256(copy).hexdigest()[:8]
    await store.put(f"{manifest.name}.v{number:04d}-{digest}{label.ending}", copy)


async def read_copy(store: SnapshotStore, name: str) -> bytes:
    """Read an encrypted copy of the state. Return no bytes if it is unreadable or damaged.

    Its name has its digest, so this needs no key.
    """
    with suppress(StoreFailed, SpecError):
        copy, named = await read_all(store, name, LARGEST), NUMBER_AND_DIGEST.search(name)
        if not named or sha256(copy).hexdigest().startswith(named[2]):
            return copy
    return b""
