"""Keeps a restore from taking older data or other CAs than the store has, also with --yes."""

from collections.abc import Callable, Iterator, Sequence
from copy import replace
from math import inf
from pathlib import Path

from etcdpilot.backups.catalogue import BACKUP_NAME, GIVEN_UP, StoredBackups
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.lineage import REQUESTED, Lineage, UnclearLineage, timeline_of
from etcdpilot.backups.state_labels import has_former_cas, newest_label, successors
from etcdpilot.backups.store_interface import SnapshotStore, StorePair
from etcdpilot.backups.stream.chains import Chain, Chains
from etcdpilot.backups.stream.recorded_moments import NewestData
from etcdpilot.backups.stream.segments import segment_name
from etcdpilot.backups.verification import (
    UnclearLatest,
    require_clear_order,
    require_own,
    snapshot_text,
    unclear_order,
)
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.moments import LATEST
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.units import time_text
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import is_unused_import
from etcdpilot.state.records import FORMER, KNOWN_STORES, LAST_BACKUP, MACHINES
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
    """Return the store's newest data, and raise an error unless `latest` clearly means that data.

    With `is_recorded`, the user has asked for `--at latest`, the end of the recorded changes.
    `root` is the state directory of the cluster that is restored. `tell` prints warnings.
    """
    target = StateFolder(root)
    stored, own_chains = await chains.own()
    newest = NewestData.of(stored, own_chains)
    if not stored.manifests or (is_recorded and not newest.recorded):
        return newest  # opening it says what is missing
    if repeats_interrupted(target, stored, is_recorded=is_recorded):
        return newest
    again = restore.plus("{}", ("--at", "latest") if is_recorded else "latest")
    for warning in missing_data_warnings(newest, own_chains):
        tell(warning)
    require_one_lineage(stored, again, tell)
    require_consistent_dates(newest, restore)
    require_not_undone(target, newest, restore)
    if is_recorded and newest.snapshot_is_newer:
        what = "A snapshot has newer data than the recording."
        raise unclear_latest(what, restore_choices(newest, restore))
    if not is_recorded and newest.recording_is_newer:
        what = "The recording has newer data than the snapshots."
        raise unclear_latest(what, restore_choices(newest, restore))
    if what := unreadable_newer(chains, own_chains, newest, is_recorded=is_recorded):
        readable = restore_choices(replace(newest, is_at_end=False), restore)
        raise unclear_latest(what, Remedy("To go on without it, name one of these.", readable))
    return newest


def require_one_lineage(
    stored: StoredBackups, again: Command, tell: Callable[[Advice], None]
) -> None:
    """Raise UnclearLineage if the user may mean another cluster or history that the store has."""
    attribution = stored.attribution
    require_own(stored)
    attribution.require_newest_timeline(stored.manifests, again, later=bool(successors(stored)))
    attribution.require_one_history([*attribution.heads, *attribution.rivals], again)
    check_predecessor(stored, again, tell)


def missing_data_warnings(newest: NewestData, own_chains: Sequence[Chain]) -> Iterator[str]:
    """Yield a warning for each empty store, and for a damaged end of the recording.

    Both may hide newer data.
    """
    for store, backups in newest.stored.by_store.items():
        if not backups.files:
            yield f"! {store.url} is empty. If it is only not mounted, it may have newer data and CAs."
    if own_chains and not newest.is_at_end and own_chains[-1].problems:
        problem = own_chains[-1].problems[-1]
        yield f"! The end of the recording is damaged, and may have had later writes. {problem}"


def require_consistent_dates(newest: NewestData, restore: Command) -> None:
    """Raise an error if the revisions and the dates of the backups disagree on the newest one."""
    if not newest.recording_is_newer:
        require_clear_order(newest.stored, restore)
    elif end := newest.recorded:
        later = newest.stored.dated_after(end.cluster_id, end.last, end.until)
        if later:
            raise unclear_order(
                restore_choices(replace(newest, snapshot=later, is_at_end=False), restore)
            )


