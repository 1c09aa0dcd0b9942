"""Take backups, delete old ones, and restore one as a test."""

from __future__ import annotations

import asyncio
import platform
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.catalogue import (
    GIVEN_UP,
    backups,
    discard_backup,
    is_foreign,
    mark_verdict,
    read_manifest,
)
from etcdpilot.backups.interface import FileLocked, InUse, Protection, SnapshotStore, StorePair
from etcdpilot.backups.lineage import timeline_of
from etcdpilot.backups.save import Saved, save_to_file, save_to_store
from etcdpilot.backups.second_store import with_copy
from etcdpilot.backups.source import choose_source
from etcdpilot.backups.stream.chain_retention import delete_segments, expired_segments
from etcdpilot.backups.v2_keys import v2_exporter
from etcdpilot.backups.verification import is_as_saved
from etcdpilot.etcd.v2_api import v2_store_of
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.values import Manifest, RetentionPolicy
from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import (
    Busy,
    EtcdpilotError,
    HostFailed,
    Outdated,
    SpecError,
    unknown_member,
)
from etcdpilot.model.etcd.releases import OLDEST_LINE
from etcdpilot.model.etcd.v2_api import REMOVED, V2Store
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.spec.backups import LastBackup, StreamSpec
from etcdpilot.model.spec.cluster import Automatic, ClusterSpec
from etcdpilot.model.state.generations import Outdatedness
from etcdpilot.model.state.restore_record import V2_ELSEWHERE, V2_IS_MISSING, V2_IS_NOT_SAVED
from etcdpilot.planning.commands.retention import Kept, displacing, kept
from etcdpilot.state.directory import StateFolder, state_home
from etcdpilot.state.last_backup import forget_backup, note_backup, note_damage
from etcdpilot.state.places import DRILL
from etcdpilot.state.records import SAVED_CLUSTER
from etcdpilot.state.restores import unfinished
from etcdpilot.state.schedules import note_scheduled_run
from etcdpilot.workflows.change.outdated_copies import HINT_SECONDS, find_outdatedness
from etcdpilot.workflows.change.state_in_backups import keep_state_copy
from etcdpilot.workflows.context.backup_stores import (
    LOCAL_STORE,
    keyring_of,
    open_with_login,
    store_of,
)
from etcdpilot.workflows.context.cluster_context import ClusterContext, keep_assumed, open_cluster
from etcdpilot.workflows.context.recorded_changes import chains_in
from etcdpilot.workflows.context.selected_cluster import SelectedCluster

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.restore_plans import Drilled
IN_USE, IS_DAMAGED = "in use", "damaged"
UNATTRIBUTED = (
    "Nothing is deleted, because this machine cannot tell which backups are of this cluster. "
    "Take a backup here first, or add --lineage ID."
)


def is_first_store(store: SnapshotStore, wanted: ClusterSpec, root: Path) -> bool:
    """Without opening that, whose credentials may be missing here."""
    named = wanted.backup.store if wanted.backup else ""
    return store.url == (named or (root / LOCAL_STORE).absolute().as_uri()).rstrip("/")


async def completed(
    saved: Saved,
    context: ClusterContext,
    store: SnapshotStore,
    outdated: Outdatedness | None = None,
) -> Saved:
    """Add the copy of the state directory to a new backup, and copy both to the second store."""
    wanted, root = context.wanted, context.state.root
    if context.state.identity() is None and saved.manifest.cluster_id and store.keyring.state:
        context.state.note(SAVED_CLUSTER, as_hex(saved.manifest.cluster_id))
    if await follows_foreign(store, saved.manifest):
        warning = f"Another cluster named {wanted.name} has backups in {store.url}. This one neither uses nor deletes them."
        saved = replace(saved, warnings=(*saved.warnings, warning))
    if outdated:  # its state may lack the present CA keys, so it is not copied
        warning = (
            f"{outdated.what} This backup may be in a former store, or encrypted for former keys."
        )
        saved = replace(saved, warnings=(*saved.warnings, warning))
    elif note := await keep_state_copy(wanted, root, store, saved.manifest):
        saved = replace(saved, notes=(*saved.notes, note))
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


