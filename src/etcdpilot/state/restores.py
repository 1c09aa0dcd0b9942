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
    """An unfinished restore or recovery, or None."""
    found = state.operation(OperationKind.RESTORE)
    return found.restore if found else None


def last_restore(state: StateFolder) -> Restore | None:
    """Finished or not."""
    return unfinished(state) or state.read(RESTORE)


def note_restore(state: LockedState, restore: Restore) -> None:
    if restore.done:
        state.write(RESTORE, restore)
        state.close_operation(OperationKind.RESTORE)
    else:
        state.open_operation(OpenOperation.of_restore(restore))


def note_kept(state: LockedState, member: str, path: str) -> None:
    """Record where an unfinished restore has put the data from before. There may be no restore."""
    restore = unfinished(state)
    if restore is not None:
        note_restore(state, replace(restore, kept=(*restore.kept, (member, path))))


def keep_fetched(state: StateFolder, fetched: Path, name: str = FETCHED) -> Path:
    """Keep a downloaded snapshot until its restore is complete."""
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
    """After a restore: the snapshot that was fetched for it, and the copies of survivors' data. The
    hosts keep the original data under a new name."""
    (state.root / FETCHED).unlink(missing_ok=True)
    (state.root / FETCHING).unlink(missing_ok=True)
    shutil.rmtree(state.root / RECOVERY, ignore_errors=True)


def note_former(
    state: LockedState, identity: Identity, until: str, restore: Restore | None = None
) -> None:
    """Recorded before the new identity replaces it. Can be repeated."""
    before = state.former()
    if any(each.cluster_id == identity.cluster_id for each in before):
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
    state.write(FORMER, (*before, former))


def forget_former_since(state: LockedState, cluster_id: str) -> None:
    """Undo `note_former` for a cluster that goes on, and for restores of it that never started."""
    earlier = takewhile(lambda each: each.cluster_id != cluster_id, state.read(FORMER))
    state.write(FORMER, tuple(earlier))


def forget_restore(state: LockedState) -> None:
    """Drop the record and the files of a cancelled restore."""
    state.write(GIVEN_UP, ())
    delete_copies(state)
    state.close_operation(OperationKind.RESTORE)


def note_revision(state: LockedState, restore: Restore) -> None:
    """Recorded before a restored member can answer a client."""
    before = state.read(REVISION)
    highest = max(before.highest if before else 0, restore.source.seen, restore.first_revision)
    state.write(REVISION, HighestRevision(highest))


def has_switched(state: StateFolder, restore: Restore) -> bool:
    """Whether the cluster has, or had, the identity of this restore."""
    identity = state.identity()
    return restore.started or (identity is not None and identity.token == restore.token)


def is_founding(state: StateFolder) -> bool:
    """Tell whether an unfinished restore has given this state its first cluster."""
    restore = unfinished(state)
    return restore is not None and has_switched(state, restore) and not state.read(FORMER)


def token_hash(token: str) -> str:
    return hashlib.sha256(token.encode()).hexdigest()


def recovery_folder(state: StateFolder) -> Path:
    """The folder for copies of the survivors' data."""
    folder = state.root / RECOVERY
    make_directory(folder)
    return folder


def begun(state: StateFolder) -> Restore | None:
    """A restore that has stopped the old cluster, while the new one does not answer yet; or None.

    An unfinished restore that has stopped nothing does not count: the old cluster may have gone on
    for months. A recovery that begins again with newer data does, before it has switched again.
    """
    restore, identity = unfinished(state), state.identity()
    if restore is None or restore.started or identity is None:
        return None
    logs = restore.source.old_logs
    has_ended_old = logs is not None and logs.cluster_id != identity.cluster_id
    return restore if identity.token == restore.token or has_ended_old else None