def require_not_undone(target: StateFolder, newest: NewestData, restore: Command) -> None:
    """Raise UnclearLatest if the last restore went back behind the newest stored data.

    Until a backup follows that restore, `latest` would bring back the changes that it has undone.
    """
    stored = newest.stored
    depth, revision = max(newest.saved_to, newest.recorded_to)
    own = stored.attribution.own
    former = target.read(FORMER)  # unlike the last restore, it is in every copy of the state
    is_own = own == Lineage.of(target) and all(map(own.owns, stored.own[-1:]))
    restored = former[-1].restored if former and is_own else 0
    is_of_earlier_timeline = depth < stored.attribution.tree.depth(own.head)
    if not (is_of_earlier_timeline and 0 < restored < revision):
        return
    same = [backup.name for backup in stored.sound if backup.revision == restored]
    earlier = None
    if same or newest.recorded:
        words = (same[-1],) if same else ("--revision", restored)
        earlier = Remedy(f"What was restored, at revision {restored}:", restore.plus("{}", words))
    what = "The last restore has undone the newest stored changes, and no backup has followed it."
    raise unclear_latest(what, Remedy(restore_choices(newest, restore), earlier))


def unclear_latest(what: str, remedy: Remedy) -> EtcdpilotError:
    """Return the error which says that `latest` is ambiguous, so the user must name the data."""
    return UnclearLatest(f"{what} Nothing was changed.", remedy=remedy).with_facts(topic="history")


def repeats_interrupted(target: StateFolder, stored: StoredBackups, *, is_recorded: bool) -> bool:
    """Tell whether `latest` repeats an unfinished restore that has already replaced the cluster."""
    last = last_restore(target)
    if last is None or last.done or not has_switched(target, last):
        return False
    if moment := last.source.moment:
        return is_recorded and moment.words == LATEST
    return not is_recorded and last.source.name == stored.latest


def unreadable_newer(
    chains: Chains, own_chains: Sequence[Chain], newest: NewestData, *, is_recorded: bool
) -> str:
    """Return a sentence about data that is or may be newer, but is damaged or cannot be read.

    Return an empty string if there is none.
    """
    stored = newest.stored
    _, revision = max(newest.saved_to, newest.recorded_to)
    latest = BACKUP_NAME.fullmatch(stored.latest or "")
    if is_recorded and latest and latest[0] in stored.damage and int(latest[2]) > revision:
        fault = "archived" if latest[0] in stored.archived else "damaged"
        return f"{latest[0]} is newer than the recording, but {fault}."
    takes_snapshot = newest.snapshot and (not is_recorded or newest.snapshot_repeats_recording)
    if takes_snapshot and own_chains and may_end_later(chains, own_chains[-1], newest):
        return "The recording may have newer data than the snapshots, but is damaged."
    return unreadable_store(chains, stored, revision)


def unreadable_store(chains: Chains, stored: StoredBackups, revision: int) -> str:
    """Return a sentence about a store that cannot be read and may go beyond `revision`, or "".

    The notes of the recorder and of the last backup tell how far each store goes. On a machine
    that has written to no store, every unreadable or empty store counts: its notes are only of what
    it could read.
    """
    state = chains.store.keyring.state
    noted = [(chains.noted.store, chains.noted.revision)] if chains.noted else []
    if state and state.read(KNOWN_STORES) and (backup := state.read(LAST_BACKUP)):
        noted.append((backup.where, backup.revision))
    problems = {
        store.url: f"shows no backups. {question_about(store)}"
        for store, alone in stored.by_store.items()
        if not alone.files and not is_in_state(store, state)
    }
    for url, why in StorePair.of(chains.store).failures.items():
        problems[url] = f"cannot be read. {why}"
    for url, problem in problems.items():
        if not any(where for where, _ in noted):  # as after the loss of a site
            return f"{url} may have newer data and CAs, but {problem}"
        newer = [end for where, end in noted if where.startswith(url) and end > revision]
        if newer:
            return f"{url} has newer data, up to revision {max(newer)}, but {problem}"
    return ""


def question_about(store: SnapshotStore) -> str:
    """Ask for the likely reason why a store is empty."""
    return "Is it mounted?" if isinstance(store, DirectoryStore) else "Is its URL right?"


def is_in_state(store: SnapshotStore, state: StateFolder | None) -> bool:
    """Tell whether the store is the folder in the state directory, which is lost with that."""
    return state is not None and store.url == state.backups.absolute().as_uri()


def may_end_later(chains: Chains, chain: Chain, newest: NewestData) -> bool:
    """Tell whether a recording, with its damaged part, may go beyond the newest snapshot.

    Only the recorder's note knows the revision of a lost end; without that note, it may be any. A
    lost end that `verify --repair` has accepted does not count.
    """
    depth, noted = newest.stored.attribution.tree.depth(chain.cluster_id), chains.noted
    revision: float = chain.stretches[-1].last.last if chain.stretches else 0
    end = chain.cluster_id, chain.length
    if chain.lost_end and segment_name(chains.cluster, *end) + GIVEN_UP not in chains.marks:
        revision = inf
        if noted and (noted.cluster_id, noted.number) == end:
            revision = noted.revision
    return (depth, revision) > newest.saved_to


