"""Take backups, and restore one as a test."""

from __future__ import annotations

import asyncio
import platform
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.catalogue import (
    backups,
    is_foreign,
    read_manifest,
)
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.saving import Saved, save_to_file, save_to_store
from etcdpilot.backups.second_store import with_copy
from etcdpilot.backups.source_member import choose_source, separate_clusters, statuses_of
from etcdpilot.backups.store_interface import SnapshotStore, StorePair
from etcdpilot.backups.v2_backups import v2_exporter
from etcdpilot.clusterfile.local_cluster_file import LocalClusterOptions
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.v2.v2_client import v2_store_of
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import (
    Busy,
    EtcdpilotError,
    HostFailed,
    SpecError,
    unknown_member,
)
from etcdpilot.model.etcd.releases import OLDEST_LINE
from etcdpilot.model.etcd.v2_api import REMOVED, V2Store
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.backup_settings import BackupMark, LastBackup
from etcdpilot.model.spec.cluster_spec import Automatic, ClusterSpec
from etcdpilot.model.state.generations import Outdatedness
from etcdpilot.model.state.restore_record import V2_ELSEWHERE, V2_IS_MISSING, V2_IS_NOT_SAVED
from etcdpilot.observing.members.own_backups import compare_with_backups
from etcdpilot.observing.restore_source import Terms
from etcdpilot.releases.binaries import provide
from etcdpilot.releases.local_binaries import HERE, require_exec_mount
from etcdpilot.state.directory import StateFolder, root_without_file, state_home
from etcdpilot.state.last_backup import add_mark, marks_of, note_backup, note_damage, note_marks
from etcdpilot.state.records import SAVED_CLUSTER
from etcdpilot.state.schedules import JobKind, note_scheduled_run
from etcdpilot.state.store import DRILL
from etcdpilot.workflows.change.outdated_copies import HINT_SECONDS, find_outdatedness
from etcdpilot.workflows.change.state_in_backups import keep_state_copy
from etcdpilot.workflows.context.backup_stores import (
    LOCAL_STORE,
    open_with_login,
    store_of,
)
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, keep_assumed, open_cluster

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.drill import Drilled

LOOKUP_SECONDS = 10.0


def is_first_store(store: SnapshotStore, wanted: ClusterSpec, root: Path) -> bool:
    """Without opening that, whose credentials may be missing here."""
    named = wanted.backup.stores[0].url if wanted.backup else ""
    return store.url == (named or (root / LOCAL_STORE).absolute().as_uri())


async def completed(
    saved: Saved,
    context: ClusterContext,
    store: SnapshotStore,
    outdated: Known[Outdatedness] | Absent | Unknown,
) -> Saved:
    """Add the copy of the state directory to a new backup, and copy both to the second store."""
    wanted, root = context.wanted, context.state.root
    saved = replace(saved, lacks=saved.warnings)
    if context.state.identity() is None and saved.manifest.cluster_id and store.keyring.state:
        context.state.note(SAVED_CLUSTER, as_hex(saved.manifest.cluster_id))
    if await follows_foreign(store, saved.manifest):
        warning = f"Another cluster named {wanted.name} has backups in {store.url}. This one neither uses nor deletes them."
        saved = replace(saved, warnings=(*saved.warnings, warning))
    saved = with_doubts(saved, wanted, outdated)
    is_copied = not isinstance(outdated, Known)  # an outdated state may lack the present CA keys
    if is_copied and (note := await keep_state_copy(wanted, root, store, saved.manifest)):
        saved = replace(saved, notes=(*saved.notes, note), lacks=(*saved.lacks, note))
    if context.state.places.is_shared and store.url == context.state.backups.absolute().as_uri():
        warning = "Only this machine or pod has this backup. To share backups, set backup.store in the cluster file."
        saved = replace(saved, warnings=(*saved.warnings, warning))
    if is_first_store(store, wanted, root):
        opening = partial(open_with_login, wanted=wanted, root=root)
        saved = await with_copy(saved, wanted, context.state, store, opening)
    return saved


