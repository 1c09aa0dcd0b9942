"""Records restores: an unfinished one, and the identities of the cluster before earlier ones."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

from etcdpilot.files.permissions import make_directory
from etcdpilot.files.writing import write_json
from etcdpilot.model.codec import decode, encode
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.restoring import Former, Restore
from etcdpilot.state.directory import FORMER, Identity, StateFolder

RESTORE = "restore.json"
REVISION = "revision.json"
RECOVERY = "recovery"
FETCHED = "restoring.db"  # a snapshot from a store, until its restore is complete


def read_restore(state: StateFolder) -> Restore | None:
    """The last restore, finished or not; SpecError when its record is damaged."""
    path = state.root / RESTORE
    try:
        found: Restore = decode(Restore, json.loads(path.read_text()))
    except FileNotFoundError:
        return None
    except (ValueError, KeyError, TypeError) as error:
        raise SpecError(
            f"{path} is damaged.",
            why=f"It is not a valid record of a restore: {error}.",
            remedy="Start the restore again with its snapshot:\n    etcdpilot restore FILE",
        ) from error
    return found


def write_restore(state: StateFolder, restore: Restore) -> None:
    state.make()
    write_json(state.root / RESTORE, encode(restore))


def unfinished(state: StateFolder) -> Restore | None:
    """An unfinished restore, or None."""
    found = read_restore(state)
    return None if found is None or found.done else found


def note_kept(state: StateFolder, member: str, path: str) -> None:
    """Record where an unfinished restore has put the data from before. There may be no restore."""
    restore = unfinished(state)
    if restore is not None:
        write_restore(state, replace(restore, kept=(*restore.kept, (member, path))))


def keep_fetched(state: StateFolder, fetched: Path) -> Path:
    """Keep a downloaded snapshot until its restore is complete."""
    state.make()
    kept = state.root / FETCHED
    temporary = kept.with_suffix(".new")
    temporary.unlink(missing_ok=True)
    try:
        os.link(fetched, temporary)
    except OSError:
        handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(handle, "wb") as target, fetched.open("rb") as source:
            shutil.copyfileobj(source, target, 1 << 20)
    temporary.replace(kept)
    return kept.absolute()


def delete_copies(state: StateFolder) -> None:
    """After a restore: the snapshot that was fetched for it, and the copies of survivors' data. The
    hosts keep the original data under a new name."""
    (state.root / FETCHED).unlink(missing_ok=True)
    shutil.rmtree(state.root / RECOVERY, ignore_errors=True)


def read_former(state: StateFolder) -> tuple[Former, ...]:
    """The identities of the cluster before restores, the oldest first."""
    try:
        return former_in((state.root / FORMER).read_bytes())
    except FileNotFoundError:
        return ()


def former_in(data: bytes) -> tuple[Former, ...]:
    """Empty if the data is damaged."""
    try:
        found: tuple[Former, ...] = decode(tuple[Former, ...], json.loads(data))
    except (ValueError, KeyError, TypeError):
        return ()
    return found


def note_former(state: StateFolder, identity: Identity, until: str) -> None:
    """Recorded before the new identity replaces it. Can be repeated."""
    before = read_former(state)
    if any(each.cluster_id == identity.cluster_id for each in before):
        return
    former = (*before, Former(identity.cluster_id, token_hash(identity.token), until))
    write_json(state.root / FORMER, encode(former))


def read_revision(state: StateFolder) -> int | None:
    """The highest revision that the cluster had reached at its last restore, or has begun with.
    None if it is not recorded, or damaged."""
    try:
        return int(json.loads((state.root / REVISION).read_bytes())["highest"])
    except (FileNotFoundError, ValueError, KeyError, TypeError):
        return None


def note_revision(state: StateFolder, restore: Restore) -> None:
    """Recorded before a restored member can answer a client."""
    highest = max(read_revision(state) or 0, restore.source.seen, restore.first_revision)
    write_json(state.root / REVISION, {"highest": highest})


def has_switched(state: StateFolder, restore: Restore) -> bool:
    """Whether the cluster has, or had, the identity of this restore."""
    identity = state.identity()
    return restore.started or (identity is not None and identity.token == restore.token)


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
    for months.
    """
    restore, identity = unfinished(state), state.identity()
    if restore is None or restore.started or identity is None or identity.token != restore.token:
        return None
    return restore


def require_none_begun(state: StateFolder) -> None:
    """Raise Refused if a restore has stopped the old cluster, and the new one does not answer
    yet."""
    restore = begun(state)
    if restore is None:
        return
    raise Refused(
        f"The restore from {restore.source.name} is not finished.",
        why="The old cluster was stopped, and the new one has not started yet.",
        remedy=f"Continue it:\n    etcdpilot {restore.verb}",
    )
