"""Adds the newest backup and the members' newest snapshots to the evidence. The stored file of the
backup is checked against the SHA-256 in its manifest.

A diagnosis must stay quick. So a large file is hashed only on request, and that result holds for as
long as the file is provably unchanged.
"""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.backups.catalogue",
    "etcdpilot.backups.store_interface",
    "etcdpilot.backups.stored_hash",
    "etcdpilot.workflows.context.backup_stores",
    "etcdpilot.workflows.context.member_snapshot_search",
]

from contextlib import suppress
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.catalogue import stem_of
from etcdpilot.backups.store_interface import NotThere
from etcdpilot.backups.stored_hash import (
    BackupFile,
    StoredBackup,
    manifest_of,
    proof_of,
    sha256_of,
    stored_backup,
)
from etcdpilot.diagnosing.cluster_state import quorum_of, statuses_of
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.etcd.space import MIB
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.known_backups import Backups, HashCheck, HashResult
from etcdpilot.model.reports.member_snapshots import Checksum, MemberSnapshots, SnapshotFolder
from etcdpilot.model.spec.backup_settings import LastBackup, path_or_url
from etcdpilot.model.units import size
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import HASHED_BACKUP
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.context.backup_stores import missing_directories, single_store
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN
from etcdpilot.workflows.context.member_snapshot_search import (
    SnapshotPlaces,
    installed_places,
    own_places,
)
from etcdpilot.workflows.doctor.look import Look

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

HASH_SECONDS = 3.0
ALWAYS_HASHED = 8 * MIB  # which also finds damage that changes no stamp
LARGEST_FILE, LARGEST_OBJECT = 256 * MIB, 32 * MIB
DIFFERS = "its size or its SHA-256 is not the one in its manifest"

SILENT = "Its host is unreachable."