async def follows_foreign(store: SnapshotStore, new: Manifest) -> bool:
    """Tell whether the backup before this one is another cluster's."""
    with suppress(EtcdpilotError):
        names = {each.name for each in await store.list(f"{new.cluster}/")} - {new.manifest_name}
        if others := [each for each in names if each.endswith(".json")]:
            return is_foreign(store, await read_manifest(store, max(others)))
    return False


async def outdated_settings(context: ClusterContext) -> Known[Outdatedness] | Absent | Unknown:
    """Find out whether this machine is outdated, unless its backups stay in its state directory."""
    if not has_own_store(context.wanted):
        return Absent()
    return await find_outdatedness(context, HINT_SECONDS)


def has_own_store(wanted: ClusterSpec) -> bool:
    """Tell whether the backups of this cluster leave its state directory."""
    return wanted.backup is not None and not wanted.backup.is_initial


def with_doubts(
    saved: Saved, wanted: ClusterSpec, outdated: Known[Outdatedness] | Absent | Unknown
) -> Saved:
    """Say what it means for a new backup that this machine is outdated, or may be."""
    encryption = saved.manifest.encryption
    named = set(wanted.backup.keys.encrypt_to if wanted.backup else ())
    match outdated:
        case Known(value):
            warning = f"{value.what} Its settings for backups may be former ones."
            if encryption and named.isdisjoint(encryption.recipients):
                warning += " Only this machine's state can decrypt it: the applied `backup.encrypt-to` has other keys."
            elif encryption and not named.issubset(encryption.recipients):
                warning += (
                    " It is not encrypted for keys that the applied `backup.encrypt-to` lacks."
                )
        case Unknown(why) if encryption:
            warning = f"This backup is encrypted for the keys of this machine's cluster file. {why}"
        case _:
            return saved
    return replace(saved, warnings=(*saved.warnings, warning))


def with_signer(saved: Saved, wanted: ClusterSpec) -> Saved:
    signature, backup = saved.manifest.signature, wanted.backup
    if signature is None or backup is None or signature.key in backup.keys.signed_by:
        return saved
    warning = (
        "Other machines do not trust this backup until its signer is in the cluster file. Add this below `backup`:\n"
        f"    signed-by: [{', '.join((*backup.keys.signed_by, signature.key))}]"
    )
    return replace(saved, warnings=(*saved.warnings, warning))


def note_verified(root: Path, manifest: Manifest, where: str) -> None:
    """For `status`, which asks no store."""
    note_backup(StateFolder(root), as_last_backup(manifest, where))


async def note_newest_stored(wanted: ClusterSpec, root: Path) -> None:
    """Note the newest backup in the store, if that answers. An imported state has no notes."""
    with suppress(EtcdpilotError, OSError):
        store = store_of(wanted, root)
        async with asyncio.timeout(LOOKUP_SECONDS):
            stored = await backups(store, wanted.name)
        for newest in stored.sound[-1:]:
            last = as_last_backup(newest, f"{store.url}/{newest.snapshot_name}")
            note_backup(StateFolder(root), replace(last, proved_at=newest.taken_at))


def as_last_backup(manifest: Manifest, where: str) -> LastBackup:
    now, cluster_id = datetime.now(UTC), as_hex(manifest.cluster_id or 0)
    return LastBackup(manifest.name, where, manifest.revision, manifest.taken_at, now, cluster_id)


