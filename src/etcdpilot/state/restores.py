"""Records restores: an unfinished one, and the identities of the cluster before earlier ones.

Each record precedes its deed. A restore is an open operation from just before its first stop, and
is marked as started just before its first start. Until the stop, only its files are noted.
"""

import os
import shutil
from copy import replace
from itertools import takewhile
from pathlib import Path

from etcdpilot.files.atomic_writes import writing
from etcdpilot.files.permissions import make_directory
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.model.state.restore_record import (
    Former,
    ReplacedCluster,
    Restore,
    Unpacked,
    token_hash,
)
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import (
    FORMER,
    GIVEN_UP,
    RESTORE,
    REVISION,
    UNPACKED,
    HighestRevision,
    Identity,
)
from etcdpilot.state.store import FETCHED, FETCHING, RECOVERY


def unfinished(state: StateFolder) -> Restore | None:
    """Return the restore or recovery that has begun to stop members and is not complete, or None.

    A record that names no replaced cluster counts from the switch.
    """
    operation = state.operation(OperationKind.RESTORE)
    restore = operation.restore if operation else None
    if restore is None or restore.replaced or has_ended_old_cluster(state, restore):
        return restore
    return None


def begun(state: StateFolder) -> Restore | None:
    """Return the restore that stands between the old cluster and the start of the new one, or None.

    A recovery does so only from its switch on: until then, it is called off if the quorum returns.
    """
    restore = unfinished(state)
    if restore is None or restore.started:
        return None
    return restore if restore.verb == "restore" or has_ended_old_cluster(state, restore) else None


def has_ended_old_cluster(state: StateFolder, restore: Restore) -> bool:
    """Tell whether the state has left the old identity, by this restore or an earlier attempt."""
    identity, logs = state.identity(), restore.source.old_logs
    if identity is not None and logs is not None and logs.cluster_id != identity.cluster_id:
        return True
    return has_switched(state, restore)


def in_preparation(state: StateFolder) -> Restore | None:
    """Return the restore that unpacks its snapshot, or was killed before its first stop."""
    return state.read(UNPACKED).restore


def under_way(state: StateFolder) -> Restore | None:
    """Return the restore that the steps of a plan belong to, whether or not it has begun."""
    return in_preparation(state) or unfinished(state)


def last_restore(state: StateFolder) -> Restore | None:
    """Return the latest restore or recovery, finished or not, or None if there never was one."""
    return unfinished(state) or state.read(RESTORE)


def note_planned(state: LockedState, restore: Restore) -> None:
    """Note the restore whose steps follow. A new one leaves the record of another as it is."""
    members, recorded = state.read(UNPACKED).members, unfinished(state)
    if recorded is not None and recorded.token == restore.token:
        forget_preparation(state)
        note_restore(state, restore)
    else:
        state.note(UNPACKED, Unpacked(tuple(dict.fromkeys((*members, *restore.members))), restore))


def note_begun(state: LockedState, restore: Restore) -> Restore:
    """Record a restore as an open operation, before its first stop. Return it as recorded."""
    identity = state.identity()
    is_old = identity is not None and identity.formed and identity.token != restore.token
    if identity is not None and is_old and restore.replaced is None:
        old = ReplacedCluster(identity.token, identity.cluster_id, identity.member_ids)
        restore = replace(restore, replaced=old)
    state.open_operation(OpenOperation.of_restore(restore))
    if noted := state.read(UNPACKED).members:
        state.note(UNPACKED, Unpacked(tuple(x for x in noted if x not in restore.members)))
    return restore


def note_restore(state: LockedState, restore: Restore) -> None:
    """Write how far a restore has got. Once it is done, it is kept as the last one."""
    unpacked = state.read(UNPACKED)
    if restore.done:
        state.write(RESTORE, restore)
        state.close_operation(OperationKind.RESTORE)
    elif unpacked.restore is not None and unpacked.restore.token == restore.token:
        state.note(UNPACKED, replace(unpacked, restore=restore))
    else:
        state.open_operation(OpenOperation.of_restore(restore))


def note_moving(state: LockedState) -> None:
    """Record that the begun restore is about to rename old data. Without one, do nothing."""
    restore = begun(state)
    if restore is not None and not restore.moves_data:
        note_restore(state, replace(restore, moves_data=True))


def note_kept(state: LockedState, member: str, path: str) -> None:
    """Record where the restore under way has put a member's old data. Without one, do nothing."""
    restore = under_way(state)
    if restore is not None:
        note_restore(state, replace(restore, kept=(*restore.kept, (member, path))))


def forget_preparation(state: LockedState) -> None:
    """Forget the restore that has stopped nothing. The members with its files stay noted."""
    unpacked = state.read(UNPACKED)
    if unpacked.restore is not None:
        state.note(UNPACKED, Unpacked(unpacked.members))


def forget_called_off(state: LockedState) -> None:
    """Forget a recorded restore that binds nobody, because the old cluster has gone on since.

    That is a recovery before its switch, or a record that names no replaced cluster.
    """
    operation = state.operation(OperationKind.RESTORE)
    restore = operation.restore if operation else None
    if restore is None or restore.started or begun(state):
        return
    members = dict.fromkeys((*state.read(UNPACKED).members, *restore.members))
    state.note(UNPACKED, Unpacked(tuple(members)))
    forget_copies(state)
    state.close_operation(OperationKind.RESTORE)


def forget_copies(state: LockedState) -> None:
    """Drop what a restore that has replaced nothing has copied, and has meant to give up."""
    state.write(GIVEN_UP, tuple(copy for copy in state.read(GIVEN_UP) if copy.name))
    delete_copies(state)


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


def recovery_folder(state: StateFolder) -> Path:
    """Return the folder for copies of the survivors' data, and create it if it is missing."""
    folder = state.root / RECOVERY
    make_directory(folder)
    return folder
