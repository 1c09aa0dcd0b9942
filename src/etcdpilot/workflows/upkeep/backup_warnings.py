"""What the task `backup` learns from a new backup and its store, and `doctor` cannot see."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from itertools import dropwhile

from etcdpilot.backups.catalogue import StoredBackups, backups
from etcdpilot.backups.lineage import Attribution, Lineage, timeline_of
from etcdpilot.backups.spared import mark_spared, read_spared
from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import KEYS_DELETED, TWO_SITES_SERVED
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.findings import Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.upkeep_tasks import Task, Trouble
from etcdpilot.model.spec.backup_settings import FullerBackup
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.units import plural
from etcdpilot.observing.keys.prefix_comparison import count_differences
from etcdpilot.planning.commands.maintenance_tasks import DAY, intervals
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import FULLER_BACKUPS
from etcdpilot.state.upkeep_notes import ACCEPTED

MANY_KEYS = 100  # from here on, a loss of nine tenths counts like that of all
NOTABLY_MORE = 1.1  # times the keys: then a second backup of one deletion is spared too
COMPARING_SECONDS = 120.0
MOST_SPARED = 10  # of more open deletions, the smallest is dropped


async def store_warnings(
    new: Manifest, store: SnapshotStore, state: StateFolder
) -> tuple[Trouble, ...]:
    """Compare a new backup with the others. Call this before any of them is deleted."""
    stored = await backups(store, new.cluster)
    marked = await read_spared(stored)
    put_back = [x.name for x in state.read(FULLER_BACKUPS) if await is_put_back(new, x, store)]
    deletions = list(deleted_keys(new, stored, state, marked, put_back))
    await mark_spared(stored, state.read(FULLER_BACKUPS))
    return (*other_sites(new, stored.attribution), *deletions)


async def is_put_back(new: Manifest, fuller: FullerBackup, store: SnapshotStore) -> bool:
    """Tell whether the new backup has each key of the spared one. Their number proves nothing."""
    if fuller.is_accepted or new.keys < fuller.keys:
        return False
    with suppress(EtcdpilotError, OSError):  # such as a key that this machine does not have
        async with (
            snapshot_named(fuller.name, store, new.cluster) as before,
            snapshot_named(new.name, store, new.cluster) as after,
        ):
            counts = await count_differences(before.path, after.path, seconds=COMPARING_SECONDS)
            return isinstance(counts, Known) and not counts.value.lost
    return False


def other_sites(new: Manifest, attribution: Attribution) -> Iterator[Trouble]:
    """Report a cluster that has replaced this one, or that this one was to replace."""
    own, tree = attribution.own, attribution.tree
    if timeline_of(new) != own.head:  # only the state is outdated
        return
    sides = {}
    for timeline, ancestors in tree.ancestors.items():
        if timeline in attribution.relatives and any(x.timeline == own.head for x in ancestors):
            sides[timeline] = "This cluster serves, although it was restored on other hosts."
    for end in filter(tree.went_on, own.ends):
        if tree.reach[end.timeline].at > end.at:
            sides[end.timeline] = "The old cluster has served again since this one was restored."
    for timeline, what in sides.items():
        why = f"The store has backups of both; the other has the ID {timeline}. Neither gets the writes of the other."
        remedy = Remedy(
            "Find out which one your clients use, and stop the other. To see the backups of both:",
            Command("backup list"),
            "When that is done, or if one is a clone:",
            Command("upkeep accept {}", TWO_SITES_SERVED),
        )
        yield lasting_warning(TWO_SITES_SERVED, timeline, what, why, remedy)


def deleted_keys(
    new: Manifest,
    stored: StoredBackups,
    state: StateFolder,
    marked: Sequence[FullerBackup] = (),
    put_back: Collection[str] = (),
) -> Iterator[Trouble]:
    """Report that nearly all keys are gone, and keep the backup that has them.

    This ends with a person's word, a restore, or when all its keys were `put_back`.
    """
    noted, accepted = state.read(FULLER_BACKUPS), {each.key for each in state.read(ACCEPTED)}
    continued = continued_revisions(state)
    new_ones = emptied_backups(new, stored, continued)
    candidates = {each.name: each for each in (*new_ones, *marked, *noted)}
    undecided, given_up = [], []
    for each in candidates.values():
        is_accepted = not accepted.isdisjoint((KEYS_DELETED, f"{KEYS_DELETED} {each.name}"))
        if each.is_accepted or is_accepted or each.name in put_back:
            if stored.manifest(each.name):
                given_up.append(replace(each, is_accepted=True))
        elif not is_restored(new, each, continued):
            undecided.append(each)
    undecided.sort(key=lambda each: (-each.keys, each.name))
    spared = undecided[:MOST_SPARED]
    given_up.sort(key=lambda each: each.name)
    remembered = (*spared, *given_up[-MOST_SPARED:])
    if remembered != noted:
        state.note(FULLER_BACKUPS, remembered)
    for fuller in spared:
        yield deletion_warning(new, fuller)


def reopen_deletions(state: StateFolder, keys: Collection[str]) -> None:
    """Spare the backups of these warnings again, after their acceptance was taken back."""

    def reopened(fuller: FullerBackup) -> FullerBackup:
        return (
            replace(fuller, is_accepted=False)
            if f"{KEYS_DELETED} {fuller.name}" in keys
            else fuller
        )

    state.amend(FULLER_BACKUPS, lambda noted: tuple(map(reopened, noted)))


def continued_revisions(state: StateFolder) -> dict[str, int]:
    """Map each former timeline, the oldest first, to the revision with which the next one began."""
    suffix = Lineage.of(state).suffix
    return {each.cluster_id + suffix: each.restored for each in state.former()}


def is_restored(new: Manifest, fuller: FullerBackup, continued: Mapping[str, int]) -> bool:
    """Tell whether the cluster went back to before the deletion. A new timeline does not prove
    that: the recovery of a quorum begins one too."""
    if fuller.timeline == timeline_of(new) or is_emptied(new, fuller):
        return False
    since = dropwhile(lambda timeline: timeline != fuller.timeline, continued)
    return min((continued[timeline] for timeline in since), default=0) < fuller.emptied_at


def deletion_warning(new: Manifest, fuller: FullerBackup) -> Trouble:
    what = f"Nearly all keys were deleted. The newest backup has {plural(new.keys, 'key')}, an earlier one {fuller.keys}."
    why = f"That may be a mistake, so {fuller.name} is kept until you decide."
    remedy = Remedy(
        "To see which keys are missing:",
        Command("backup diff {} --summary", fuller.name),
        "To get them back, and give up what was written since:",
        Command("restore {}", fuller.name),
        "If they were deleted on purpose:",
        Command("upkeep accept {} {}", KEYS_DELETED, fuller.name),
    )
    return lasting_warning(KEYS_DELETED, fuller.name, what, why, remedy)


def emptied_backups(
    new: Manifest, stored: StoredBackups, continued: Mapping[str, int]
) -> list[FullerBackup]:
    """List the backups of which `new` is the first scheduled one to lack nearly all keys.

    One is the fullest since the last scheduled backup: neither one that was taken by hand nor a
    recovery must hide anything. A deletion may also span several backups, so the other is the one
    after which the number of keys has only fallen.
    """
    history = {**continued, timeline_of(new): new.revision}
    newest_first = (
        each
        for each in reversed(stored.sound)
        if each.name != new.name and each.revision <= history.get(timeline_of(each), -1)
    )
    recent = []
    for each in newest_first:
        recent.append(each)
        if each.scheduled:
            break
    if not recent:
        return []
    last = peak = recent[-1]
    for each in newest_first:  # goes on with the older ones
        if each.keys > peak.keys:
            peak = each
        elif each.scheduled:
            break
    fullest = max(recent, key=lambda each: each.keys)
    emptied = [fullest] if is_emptied(new, fullest) else []
    if emptied and timeline_of(fullest) != timeline_of(new):
        # A restore has emptied it. The last backup before that has the writes up to its end.
        before_restore = [x for x in stored.sound if timeline_of(x) == timeline_of(fullest)][-1]
        emptied = [before_restore] if is_emptied(new, before_restore) else emptied
    adds_little = bool(emptied) and peak.keys <= fullest.keys * NOTABLY_MORE
    if is_emptied(new, peak) and not is_emptied(last, peak) and not adds_little:
        emptied.append(peak)
    return [FullerBackup(x.name, x.keys, timeline_of(new), new.revision) for x in emptied]


def is_emptied(new: Manifest, earlier: FullerBackup | Manifest) -> bool:
    most_left = earlier.keys // 10 if earlier.keys >= MANY_KEYS else 0
    return new.keys <= most_left < earlier.keys


def lasting_warning(code: str, subject: str, what: str, why: str, remedy: Remedy) -> Trouble:
    return Trouble(f"{code} {subject}", what, why, remedy, code, Severity.WARNING, is_lasting=True)


def unfinished_work(
    part: str, reasons: Sequence[str], command: Command, wanted: ClusterSpec
) -> tuple[Trouble, ...]:
    """Warn of a part of the task that has failed, although the backup was saved."""
    if not reasons:
        return ()
    warning = Trouble(
        f"backup {part}",
        f"Backups are saved, but there is a problem with their {part}.",
        "\n".join(dict.fromkeys(reasons)),
        Remedy("Remove the cause. Then run:", command),
        severity=Severity.WARNING,
        is_lasting=intervals(wanted)[Task.BACKUP] > DAY,  # a second try would come too late
    )
    return (warning,)