async def save(
    context: ClusterContext,
    place: SnapshotStore | Path,
    member: str = "",
    *,
    scheduled: bool = False,
    for_recorder: bool = False,
) -> Saved:
    """Take a snapshot of `member`, or of the healthiest one, verify and store it.

    The cluster file's `keep` applies only to `scheduled` ones. The cluster is compared with its
    last backup before the new one takes that place."""
    state, endpoints = (
        context.state,
        context.wanted.access.endpoints if context.wanted.access else (),
    )
    addresses = ClientConfig(endpoints, installed=context.installed).addresses
    has_file = context.wanted.has_hosts or state.root != root_without_file(context.wanted.name)
    marks = marks_of(state, None if has_file else addresses)
    compared = await compare_with_backups(marks, context.connection)
    note_marks(state, compared.marks)
    saved = await save_snapshot(
        context, place, member, scheduled=scheduled, for_recorder=for_recorder
    )
    where = str(place.absolute()) if isinstance(place, Path) else saved.where
    mark = BackupMark(as_last_backup(saved.manifest, where), saved.last_write, addresses)
    add_mark(state, replace(mark, last_deletion=saved.last_deletion))
    lacking = (
        f"This backup lacks writes of the earlier one, {each.backup.where}. See {mention('doctor')}."
        for each in compared.missed
    )
    return replace(saved, warnings=(*saved.warnings, *lacking))


async def save_snapshot(
    context: ClusterContext,
    place: SnapshotStore | Path,
    member: str,
    *,
    scheduled: bool,
    for_recorder: bool,
) -> Saved:
    cluster, connection = context.wanted.name, context.connection
    source = member or await choose_source(connection)
    # The first records of an adopted cluster. A restore needs them when no member runs.
    with suppress(Busy):
        keep_assumed(context, "backup save")
    v2 = v2_exporter(connection, context.wanted, context.hosts)
    is_checked = isinstance(place, Path) and context.lock is not None  # as a change begins
    outdated = Absent() if is_checked else await outdated_settings(context)
    lag = outdated.value if isinstance(outdated, Known) else None
    if isinstance(place, Path):
        keyring = Keyring.of(context.wanted, context.state)  # under its lock, if it is held
        keyring = keyring.without_removed_keys(lag)
        saved = await save_to_file(
            connection, source, cluster, place, context.clock, v2=v2, keyring=keyring
        )
        if saved.manifest.encryption:
            saved = with_doubts(saved, context.wanted, outdated)
        return with_signer(saved, context.wanted)

    async def save_in(store: SnapshotStore) -> Saved:
        saving = partial(
            save_to_store, scheduled=scheduled, for_recorder=for_recorder, v2=v2, outdated=lag
        )
        saved = await saving(connection, source, cluster, store, context.clock)
        return await completed(saved, context, store, outdated)

    first, *others = StorePair.of(place).stores
    try:
        saved = await save_in(first)
    except HostFailed as error:
        if not others:
            raise
        saved = await save_in(others[0])
        note_damage(context.state, {f"{first.url}/{saved.manifest.name}": error.summary})
        warning = f"Only the second store has this backup. {error.summary}"
        saved = replace(saved, warnings=(*saved.warnings, warning))
    return with_signer(saved, context.wanted)


async def with_warnings(saved: Saved, context: ClusterContext) -> Saved:
    release = saved.manifest.etcd_version
    if PATTERN.fullmatch(release) and Version.parse(release).line >= REMOVED:
        return saved
    return replace(saved, warnings=(*saved.warnings, *await v2_left_out(context)))


async def v2_left_out(context: ClusterContext) -> tuple[str, ...]:
    """The warning for backups that members take, which are only snapshots. The members are asked,
    because they may run with other options than those in a cluster file."""
    match await v2_store_of(context.connection):
        case V2Store.OFF:
            return ()
        case V2Store.HAS_KEYS:
            return (f"{V2_IS_MISSING} This cluster has v2 keys. {V2_ELSEWHERE}",)
        case V2Store.EMPTY | V2Store.NOT_LISTED:
            return (V2_IS_NOT_SAVED,)
        case None:
            return (
                f"{V2_IS_MISSING} No member answers over HTTP, so it is unknown whether there are v2 keys.",
            )


async def v2_left_out_of(chosen: Cluster) -> tuple[str, ...]:
    async with open_cluster(chosen.wanted, chosen.state) as context:
        return await v2_left_out(context)


