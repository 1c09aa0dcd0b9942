"""Records restores: an unfinished one, and the identities of the cluster before earlier ones."""

import hashlib
import os
import shutil
from dataclasses import replace
from itertools import takewhile
from pathlib import Path

from etcdpilot.files.atomic_writes import writing
from etcdpilot.files.permissions import make_directory
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.model.state.restore_record import Former, Restore
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.places import FETCHED, FETCHING, RECOVERY
from etcdpilot.state.records import FORMER, GIVEN_UP, RESTORE, REVISION, HighestRevision, Identity


def unfinished(state: StateFolder) -> Restore | None:
    """Return the restore or recovery that was recorded but is not complete, or None."""
    operation = state.operation(OperationKind.RESTORE)
    return operation.restore if operation else None


def last_restore(state: StateFolder) -> Restore | None:
    """Return the latest restore or recovery, finished or not, or None if there never was one."""
    return unfinished(state) or state.read(RESTORE)


def note_restore(state: LockedState, restore: Restore) -> None:
    """Write a restore to the state: as an open operation, or, once it is done, as the last one."""
    if restore.done:
        state.write(RESTORE, restore)
        state.close_operation(OperationKind.RESTORE)
    else:
        state.open_operation(OpenOperation.of_restore(restore))


def note_kept(state: LockedState, member: str, path: str) -> None:
    """Record where the unfinished restore has put a member's old data. Without one, do nothing."""
    restore = unfinished(state)
    if restore is not None:
        note_restore(state, replace(restore, kept=(*restore.kept, (member, path))))


def keep_fetched(state: StateFolder, fetched: Path, name: str = FETCHED) -> Path:
    """Link or copy a downloaded snapshot into the state directory, and return its new path.

    It stays there until its restore is complete.
    """
    kept = state.root / name
    temporary = state.root / FETCHING
    temporary.unlink(missing_ok=True)
    try:
        os.link(fetched, temporary)
    except OSError:
        handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with writing(kept), os.fdopen(handle, "wb") as target, fetched.open("rb") as source:
            shutil.copyfileobj(source, target, 1 << 20)
    rename_durably(temporary, kept)
    temporary.unlink(missing_ok=True)  # it stays if both were links to one file
    return kept.absolute()


def delete_copies(state: StateFolder) -> None:
    """Delete the snapshot that was fetched for a restore, and the copies of the survivors' data.

    The hosts keep the original data under a new name.
    """
    (state.root / FETCHED).unlink(missing_ok=True)
    (state.root / FETCHING).unlink(missing_ok=True)
    shutil.rmtree(state.root / RECOVERY, ignore_errors=True)


def note_former(
    state: LockedState, identity: Identity, until: str, restore: Restore | None = None
) -> None:
    """Add the cluster's identity to the list of former ones, before a restore replaces it.

    Doing so twice changes nothing.
    """
    earlier = state.former()
    if any(each.cluster_id == identity.cluster_id for each in earlier):
        return
    former = Former(identity.cluster_id, token_hash(identity.token), until, may_run=False)
    if restore is not None:
        former = replace(
            former,
            revision=restore.stored_revision or restore.source.revision,
            may_run=restore.is_elsewhere,
            partly_seen=restore.is_elsewhere or restore.missed_store,
            restored=restore.source.revision,
        )
    state.write(FORMER, (*earlier, former))


def forget_former_since(state: LockedState, cluster_id: str) -> None:
    """Remove this cluster ID, and all later ones, from the list of former identities.

    A cancelled restore does this: the cluster goes on, and its successors never started.
    """
    earlier = takewhile(lambda each: each.cluster_id != cluster_id, state.read(FORMER))
    state.write(FORMER, tuple(earlier))


def forget_restore(state: LockedState) -> None:
    """Drop the record and the files of a cancelled restore."""
    state.write(GIVEN_UP, ())
    delete_copies(state)
    state.close_operation(OperationKind.RESTORE)


def note_revision(state: LockedState, restore: Restore) -> None:
    """Record the highest revision that clients can see, before a restored member can answer one."""
    recorded = state.read(REVISION)
    highest = max(recorded.highest if recorded else 0, restore.source.seen, restore.first_revision)
    state.write(REVISION, HighestRevision(highest))


def has_switched(state: StateFolder, restore: Restore) -> bool:
    """Tell whether the state has, or had, the new identity that this restore gives the cluster."""
    identity = state.identity()
    return restore.started or (identity is not None and identity.token == restore.token)


def is_founding(state: StateFolder) -> bool:
    """Tell whether an unfinished restore has given this state its first cluster."""
    restore = unfinished(state)
    return restore is not None and has_switched(state, restore) and not state.read(FORMER)


def token_hash(token: str) -> str:
    """Return the SHA-256 of a cluster token, in hex."""
    return hashlib.sha256(token.encode()).hexdigest()


def recovery_folder(state: StateFolder) -> Path:
    """Return the folder for copies of the survivors' data, and create it if it is missing."""
    folder = state.root / RECOVERY
    make_directory(folder)
    return folder


def begun(state: StateFolder) -> Restore | None:
    """Return the restore that has stopped the old cluster but not started the new one, or None.

    An unfinished restore that has stopped nothing does not count: the old cluster may have gone on
    for months. A recovery that begins again with newer data does, before it has switched again.
    """
    restore, identity = unfinished(state), state.identity()
    if restore is None or restore.started or identity is None:
        return None
    logs = restore.source.old_logs
    has_ended_old = logs is not None and logs.cluster_id != identity.cluster_id
    return restore if identity.token == restore.token or has_ended_old else None
