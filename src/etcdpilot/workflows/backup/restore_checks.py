"""Keeps a restore from taking older data or other CAs than the store has, also with --yes."""

import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from math import inf
from pathlib import Path

from etcdpilot.backups.catalogue import BACKUP_NAME, GIVEN_UP, StoredBackups
from etcdpilot.backups.directory import DirectoryStore, looks_unmounted
from etcdpilot.backups.interface import SnapshotStore, StorePair
from etcdpilot.backups.lineage import REQUESTED, Lineage, UnclearLineage, timeline_of
from etcdpilot.backups.state_labels import has_former_cas, newest_label, successors
from etcdpilot.backups.stream.chains import Chain, Chains
from etcdpilot.backups.stream.newest import NewestData
from etcdpilot.backups.stream.segments import segment_name
from etcdpilot.backups.verification import (
    UnclearLatest,
    require_clear_order,
    require_own,
    snapshot_text,
    unclear_order,
)
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.moments import LATEST
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.units import time_text
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import FORMER, LAST_BACKUP, MACHINES
from etcdpilot.state.restores import has_switched, last_restore
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.context.cluster_context import ClusterContext

RESTORE = Command("restore", again=True)


async def require_newest(
    chains: Chains,
    root: Path,
    *,
    is_recorded: bool = False,
    tell: Callable[[Advice], None] = lambda advice: None,
    restore: Command = RESTORE,
) -> NewestData:
    """Refuse `latest`, or `--at latest` if `is_recorded`, unless that is the newest data. `root`
    is the state directory of the cluster that is restored."""
    target = StateFolder(root)
    stored, own_chains = await chains.own()
    newest, attribution = NewestData.of(stored, own_chains), stored.attribution
    if not (stored.manifests and (newest.recorded or not is_recorded)):
        return newest  # opening it says what is missing
    if repeats_interrupted(target, stored, is_recorded=is_recorded):
        return newest
    again = restore.plus("{}", ("--at", "latest") if is_recorded else "latest")
    for url in (store.url for store, alone in stored.by_store.items() if not alone.files):
        tell(f"! {url} is empty. If it is only not mounted, it may have newer data and CAs.")
    for problem in own_chains[-1].problems[-1:] if own_chains and not newest.is_at_end else ():
        tell(f"! The end of the recording is damaged, and may have had later writes. {problem}")
    require_own(stored)
    attribution.require_newest_timeline(stored.manifests, again, later=bool(successors(stored)))
    attribution.require_one_history([*attribution.heads, *attribution.rivals], again)
    check_predecessor(stored, again, tell)
    if not newest.recording_is_newer:
        require_clear_order(stored, restore)
    elif (end := newest.recorded) and (
        other := stored.dated_after(end.cluster_id, end.last, end.until)
    ):
        raise unclear_order(choices(replace(newest, snapshot=other, is_at_end=False), restore))

    depth, revision = max(newest.saved_to, newest.recorded_to)
    own, former = attribution.own, target.read(FORMER)  # unlike `last`, it is in every copy
    is_own = own == Lineage.of(target) and all(map(own.owns, stored.own[-1:]))
    restored = former[-1].restored if former and is_own else 0
    if depth < attribution.tree.depth(own.head) and 0 < restored < revision:
        same = [(each.name,) for each in stored.sound if each.revision == restored]
        words = same[-1] if same else ("--revision", restored)
        earlier = Remedy(f"What was restored, at revision {restored}:", restore.plus("{}", words))
        what = (
            "The last restore has undone the newest stored changes, and no backup has followed it."
        )
        remedy = Remedy(choices(newest, restore), earlier if same or newest.recorded else None)
    elif newest.snapshot_is_newer if is_recorded else newest.recording_is_newer:
        newer, older = (
            ("A snapshot", "recording") if is_recorded else ("The recording", "snapshots")
        )
        what, remedy = f"{newer} has newer data than the {older}.", choices(newest, restore)
    elif what := unreadable_newer(chains, own_chains, newest, is_recorded=is_recorded):
        remedy = Remedy(
            "To go on without it, name one of these.",
            choices(replace(newest, is_at_end=False), restore),
        )
    else:
        return newest
    raise UnclearLatest(f"{what} Nothing was changed.", remedy=remedy).with_facts(topic="history")


def repeats_interrupted(target: StateFolder, stored: StoredBackups, *, is_recorded: bool) -> bool:
    last = last_restore(target)
    if last is None or last.done or not has_switched(target, last):
        return False
    if moment := last.source.moment:
        return is_recorded and moment.words == LATEST
    return not is_recorded and last.source.name == stored.latest