async def outdated_settings(context: ClusterContext) -> Outdatedness | None:
    return await find_outdatedness(context, HINT_SECONDS) if context.wanted.has_hosts else None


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
    now, cluster_id = datetime.now(UTC), as_hex(manifest.cluster_id or 0)
    found = LastBackup(manifest.name, where, manifest.revision, manifest.taken_at, now, cluster_id)
    note_backup(StateFolder(root), found)


async def save(
    context: ClusterContext,
    place: SnapshotStore | Path,
    member: str = "",
    *,
    scheduled: bool = False,
) -> Saved:
    """Take a snapshot of `member`, or of the healthiest one, verify and store it.

    The cluster file's `keep` applies only to `scheduled` ones."""
    cluster, connection = context.wanted.name, context.connection
    source = member or await choose_source(connection)
    # The first records of an adopted cluster. A restore needs them when no member runs.
    with suppress(Busy):
        keep_assumed(context, "backup save")
    v2 = v2_exporter(connection, context.wanted, context.hosts)
    if isinstance(place, Path):
        keyring = keyring_of(context.wanted, context.state.root)
        saved = await save_to_file(
            connection, source, cluster, place, context.clock, v2=v2, keyring=keyring
        )
        return with_signer(saved, context.wanted)

    async def save_in(store: SnapshotStore) -> Saved:
        saving = partial(save_to_store, scheduled=scheduled, v2=v2, outdated_check=checking)
        saved = await saving(connection, source, cluster, store, context.clock)
        return await completed(saved, context, store, await checking if checking else None)

    first, *others = StorePair.of(place).stores
    checking = asyncio.create_task(outdated_settings(context)) if context.wanted.backup else None
    try:
        saved = await save_in(first)
    except HostFailed as error:
        if not others:
            raise
        saved = await save_in(others[0])
        note_damage(context.state, {f"{first.url}/{saved.manifest.name}": error.summary})
        warning = f"Only the second store has this backup. {error.summary}"
        saved = replace(saved, warnings=(*saved.warnings, warning))
    finally:
        if checking:
            checking.cancel()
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


async def v2_left_out_of(chosen: SelectedCluster) -> tuple[str, ...]:
    async with open_cluster(chosen.wanted, chosen.state) as context:
        return await v2_left_out(context)


@dataclass(frozen=True, slots=True)
class Pruned:
    """`only_hidden`: the store keeps the deleted files as old versions. `copy`: the same for
    the second store, whose URL is `url`."""

    kept: tuple[Kept, ...]
    gone: tuple[Manifest, ...]
    only_hidden: bool = False
    url: str = ""
    copy: Pruned | None = None
    warnings: tuple[str, ...] = ()
    segments: int = 0  # of recorded changes, which are gone too
    has_failed: bool = False

    @property
    def has_gone(self) -> bool:
        return bool(self.gone or self.segments)


