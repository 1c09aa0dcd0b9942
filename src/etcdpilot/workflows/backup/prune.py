"""Deletes old backups and recorded changes, and nothing that another cluster may need."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from msgspec import Struct

from etcdpilot.backups.catalogue import (
    GIVEN_UP,
    SPARED,
    backup_of,
    discard_backup,
    is_foreign,
    mark_verdict,
)
from etcdpilot.backups.lineage import REQUESTED, Lineage, timeline_of
from etcdpilot.backups.saving import Saved
from etcdpilot.backups.second_store import copy_backup
from etcdpilot.backups.store_interface import (
    FileLocked,
    InUse,
    Protection,
    SnapshotStore,
    StorePair,
)
from etcdpilot.backups.stream.chain_retention import delete_segments, expired_segments
from etcdpilot.backups.verification import is_as_saved
from etcdpilot.libs.snapshot.snapshot_values import Manifest, RetentionPolicy
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import EtcdpilotError, HostFailed, SpecError
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.backup_settings import StreamSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.retention_settings import Retention
from etcdpilot.planning.commands.kept_backups import (
    Kept,
    awaiting_segment,
    displacing,
    is_worth_reading,
    kept,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.last_backup import forget_backup, marks_of, note_damage
from etcdpilot.state.lock import locked
from etcdpilot.state.records import FORMER, FULLER_BACKUPS
from etcdpilot.state.restores import under_way
from etcdpilot.workflows.backup.backups import is_first_store
from etcdpilot.workflows.change.applied_retention import note_retention, retention_in_force
from etcdpilot.workflows.change.outdated_copies import ask_for_newest_patiently
from etcdpilot.workflows.change.state_in_backups import keep_state_copy
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import open_cluster
from etcdpilot.workflows.context.recorded_changes import chains_in

IN_USE, IS_DAMAGED = "in use", "damaged"
LONGEST_UPLOAD = timedelta(days=1)  # a younger one may still run, on another machine
UNATTRIBUTED = (
    "Nothing is deleted, because this machine cannot tell which backups are of this cluster. "
    "Take a backup here first, or add --lineage ID."
)
FORKED = (
    "Nothing is deleted, because this lineage has separate histories. Name one with --lineage: "
)
HAS_DELETED_KEYS = "has the keys that were deleted"
SHARED = "the old cluster may still run"
NOT_DELETED = "No backup is deleted."


class Pruned(Struct, frozen=True):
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
    has_pending_edit: bool = False  # the cluster file keeps less than was applied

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
    at_once: bool = False,
    stream: StreamSpec | None = None,
    copy_state: Callable[[SnapshotStore, Manifest], Awaitable[str]] | None = None,
) -> Pruned:
    """The backups that the policy keeps, and the others, which are deleted if `delete`. It applies
    only to those that a schedule has taken, unless `every`. Those stay that a command reads, that
    an interrupted restore or recorded changes need, or that the store has locked. Changes are
    kept as long as `stream` says, and are deleted before the snapshots that they need.
    `at_once`: large ones wait for no batch."""
    chains, now = chains_in(store, cluster, root), datetime.now(UTC)
    stored, _ = await chains.judged()
    restore = under_way(StateFolder(root))
    lineages = {stored.attribution.lineage_of(timeline_of(each)) for each in stored.manifests}
    if lineages and not stored.attribution.is_certain and (len(lineages) > 1 or not every):
        return Pruned((), (), url=store.url, warnings=(UNATTRIBUTED,))
    if len(heads := stored.attribution.heads) > 1:
        options = ", ".join(map(stored.attribution.option_for, heads))
        return Pruned((), (), url=store.url, warnings=(FORKED + options,))
    rules = partial(kept, policy=policy, now=now, every=every)
    judged = {*stored.damage, *(each.name for each in stored.backups)}
    shared = stored.attribution.shared_timelines
    own = [x for x in stored.own if x.name in judged and timeline_of(x) not in shared]
    holder = backup_of(next(reversed(stored.state_copies), ""))
    expired = await expired_segments(chains, (stream or StreamSpec()).keep)
    unnamed = awaiting_segment(own, expired.bases, now)
    protections: dict[str, Protection] = {}
    marked = (backup_of(each) for each in stored.files if each.endswith(SPARED))
    undecided = dict.fromkeys(marked, HAS_DELETED_KEYS) | awaiting_decision(StateFolder(root))

    async def why_needed(manifest: Manifest) -> str:
        if (file := manifest.snapshot_name) not in protections:
            is_there = file in stored.files
            protections[file] = await store.protection(file) if is_there else Protection()
        is_needed = restore and not restore.started and restore.is_of(manifest.sha256)
        reason = IN_USE if is_needed else protections[file].lock
        reason = reason or undecided.get(manifest.name, "")
        is_base = expired.needs(manifest) or manifest.name in unnamed
        reason = reason or ("recorded changes need it" if is_base else "")
        return reason or ("has the newest copy of the state" if manifest.name == holder else "")

    staying = await kept_after_checks(
        store, own, stored.damage, rules, why_needed, marks=delete, may_wait=not (every or at_once)
    )
    kept_names = {each.manifest.name for each in staying}
    if delete and copy_state and len(staying) < len(own) and not stored.attribution.requested:
        with suppress(HostFailed):  # a full store must still be pruned
            await copy_state(store, own[-1])  # the copy there may be damaged
    gone, only_hidden = [], False
    if delete and not await delete_segments(chains, expired.segments):
        expired = replace(await expired_segments(chains, timedelta.max), segments=())
    if delete:
        await store.abort_uploads(cluster, before=now - LONGEST_UPLOAD)
    damaged = (each.manifest.name for each in staying if each.reasons == (IS_DAMAGED,))
    unnoted = [f"{store.url}/{name}" for name in damaged if name + GIVEN_UP not in stored.files]
    if unnoted and delete and not stored.attribution.requested:
        note_damage(StateFolder(root), dict.fromkeys(unnoted, "it differs from its manifest"))
    for manifest in (each for each in own if each.name not in kept_names):
        reason = await why_needed(manifest)
        if delete and not reason:
            reason = await discard(store, manifest, root)
        if reason:
            staying.append(Kept(manifest, (reason,)))
        else:
            gone.append(manifest)
            only_hidden |= protections[manifest.snapshot_name].keeps_versions
    staying += (Kept(each, (SHARED,)) for each in stored.backups if timeline_of(each) in shared)
    staying.sort(key=lambda each: stored.attribution.tree.order(each.manifest), reverse=True)
    return Pruned(
        tuple(staying), tuple(gone), only_hidden, store.url, segments=len(expired.segments)
    )


def awaiting_decision(state: StateFolder) -> dict[str, str]:
    """Name the backups with data that only a person may give up, each with the reason."""
    missed = (each.backup.name for each in marks_of(state) if each.is_missed)
    reasons = dict.fromkeys(missed, "has writes that the cluster lost")
    for fuller in state.read(FULLER_BACKUPS):
        if not fuller.is_accepted:
            reasons.setdefault(fuller.name, HAS_DELETED_KEYS)
    return reasons


async def kept_after_checks(
    store: SnapshotStore,
    own: Sequence[Manifest],
    damaged: Iterable[str],
    rules: Callable[[Sequence[Manifest]], Sequence[Kept]],
    why_needed: Callable[[Manifest], Awaitable[str]],
    *,
    marks: bool,
    may_wait: bool,
) -> list[Kept]:
    """Apply the rules so that a backup goes only if those that displace it were read, and are
    intact. A damaged one fills no place, and stays as long as a sound one would."""
    verdicts: dict[str, bool | None] = dict.fromkeys(damaged, False)
    due = {each.manifest.name for each in rules(own)}
    while True:
        usable = [each for each in own if verdicts.get(each.name, True)]
        staying = list(rules(usable))
        last_usable = own.index(usable[-1]) if usable else -1
        for at, manifest in enumerate(own):
            verdict = verdicts.get(manifest.name, True)
            if not verdict and (manifest.name in due or at > last_usable):
                staying.append(Kept(manifest, ("unreadable" if verdict is None else IS_DAMAGED,)))
        kept_names = {each.manifest.name for each in staying}
        going = [x for x in own if x.name not in kept_names and not await why_needed(x)]
        unread = [x for x in displacing(own, rules(usable), going) if x.name not in verdicts]
        if not unread:
            return staying
        if may_wait and not is_worth_reading(unread, going):
            return staying + [Kept(each, ("will be deleted in the next batch",)) for each in going]
        for manifest in unread:
            verdicts[manifest.name] = await is_as_saved(store, manifest)
            if marks and verdicts[manifest.name] is False and not is_foreign(store, manifest):
                await mark_verdict(store, manifest.name, is_damaged=True)


async def discard(store: SnapshotStore, manifest: Manifest, root: Path) -> str:
    """Returns why the backup stays; empty if it was deleted."""
    try:
        await discard_backup(store, manifest.name)
    except InUse:
        return IN_USE
    except FileLocked:
        return "locked by the store"
    forget_backup(StateFolder(root), manifest.name)
    forget_deletion(StateFolder(root), manifest.name)
    note_damage(StateFolder(root), {f"{store.url}/{manifest.name}": ""})
    return ""


def forget_deletion(state: StateFolder, name: str) -> None:
    if state.read(FULLER_BACKUPS):
        state.amend(FULLER_BACKUPS, lambda noted: tuple(x for x in noted if x.name != name))


async def prune_store(
    chosen: Cluster,
    store: SnapshotStore,
    policy: RetentionPolicy | None = None,
    *,
    delete: bool = True,
    by_hand: bool = False,
) -> Pruned:
    """Without a `policy`, that of the cluster file applies, and only to backups that a schedule has
    taken. Raises SpecError if there is none. `by_hand`: this is `backup prune`, which stands in
    for `apply` where a cluster has none."""
    settings = chosen.wanted.backup
    if policy is None and not (settings and settings.keep):
        raise SpecError(
            "Nothing was deleted, because no option or setting says how many backups to keep.",
            remedy=Remedy(
                "Set `backup: {keep: {daily: 7}}` in the cluster file and apply it, or run for example:",
                Command("backup prune --keep-last 7"),
            ),
        )
    applies = by_hand and policy is None and not chosen.wanted.has_hosts
    return await prune_both(
        store, chosen.wanted, chosen.state, policy, delete=delete, applies=applies
    )


async def prune_both(
    store: SnapshotStore,
    wanted: ClusterSpec,
    root: Path,
    policy: RetentionPolicy | None = None,
    *,
    delete: bool,
    at_once: bool = False,
    applies: bool = False,
) -> Pruned:
    """Prune by the retention in force, by that of the cluster file if this `applies` it, or prune
    every backup by the user's `policy`.

    With the first store, the second one is pruned too. Each is judged by the backups that it has,
    so one that lags behind loses none that it needs. A machine that is outdated, or may be, deletes
    nothing: with a `policy`, that raises an error. A policy for a lineage that the user names takes
    nothing from this machine, so it works when the hosts are gone."""
    state, written = StateFolder(root), Retention.of(wanted.backup)
    every, newest = policy is not None, None
    if (policy or written.keep) and wanted.has_hosts and state.identity() is not None:
        async with open_cluster(wanted, root) as context:
            outdated, newest = await ask_for_newest_patiently(context)
        match outdated:
            case Known(lag) if every:
                raise lag.error
            case Known(lag):
                warning = (
                    f"{lag.what} So no backup is deleted. {mention('plan')} says how to catch up."
                )
                return Pruned((), (), warnings=(warning,))
            case Unknown(why) if not every:
                return Pruned((), (), warnings=(unchecked_warning(why, state),), has_failed=True)
            case Unknown(why, advice) if not REQUESTED.get():
                remedy = Remedy(advice, "If they are gone for good:", with_lineage(state))
                raise HostFailed(wanted.name, NOT_DELETED, why=why, remedy=remedy)
    if applies and delete:
        with suppress(OSError):  # a full disk must still be pruned
            note_retention(state, written)
    retention = written if applies else retention_in_force(wanted, state, newest, notes=delete)
    pending = () if every else pending_edits(wanted, retention)
    keep, stream = policy or retention.keep, StreamSpec(retention.stream)
    if keep is None:
        return Pruned((), (), warnings=pending, has_pending_edit=bool(pending))
    copy_state = partial(keep_state_copy, wanted, root)
    pruning = partial(
        prune, delete=delete, every=every, at_once=at_once, stream=stream, copy_state=copy_state
    )
    has_copy = wanted.backup and wanted.backup.copy and is_first_store(store, wanted, root)
    pair = StorePair.of(store_of(wanted, root) if has_copy else store)
    results = await pair.from_each(lambda each: pruning(each, wanted.name, keep, root))
    pruned = results.pop(pair.stores[0], Pruned((), (), has_failed=True))
    failures = (f"{url} was not pruned. {why}" for url, why in pair.failures.items())
    return replace(
        pruned,
        copy=results.get(pair.stores[-1]),
        warnings=(*pruned.warnings, *failures, *pending),
        has_pending_edit=bool(pending),
    )


def own_lineage(state: StateFolder) -> str:
    return next(iter(Lineage.of(state).timelines), "ID")


def with_lineage(state: StateFolder) -> Command:
    return Command("backup prune --keep-last 7 --lineage {}", own_lineage(state))


def unchecked_warning(why: str, state: StateFolder) -> str:
    by_hand = mention(f"backup prune --keep-last 7 --lineage {own_lineage(state)}")
    return (
        f"{NOT_DELETED} {why} See {mention('check hosts')}. "
        f"If the hosts are gone for good, name the rule and the lineage, as in {by_hand}."
    )


def pending_edits(wanted: ClusterSpec, in_force: Retention) -> tuple[str, ...]:
    """Warn of each setting that pruning does not follow yet."""
    until = "the operator has applied the spec"
    if not wanted.is_from_resource:
        until = f"you run {mention('apply') if wanted.has_hosts else mention('backup prune --yes')}"
    cuts = Retention.of(wanted.backup).cuts(in_force)
    return tuple(
        f"An edit is not applied ({cut}). It deletes nothing until {until}." for cut in cuts
    )


async def with_room(
    saving: Callable[[], Awaitable[Saved]], store: SnapshotStore, wanted: ClusterSpec, root: Path
) -> Saved:
    """Take a scheduled backup. If that fails, the store may be full: prune, and try again."""

    async def makes_room() -> bool:
        with suppress(EtcdpilotError):
            pruned = await prune_both(store, wanted, root, delete=True, at_once=True)
            return pruned.has_gone or bool(pruned.copy and pruned.copy.has_gone)
        return False

    try:
        saved = await saving()
    except HostFailed:
        if not await makes_room():
            raise
        return await saving()
    first, *others = StorePair.of(store).stores
    if others and not saved.where.startswith(f"{first.url}/") and await makes_room():
        with suppress(HostFailed):
            await copy_backup(saved.manifest, others[0], first)
            note_damage(StateFolder(root), {f"{first.url}/{saved.manifest.name}": ""})
            later = f"After pruning, {first.url} has this backup too."
            return replace(saved, warnings=(*saved.warnings, later))
    return saved


def end_old_cluster(cluster: Cluster) -> None:
    """Record a person's word that the clusters from which this one was restored have ended.

    Where the store shows that one went on, its backups still stay: they have other writes.
    """
    with locked(StateFolder(cluster.state), "backup prune", datetime.now(UTC)) as state:
        state.write(FORMER, tuple(replace(each, may_run=False) for each in state.read(FORMER)))