async def restore_as_test(
    snapshot: Path,
    name: str,
    manifest: Manifest | None,
    cluster: tuple[ClusterSpec, Path] | None,
    etcd: str | None = None,
    members: int = 1,
) -> Drilled:
    """Restore a snapshot into a temporary cluster on this machine, and compare all keys. For
    members in pods, it is a pod, unless `etcd` or more `members` are asked for.

    `cluster`: the one that the snapshot belongs to, with its state directory, if that is known.
    """
    from etcdpilot.workflows.backup.drill import drill_locally

    wanted, root = cluster or (None, None)
    terms = Terms((), manifest, without_checksum=True)
    if wanted is not None and wanted.pods is not None and not etcd and members == 1:
        from etcdpilot.workflows.backup.pod_drill import drill_in_pod

        return await drill_in_pod(wanted, snapshot, name, terms)
    binary = etcd or await etcd_of(wanted)
    options = LocalClusterOptions(DRILL, members, binary, None, "127.0.0.1", "loopback", tls=True)
    return await drill_locally(snapshot, name, terms, folder_for(root), options)


def folder_for(root: Path | None) -> Path:
    """Always the same one, so that the next test finds what a killed one left behind.

    Never in /tmp: it contains the keys of the snapshot, and programs that are run.
    """
    if root is not None and root.is_dir():
        return root.absolute() / DRILL
    folder = state_home() / DRILL
    try:
        make_private_directory(folder, "The directory for restore drills")
    except OSError as error:
        raise SpecError(
            f"Cannot create {folder}, the directory in which the backup is restored.",
            why=f"{error.strerror}: {error.filename}",
            remedy=Remedy("Use another one:", Command.shell("export XDG_STATE_HOME=DIRECTORY")),
        ) from error
    return folder


async def etcd_of(wanted: ClusterSpec | None) -> str | None:
    """The version that the cluster runs; None if any version will do."""
    if wanted is None or wanted.version is None:
        return None
    if wanted.abilities.runs_binaries_in_place:
        return f"{wanted.members[0].paths.bin}/etcd"
    if platform.system() != "Linux":
        return None  # the binaries of the hosts do not run here
    if wanted.version.line < OLDEST_LINE and isinstance(wanted.source, Automatic):
        return None  # most of these releases cannot be downloaded and verified
    binary = await provide(wanted.source, str(wanted.version), HERE) / "etcd"
    require_exec_mount(binary)
    return str(binary)


async def take_backup(
    context: ClusterContext,
    place: SnapshotStore | Path,
    member: str,
    root: Path | None,
    *,
    scheduled: bool,
    for_recorder: bool = False,
) -> Saved:
    """Save it, and record it for `status` if the cluster has a state directory `root`."""
    endpoints = context.connection.endpoints
    if member and member not in endpoints:
        raise unknown_member(member, endpoints)
    statuses = {} if member else await statuses_of(context.connection)
    member = member or await choose_source(context.connection, statuses)
    saved = await save(context, place, member, scheduled=scheduled, for_recorder=for_recorder)
    apart = separate_clusters(statuses, member)
    of_keys = (str(each) for each in context.warnings if each.path == "backup.encrypt-to")
    saved = replace(saved, warnings=(*saved.warnings, *apart, *of_keys))
    if root is not None:
        note_verified(root, saved.manifest, saved.where)
        if scheduled:
            note_scheduled_run(StateFolder(root), JobKind.BACKUP)
    return saved


async def begin_new_stores(store: SnapshotStore, cluster: str) -> None:
    """Accept what is at the places of both stores, and note what `verify --repair` has to copy."""
    for each in StorePair.of(store).stores:
        await each.guard.remember(each)
    stored = await backups(store, cluster)
    for each, alone in stored.by_store.items():
        if each.keyring.state and not alone.manifests:
            urls = (f"{each.url}/{manifest.name}" for manifest in stored.backups)
            note_damage(each.keyring.state, dict.fromkeys(urls, "the new store lacks it"))


def record_sound(root: Path, store: SnapshotStore, manifest: Manifest) -> None:
    if not is_foreign(store, manifest):
        note_verified(root, manifest, f"{store.url}/{manifest.snapshot_name}")