async def stored_files(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add which backup directories are missing, and whether the newest backup's file is intact.

    No store is read without a quorum: a mount can hang, which must not delay a repair. An object
    store is not asked again while the last answer is recent.
    """
    context, backups = look.context, evidence.backups
    if backups is None or not quorum_of(evidence).holds:
        return evidence
    if context.wanted.backup:
        missing = await missing_directories(context.wanted, context.state.root)
        backups = replace(backups, missing_stores=missing)
    if backups.newest is None or not look.reads_backups:
        return replace(evidence, backups=backups)
    before = look.recent.backups if look.recent and not look.is_deep else None
    is_remote = not backups.newest.where.startswith(("/", "file:"))
    if is_remote and before and before.newest_hash and before.newest == backups.newest:
        return replace(evidence, backups=replace(backups, newest_hash=before.newest_hash))
    return replace(evidence, backups=await with_newest_hashed(backups, context, deep=look.is_deep))


async def with_newest_hashed(backups: Backups, context: ClusterContext, *, deep: bool) -> Backups:
    """Add the result for the newest backup.

    With `deep`, the file is read whatever its size.
    """
    if backups.newest is None:
        return backups
    check = await checked_in_time(backups.newest, context, deep=deep)
    place, damage = stem_of(backups.newest.where), dict(backups.damage)
    if check.result is HashResult.DIFFERS:
        damage.setdefault(place, DIFFERS)
    return replace(backups, newest_hash=check, damage=tuple(damage.items()))


async def checked_in_time(newest: LastBackup, context: ClusterContext, *, deep: bool) -> HashCheck:
    """Check the file. A store that fails or is slow gives the reason why it was not checked."""
    try:
        async with store_deadline(None if deep else scaled(HASH_SECONDS), waits=False):
            backup = find_backup(newest, context)
            if backup is None:
                return HashCheck(HashResult.UNREAD, "its backup store is not in the cluster file")
            return await checked(backup, context.state, deep=deep)
    except FileNotFoundError, NotThere:
        return HashCheck(HashResult.MISSING)
    except TimeoutError:
        return HashCheck(HashResult.UNREAD, "reading it took too long")
    except EtcdpilotError as error:
        return HashCheck(HashResult.UNREAD, error.what.removesuffix("."))
    except OSError as error:
        return HashCheck(HashResult.UNREAD, error.strerror or str(error))
    except ValueError:
        return HashCheck(HashResult.UNREAD, "its manifest is damaged")


def find_backup(newest: LastBackup, context: ClusterContext) -> StoredBackup | None:
    """Return the copy that was noted. Only the cluster file says how to reach an object store."""
    where, wanted = newest.where, context.wanted
    if where.startswith(("/", "file://")):
        return BackupFile(Path(path_or_url(where)))
    for each in wanted.backup.stores if wanted.backup else ():
        if where.startswith(f"{each.url}/{newest.name}"):
            store = single_store(wanted, context.state.root, each.store)
            return stored_backup(store, where.removeprefix(f"{each.url}/"))
    return None


async def checked(backup: StoredBackup, state: StateFolder, *, deep: bool) -> HashCheck:
    """Compare the file with its manifest. The stamp comes first, so a later write voids it."""
    length, stamp = await backup.size_and_stamp()
    manifest = await manifest_of(backup)
    if length != manifest.stored_size:
        return HashCheck(HashResult.DIFFERS)
    proof, is_large = proof_of(manifest, stamp), length > ALWAYS_HASHED
    if is_large and not deep:
        if proof and proof == state.read(HASHED_BACKUP):
            return HashCheck(HashResult.UNCHANGED)
        if length > (LARGEST_FILE if isinstance(backup, BackupFile) else LARGEST_OBJECT):
            return HashCheck(HashResult.UNREAD, f"it has {size(length)}")
    is_intact = await sha256_of(backup) == manifest.stored_sha256
    if is_large and not IS_DRY_RUN.get():
        with suppress(EtcdpilotError, OSError):
            state.note(HASHED_BACKUP, proof if is_intact else "")
    return HashCheck(HashResult.MATCHES if is_intact else HashResult.DIFFERS)


# Adds the members' newest snapshots to the evidence of a diagnosis.
#
# Only hosts that have answered are asked, so this opens no login.


async def newest_snapshots(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add the newest snapshot on each member's host, or take them from recent evidence.

    Without a state, they may be the only backups that a repair of a lost quorum can find.
    """
    if look.recent and look.recent.snapshots and not look.is_deep:
        return replace(evidence, snapshots=look.recent.snapshots)
    snapshots = None
    if look.own is None:
        if not (look.is_for_repair and quorum_of(evidence).holds):
            snapshots = await installed_snapshots(evidence, deep=look.is_deep)
    elif look.reads_backups and look.own.wanted.abilities.has_timers:
        snapshots = await own_snapshots(evidence, look.own, deep=look.is_deep)
    return replace(evidence, snapshots=snapshots)


async def own_snapshots(
    evidence: ClusterEvidence, context: ClusterContext, *, deep: bool
) -> MemberSnapshots | None:
    """Read those of a cluster with a cluster file. Return None if it can have none."""
    answering = evidence.reached_hosts.keys() & context.wanted.names
    silent = own_places(context, context.wanted.names - answering).places
    places = own_places(context, answering)
    if not (places.cluster_ids and (places.places or silent)):
        return None
    found = await newest_at(places, deep=deep)
    unread = (replace(each.folder, unread=SILENT) for each in silent)
    return replace(found, folders=(*found.folders, *unread))


async def installed_snapshots(evidence: ClusterEvidence, *, deep: bool) -> MemberSnapshots | None:
    """Read those of a cluster without a state. Return None unless etcdpilot has set it up."""
    cluster_ids = {as_hex(each.cluster_id) for each in statuses_of(evidence).values()}
    places = await installed_places(evidence.installed, cluster_ids)
    return await newest_at(places, deep=deep) if places.places else None


async def newest_at(places: SnapshotPlaces, *, deep: bool) -> MemberSnapshots:
    """Find the newest of each member. With `deep`, it is hashed whatever its size."""
    found = await places.search(only_newest=True)
    if not deep:
        return found
    return replace(found, folders=tuple([await all_hashed(x, places) for x in found.folders]))


async def all_hashed(folder: SnapshotFolder, places: SnapshotPlaces) -> SnapshotFolder:
    snapshots = []
    for each in folder.snapshots:
        try:
            is_checked = each.checksum is not Checksum.NOT_CHECKED
            snapshots.append(each if is_checked else await places.checked(each))
        except HostFailed as error:
            return replace(folder, snapshots=(), unread=error.summary)
    return replace(folder, snapshots=tuple(snapshots))