async def prune(
    store: SnapshotStore,
    cluster: str,
    policy: RetentionPolicy,
    root: Path,
    *,
    delete: bool,
    every: bool = False,
    stream: StreamSpec | None = None,
    copy_state: Callable[[SnapshotStore, Manifest], Awaitable[str]] | None = None,
) -> Pruned:
    """The backups that the policy keeps, and the others, which are deleted if `delete`. It applies
    only to those that a schedule has taken, unless `every`. Those stay that a command reads, that
    an interrupted restore or recorded changes need, or that the store has locked. Changes are
    kept as long as `stream` says, and are deleted before the snapshots that they need."""
    stored, now = await backups(store, cluster), datetime.now(UTC)
    restore = unfinished(StateFolder(root))
    lineages = {stored.attribution.lineage_of(timeline_of(each)) for each in stored.manifests}
    if lineages and not stored.attribution.is_certain and (len(lineages) > 1 or not every):
        return Pruned((), (), url=store.url, warnings=(UNATTRIBUTED,))
    rules = partial(kept, policy=policy, now=now, every=every)
    own = [x for x in stored.own if x in stored.backups or x.name in stored.damage]
    staying = await kept_after_checks(store, own, stored.damage, rules, marks=delete)
    states = {each for each in stored.files if each.endswith(".state")}
    holder = next((x for x in reversed(own) if any(y.startswith(x.name) for y in states)), None)
    kept_names = {each.manifest.name for each in staying}
    if delete and copy_state and len(staying) < len(own) and not stored.attribution.requested:
        with suppress(HostFailed):  # a full store must still be pruned
            await copy_state(store, own[-1])  # the copy there may be damaged
    gone, only_hidden, chains = [], False, chains_in(store, cluster, root)
    expired = await expired_segments(chains, now - (stream or StreamSpec()).keep)
    if delete and not await delete_segments(chains, expired.segments):
        expired = replace(
            await expired_segments(chains, datetime.min.replace(tzinfo=UTC)), segments=()
        )
    for name in (x.manifest.name for x in staying if delete and x.reasons == (IS_DAMAGED,)):
        if name + GIVEN_UP not in stored.files and not stored.attribution.requested:
            note_damage(StateFolder(root), {f"{store.url}/{name}": "it differs from its manifest"})
    for manifest in (each for each in own if each.name not in kept_names):
        is_there = manifest.snapshot_name in stored.files
        protection = await store.protection(manifest.snapshot_name) if is_there else Protection()
        is_needed = restore and not restore.started and restore.is_of(manifest.sha256)
        reason = IN_USE if is_needed else protection.lock
        reason = reason or ("recorded changes need it" if expired.needs(manifest) else "")
        reason = reason or ("has the newest copy of the state" if manifest is holder else "")
        if not every and is_ahead(manifest, own[-1]):
            reason = reason or "has a higher revision than the newest"
        if delete and not reason:
            reason = await discard(store, manifest, root)
        if reason:
            staying.append(Kept(manifest, (reason,)))
        else:
            gone.append(manifest)
            only_hidden |= protection.keeps_versions
    staying.sort(key=lambda each: each.manifest.taken_at, reverse=True)
    return Pruned(
        tuple(staying), tuple(gone), only_hidden, store.url, segments=len(expired.segments)
    )


def is_ahead(manifest: Manifest, newest: Manifest) -> bool:
    """An external cluster that is built again keeps its ID. Only its revision shows the loss."""
    return manifest.cluster_id == newest.cluster_id and manifest.revision > newest.revision


async def kept_after_checks(
    store: SnapshotStore,
    own: Sequence[Manifest],
    damaged: Iterable[str],
    rules: Callable[[Sequence[Manifest]], Sequence[Kept]],
    *,
    marks: bool,
) -> list[Kept]:
    """Apply the rules so that a backup goes only if the next one that stays was read, and is
    intact. A damaged one fills no place, and stays as long as a sound one would."""
    verdicts: dict[str, bool | None] = dict.fromkeys(damaged, False)
    while True:
        usable = [each for each in own if verdicts.get(each.name, True)]
        staying = list(rules(usable))
        unread = [x for x in displacing(own, staying) if x.name not in verdicts]
        if not unread:
            break
        for manifest in unread:
            verdicts[manifest.name] = await is_as_saved(store, manifest)
            if marks and verdicts[manifest.name] is False and not is_foreign(store, manifest):
                await mark_verdict(store, manifest.name, is_damaged=True)
    due = {each.manifest.name for each in rules(own)}
    for manifest in own:
        verdict = verdicts.get(manifest.name, True)
        is_displaced = bool(usable) and manifest.taken_at < usable[-1].taken_at
        if not verdict and (manifest.name in due or not is_displaced):
            staying.append(Kept(manifest, ("unreadable" if verdict is None else IS_DAMAGED,)))
    return staying