def unreadable_newer(
    chains: Chains, own_chains: Sequence[Chain], newest: NewestData, *, is_recorded: bool
) -> str:
    """Name data that is newer, or may be, but is damaged or in a store that cannot be read."""
    stored, state = newest.stored, chains.store.keyring.state
    _, revision = max(newest.saved_to, newest.recorded_to)
    latest = BACKUP_NAME.fullmatch(stored.latest or "")
    if is_recorded and latest and latest[0] in stored.damage and int(latest[2]) > revision:
        return f"{latest[0]} is newer than the recording, but damaged."
    takes_snapshot = newest.snapshot and (not is_recorded or newest.snapshot_repeats_recording)
    if takes_snapshot and own_chains and may_end_later(chains, own_chains[-1], newest):
        return "The recording may have newer data than the snapshots, but is damaged."
    noted = [(chains.noted.store, chains.noted.revision)] if chains.noted else []
    if state and (backup := state.read(LAST_BACKUP)):
        noted.append((backup.where, backup.revision))
    unmounted = {x.url: "Is it mounted?" for x in stored.by_store if may_be_unmounted(x, state)}
    for url, why in (unmounted | StorePair.of(chains.store).failures).items():
        if not any(where for where, _ in noted):  # as after the loss of a site
            return f"{url} may have newer data and CAs, but cannot be read. {why}"
        if newer := [each for where, each in noted if where.startswith(url) and each > revision]:
            return f"{url} has newer data, up to revision {max(newer)}, but cannot be read. {why}"
    return ""


def may_be_unmounted(store: SnapshotStore, state: StateFolder | None) -> bool:
    """Tell whether the store's directory is empty or missing: a new machine has no mount point.

    The folder in the state directory is no mount.
    """
    if not isinstance(store, DirectoryStore):
        return False
    is_in_state = state is not None and store.root == state.backups.absolute()
    return looks_unmounted(store) or not (is_in_state or os.path.lexists(store.root))


def may_end_later(chains: Chains, chain: Chain, newest: NewestData) -> bool:
    """Tell whether its damaged part may go beyond the newest snapshot. Only the recorder's note
    knows the revision of a lost end. `verify --repair` can accept that loss."""
    depth, noted = newest.stored.attribution.tree.depth(chain.cluster_id), chains.noted
    revision: float = chain.stretches[-1].last.last if chain.stretches else 0
    end = chain.cluster_id, chain.length
    if chain.lost_end and segment_name(chains.cluster, *end) + GIVEN_UP not in chains.marks:
        revision = noted.revision if noted and (noted.cluster_id, noted.number) == end else inf
    return (depth, revision) > newest.saved_to


def choices(newest: NewestData, restore: Command) -> Remedy:
    """Name the newest snapshot and the end of the recording, the newer one first."""
    ways = []
    if snapshot := newest.snapshot:
        ways.append(Remedy(snapshot_text(snapshot), restore.plus("{}", snapshot.name)))
    if end := newest.recorded:
        is_present = not newest.stored.is_abandoned(end.cluster_id)
        words = (
            newest.words if newest.recording_is_newer and is_present else ("--revision", end.last)
        )
        what = f"The recorded changes up to revision {end.last}, of {time_text(end.until)}:"
        ways.append(Remedy(what, restore.plus("{}", words)))
    return Remedy(*(reversed(ways) if newest.recording_is_newer else ways))


def check_predecessor(
    stored: StoredBackups, again: Command, tell: Callable[[Advice], None]
) -> None:
    """Name another cluster, whatever its dates say. Refuse if this one is empty: it was
    probably built by mistake, after the loss of the other."""
    own = stored.own
    other = max(stored.foreign, key=lambda each: each.taken_at, default=None)
    if REQUESTED.get() or not own or other is None:
        return
    earlier, present = (stored.attribution.lineage_of(timeline_of(x)) for x in (other, own[-1]))
    what = "The store also has backups of another cluster with this name."
    to_earlier, to_present = again.option("--lineage", earlier), again.option("--lineage", present)
    if not any(each.keys for each in own):
        raise UnclearLineage(
            f"{what} Nothing was changed.",
            why="The snapshots of the present cluster have no keys.",
            remedy=Remedy("Restore that one:", to_earlier, "Or this one:", to_present),
        )
    tell(Remedy(f"! {what} To restore that one instead:", to_earlier))


def refusal_of_cas(
    context: ClusterContext, stored: StoredBackups, options: RestoreOptions, again: Command
) -> Refusal | None:
    """Refuse new CAs while the store has the old ones, and those that were replaced."""
    if not context.wanted.issues_certificates:
        return None
    with_key = Remedy(
        "To keep the CAs, give the recovery key, or its passphrase in $ETCDPILOT_PASSPHRASE:",
        again.plus("--decrypt-with FILE"),
    )
    if not context.identity.formed and stored.state_copies and not options.without_state:
        what = "The cluster would get new CAs, although the store has a copy of the old ones."
        why = "Every client would need a new certificate."
        remedy = Remedy(with_key, "For new CAs:", again.plus("--without-state"))
    elif has_former_cas(context.state, stored) and not options.with_former_cas:
        what = "The cluster would get CAs back that were replaced."
        why = "The store names later ones. Their clients would be locked out, and the retired CAs trusted again."
        if context.state.read(MACHINES):  # this state is not from the store
            with_key = Remedy(
                "If the hosts have members, set those aside:", Command("destroy"), with_key
            )
        has_copy = newest_label(stored) in stored.state_copies.values()
        remedy = Remedy(
            with_key
            if has_copy
            else Remedy("If you have a newer export:", Command("state import FILE")),
            "To use the former CAs, and rotate them afterwards:",
            again.plus("--with-former-cas"),
        )
    else:
        return None
    return Refusal(what, why, remedy, "BAK-018", facts={"topic": "authorities"})