def restore_choices(newest: NewestData, restore: Command) -> Remedy:
    """Return the commands that restore the newest snapshot and the recording, the newer first."""
    offers = []
    if snapshot := newest.snapshot:
        offers.append(Remedy(snapshot_text(snapshot), restore.plus("{}", snapshot.name)))
    if end := newest.recorded:
        is_present = not newest.stored.is_abandoned(end.cluster_id)
        words = (
            newest.words if newest.recording_is_newer and is_present else ("--revision", end.last)
        )
        what = f"The recorded changes up to revision {end.last}, of {time_text(end.until)}:"
        offers.append(Remedy(what, restore.plus("{}", words)))
    return Remedy(*(reversed(offers) if newest.recording_is_newer else offers))


def check_predecessor(
    stored: StoredBackups, again: Command, tell: Callable[[Advice], None]
) -> None:
    """Warn if the store also has backups of another cluster with this name, whatever their dates.

    Raise UnclearLineage if the present cluster's snapshots have no keys: it was probably built by
    mistake, after the loss of the other. Do nothing if the user has named a lineage.
    """
    own = stored.own
    other = max(stored.foreign, key=lambda backup: backup.taken_at, default=None)
    if REQUESTED.get() or not own or other is None:
        return
    earlier = stored.attribution.lineage_of(timeline_of(other))
    present = stored.attribution.lineage_of(timeline_of(own[-1]))
    what = "The store also has backups of another cluster with this name."
    to_earlier, to_present = again.option("--lineage", earlier), again.option("--lineage", present)
    if not any(backup.keys for backup in own):
        raise UnclearLineage(
            f"{what} Nothing was changed.",
            why="The snapshots of the present cluster have no keys.",
            remedy=Remedy("Restore that one:", to_earlier, "Or this one:", to_present),
        )
    tell(Remedy(f"! {what} To restore that one instead:", to_earlier))


def wrong_cas_refusal(
    context: ClusterContext, stored: StoredBackups, options: RestoreOptions, again: Command
) -> Refusal | None:
    """Return a refusal if the restored cluster would get the wrong CAs, and None otherwise.

    Wrong are new CAs while the store has a copy of the old ones, which `--without-state` allows,
    and CAs that were replaced, which `--with-former-cas` allows. Only CAs of etcdpilot are checked.
    """
    if not context.wanted.issues_certificates:
        return None
    with_key = Remedy(
        "To keep the CAs, give the recovery key, or its passphrase in $ETCDPILOT_PASSPHRASE:",
        again.plus("--decrypt-with FILE"),
    )
    if not context.identity.formed and stored.state_copies and not options.without_state:
        what = (
            "The cluster would get new CAs, although the backup store has a copy of the old ones."
        )
        why = "Every client would need a new certificate."
        remedy = Remedy(with_key, "For new CAs:", again.plus("--without-state"))
    elif has_former_cas(context.state, stored) and not options.with_former_cas:
        what = "The cluster would get CAs back that were replaced."
        why = "The backup store names later ones. Their clients would be locked out, and the retired CAs trusted again."
        if context.state.read(MACHINES):  # this state is not from the store
            with_key = Remedy(
                "If the hosts have members, set those aside:", Command("destroy"), with_key
            )
        if newest_label(stored) in stored.state_copies.values():
            with_newest_cas = with_key
        else:
            with_newest_cas = Remedy("If you have a newer export:", Command("state import FILE"))
        remedy = Remedy(
            with_newest_cas,
            "To use the former CAs, and rotate them afterwards:",
            again.plus("--with-former-cas"),
        )
    else:
        return None
    return Refusal(what, why, remedy, "BAK-018", facts={"topic": "authorities"})


def unknown_cas_refusal(
    context: ClusterContext, why: str, options: RestoreOptions, again: Command
) -> Refusal | None:
    """Return a refusal if the CAs are those of an export, and the store cannot be read.

    After the loss of a site, only the store shows whether they were replaced since that export.
    """
    if options.with_former_cas or not context.wanted.issues_certificates:
        return None
    if not is_unused_import(context.state):
        return None
    return Refusal(
        "The backup store cannot be read, so the imported CAs may have been replaced since.",
        f"{why} Retired CAs would be trusted again.",
        Remedy(
            "Run this again when it can be read. Or use the imported CAs all the same:",
            again.plus("--with-former-cas"),
        ),
        "BAK-018",
        facts={"topic": "authorities"},
    )