async def discard(store: SnapshotStore, manifest: Manifest, root: Path) -> str:
    """Returns why the backup stays; empty if it was deleted."""
    try:
        await discard_backup(store, manifest.name)
    except InUse:
        return IN_USE
    except FileLocked:
        return "locked by the store"
    forget_backup(StateFolder(root), manifest.name)
    note_damage(StateFolder(root), {f"{store.url}/{manifest.name}": ""})
    return ""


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
    from etcdpilot.clusterfile.local_cluster import LocalClusterOptions
    from etcdpilot.observing.restore_source import Terms
    from etcdpilot.workflows.backup import restore_plans

    wanted, root = cluster or (None, None)
    terms = Terms((), manifest, without_checksum=True)
    if wanted is not None and wanted.pods is not None and not etcd and members == 1:
        from etcdpilot.workflows.backup.pod_drill import drill_in_pod

        return await drill_in_pod(wanted, snapshot, name, terms)
    binary = etcd or await etcd_of(wanted)
    options = LocalClusterOptions(DRILL, members, binary, None, "127.0.0.1", "loopback", tls=True)
    return await restore_plans.drill(snapshot, name, terms, folder_for(root), options)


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
    from etcdpilot.releases.binaries import provide
    from etcdpilot.releases.local_binaries import HERE

    if platform.system() != "Linux":
        return None  # the binaries of the hosts do not run here
    if wanted.version.line < OLDEST_LINE and isinstance(wanted.source, Automatic):
        return None  # most of these releases cannot be downloaded and verified
    return str(await provide(wanted.source, str(wanted.version), HERE) / "etcd")


async def prune_store(
    chosen: SelectedCluster,
    store: SnapshotStore,
    policy: RetentionPolicy | None = None,
    *,
    delete: bool = True,
) -> Pruned:
    """Without a `policy`, that of the cluster file applies, and only to backups that a schedule has
    taken. Raises SpecError if there is none."""
    settings = chosen.wanted.backup
    wanted = policy or (settings.keep if settings is not None else None)
    if wanted is None:
        raise SpecError(
            "Nothing was deleted, because no option or setting tells how many backups to keep.",
            remedy=Remedy(
                "Set `backup: {keep: {daily: 7}}` in the cluster file, or run for example:",
                Command("backup prune --keep-last 7"),
            ),
        )
    every = policy is not None
    return await prune_both(store, chosen.wanted, wanted, chosen.state, delete=delete, every=every)


async def prune_both(
    store: SnapshotStore,
    wanted: ClusterSpec,
    policy: RetentionPolicy,
    root: Path,
    *,
    delete: bool,
    every: bool = False,
) -> Pruned:
    """With the first store, the second one is pruned too. Each is judged by the backups that it
    has, so one that lags behind loses none that it needs. An outdated machine deletes nothing: if
    the user has asked for `every` backup, that raises Outdated."""
    if wanted.has_hosts and StateFolder(root).identity() is not None:
        async with open_cluster(wanted, root) as context:
            outdated = await outdated_settings(context)
        if outdated and every:
            raise Outdated(outdated.what, why=outdated.why, remedy=outdated.remedy)
        if outdated:
            return Pruned((), (), warnings=(f"{outdated.what} So no backup is deleted.",))
    stream = wanted.backup.stream if wanted.backup else None
    copy_state = partial(keep_state_copy, wanted, root)
    pruning = partial(prune, delete=delete, every=every, stream=stream, copy_state=copy_state)
    has_copy = wanted.backup and wanted.backup.copy and is_first_store(store, wanted, root)
    pair = StorePair.of(store_of(wanted, root) if has_copy else store)
    results = await pair.from_each(lambda each: pruning(each, wanted.name, policy, root))
    pruned = results.pop(pair.stores[0], Pruned((), (), has_failed=True))
    failures = (f"{url} was not pruned. {why}" for url, why in pair.failures.items())
    return replace(
        pruned, copy=results.get(pair.stores[-1]), warnings=(*pruned.warnings, *failures)
    )


async def take_backup(
    context: ClusterContext,
    place: SnapshotStore | Path,
    member: str,
    root: Path | None,
    *,
    scheduled: bool,
) -> Saved:
    """Save it, and record it for `status` if the cluster has a state directory `root`."""
    endpoints = context.connection.endpoints
    if member and member not in endpoints:
        raise unknown_member(member, endpoints)
    saved = await save(context, place, member, scheduled=scheduled)
    of_keys = (str(each) for each in context.warnings if each.path == "backup.encrypt-to")
    saved = replace(saved, warnings=(*saved.warnings, *of_keys))
    if root is not None:
        note_verified(root, saved.manifest, saved.where)
        if scheduled:
            note_scheduled_run(StateFolder(root))
    return saved


def record_sound(root: Path, store: SnapshotStore, manifest: Manifest) -> None:
    if not is_foreign(store, manifest):
        note_verified(root, manifest, f"{store.url}/{manifest.snapshot_name}")
