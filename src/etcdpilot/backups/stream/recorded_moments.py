"""Finds the periods that can be restored, the newest data, and the revision and the base for a
moment."""

from collections.abc import Sequence
from copy import replace
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.lineage import timeline_of
from etcdpilot.backups.stream.chains import BrokenChain, Chain, Chains, Stretch, begins_anew
from etcdpilot.backups.stream.segments import SegmentHead, TimeMark
from etcdpilot.backups.verification import ABANDONED
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.recording_notes import Recording, StreamGap
from etcdpilot.model.units import plural, time_text

Position = tuple[int, int]  # the number of restores before it, and the revision
NOTHING: Position = (-1, 0)

# While nothing changes, the recorder writes only twice a minute. So the newest segment of a running
# recorder can be this old.
NEARLY_RECORDED = timedelta(seconds=45)
MOST_NAMED = 5  # periods in an error


class NewestData(Struct, frozen=True):
    """Holds the newest of each kind that is not known to be damaged. `is_at_end`: no damaged
    segment follows `recorded`, so `--at latest` gives it."""

    stored: StoredBackups
    snapshot: Manifest | None
    recorded: SegmentHead | None
    is_at_end: bool

    @classmethod
    def of(cls, stored: StoredBackups, chains: Sequence[Chain]) -> NewestData:
        snapshot = next((x for x in reversed(stored.own) if x.name not in stored.damage), None)
        usable = [each.usable for chain in chains for each in chain.stretches if each.usable]
        if not usable:
            return cls(stored, snapshot, None, is_at_end=False)
        end, chain = usable[-1], chains[-1]
        is_last = (end.cluster_id, end.number) == (chain.cluster_id, chain.length)
        return cls(stored, snapshot, end, is_last and not chain.lost_end)

    @property
    def saved_to(self) -> Position:
        snapshot, tree = self.snapshot, self.stored.attribution.tree
        return (tree.depth(timeline_of(snapshot)), snapshot.revision) if snapshot else NOTHING

    @property
    def recorded_to(self) -> Position:
        end, tree = self.recorded, self.stored.attribution.tree
        return (tree.depth(end.cluster_id), end.last) if end else NOTHING

    @property
    def snapshot_is_newer(self) -> bool:
        return self.saved_to > self.recorded_to

    @property
    def recording_is_newer(self) -> bool:
        return self.recorded_to > self.saved_to

    @property
    def snapshot_repeats_recording(self) -> bool:
        """Tell whether `latest` has the last recorded keys, and the users of a later time."""
        snapshot, end = self.snapshot, self.recorded
        if not (snapshot and end and self.saved_to == self.recorded_to):
            return False
        is_usable = snapshot in self.stored.sound and snapshot.name == self.stored.latest
        return is_usable and snapshot.taken_at > end.until

    @property
    def words(self) -> tuple[str, ...]:
        """Return the arguments with which `restore` takes the newest data."""
        is_forked = len(self.stored.attribution.heads) > 1  # the other side may have no recording
        if self.recorded is None or not self.recording_is_newer or is_forked:
            return ("latest",)
        return ("--at", "latest") if self.is_at_end else ("--revision", str(self.recorded.last))


class NotRecorded(SpecError):
    """No chain has this moment."""


class NothingRecorded(NotRecorded):
    """The store has no chain."""


class Located(Struct, frozen=True):
    """`users`: their digest at that time, if it is known. `notes`: how exact it is."""

    stretch: Stretch
    revision: int
    users: str | None = None
    notes: tuple[str, ...] = ()

    @property
    def cluster_id(self) -> str:
        return self.stretch.last.cluster_id


async def locate(chains: Chains, moment: PastMoment) -> Located:
    """NotRecorded if it is in no period. BrokenChain if damage hides it."""
    stored, every = await chains.judged()
    found = [each for each in every if each.is_selected(stored.attribution)]
    timelines = [each.cluster_id for each in found]
    stored.attribution.require_one(timelines, (x.cluster_id for x in every))
    stored.attribution.require_one_history(stored.attribution.heads)
    located: Located | None
    if moment.revision:
        located = at_revision(begun_by(found, moment.time), moment.revision)
    elif moment.time is None:
        stored.attribution.require_newest_timeline(stored.manifests)
        located = at_end(found)
    else:
        located = await at_time(chains, found, moment.time)
    if located is None:
        raise not_recorded(chains, found, moment)
    last, notes = located.stretch.last, located.notes
    chains.require_signed(last)  # it names the base
    ended = stored.attribution.own.timelines.get(located.cluster_id)
    if moment.time and ended and moment.time > max(ended.at, last.until):
        raise not_recorded(chains, found, moment)
    if stored.is_abandoned(located.cluster_id) or located.cluster_id != found[-1].cluster_id:
        notes += (f"! {ABANDONED} The cluster had the ID {last.cluster_id}.",)
    if moment.time is None and not moment.revision:
        notes += later_than(last, NewestData.of(stored, found), chains.noted)
    return replace(located, notes=notes)


def begun_by(chains: Sequence[Chain], time: datetime | None) -> list[Chain]:
    """Leave out later histories, which can have the same revisions."""
    return [x for x in chains if time is None or any(each.since <= time for each in x.stretches)]


def newest_first(chains: Sequence[Chain]) -> list[Stretch]:
    return [each for chain in reversed(chains) for each in reversed(chain.stretches)]


def at_revision(chains: Sequence[Chain], revision: int) -> Located | None:
    """Of two histories with this revision, the later one."""
    having = [
        each for each in newest_first(chains) if each.base.revision <= revision <= each.last.last
    ]
    usable = [each for each in having if each.usable and revision <= each.usable.last]
    same = [each for each in usable if each.last.cluster_id == having[0].last.cluster_id]
    return Located((same or having)[0], revision) if having else None


def at_end(chains: Sequence[Chain]) -> Located | None:
    if not chains:
        return None
    if chains[-1].lost_end or not chains[-1].stretches:
        raise BrokenChain(chains[-1].lost_end or "\n".join(chains[-1].problems))
    stretch = chains[-1].stretches[-1]
    head = stretch.last
    return Located(
        stretch, head.last, head.users, (f"The recording ends at {time_text(head.until)}.",)
    )


def later_than(end: SegmentHead, newest: NewestData, noted: Recording | None) -> tuple[str, ...]:
    """Notes about data that is newer than the end of this recording."""
    notes = []
    if (snapshot := newest.snapshot) and newest.snapshot_is_newer:
        notes.append(
            f"! The snapshot {snapshot.name} is newer: it has revision {snapshot.revision}."
        )
    if noted and noted.until and noted.until > end.until and noted.revision != end.last:
        notes.append(f"! {noted.store} has later changes, up to revision {noted.revision}.")
    return tuple(notes)


async def at_time(chains: Chains, found: Sequence[Chain], time: datetime) -> Located | None:
    stretches = newest_first(found)
    stretch = next((each for each in stretches if each.since <= time), None)
    if stretch is None:
        return None
    head = await head_at(chains, stretch, time)
    chains.require_signed(head)
    mark = [each for each in head.marks if each.answered <= time][-1]
    following = next((each for each in head.marks if each.answered > time), None)
    notes: tuple[str, ...]
    if following is not None:
        notes = uncertainty(mark, following)
    elif stretch is stretches[0] and not found[-1].lost_end and time - head.until < NEARLY_RECORDED:
        seconds = (time - head.until).total_seconds()
        notes = (
            f"The recording ends {seconds:.1f} s before that time. Later writes are left out.",
        )
    else:
        return None
    if mark.revision < stretch.base.revision:  # a mark from just before the base was taken
        own = [each for each in found if each.cluster_id == head.cluster_id]
        earlier = at_revision(own, mark.revision)
        if earlier is None or begins_anew(stretch.first):
            return None
        stretch = earlier.stretch
    notes = (f"That is the cluster at {time_text(time, local=True)}.", *notes)
    return Located(stretch, mark.revision, head.users, notes)


async def head_at(chains: Chains, stretch: Stretch, time: datetime) -> SegmentHead:
    """The last one whose marks begin before this time. Damage after it does not matter."""
    if stretch.last.marks[0].answered <= time:
        return stretch.last
    low, high, broken = stretch.first, stretch.last.number, None
    while high - low.number > 1 and low.until <= time:
        middle = (low.number + high) // 2
        try:
            head = (await chains.segment(low.cluster_id, middle)).head
        except BrokenChain as error:
            high, broken = middle, error
            continue
        if head.marks[0].answered <= time:
            low = head
        else:
            high = middle
    if broken is not None and low.until <= time:
        raise broken
    return low


def uncertainty(mark: TimeMark, following: TimeMark) -> tuple[str, ...]:
    count = following.revision - mark.revision
    if count <= 0:
        return ()
    seconds = (following.answered - mark.asked).total_seconds()
    return (
        f"The time is exact to {seconds:.1f} s. Within these, {plural(count, 'later revision')} "
        f"followed, up to {following.revision}. --revision chooses one of them.",
    )


def not_recorded(chains: Chains, found: Sequence[Chain], moment: PastMoment) -> Exception:
    problems = [problem for chain in found for problem in chain.problems]
    periods = [
        f"Recorded: {time_text(each.first_second)} to {time_text(each.until)}, revisions {each.first} to {each.last}."
        for each in periods_of(found)[-MOST_NAMED:]
    ]
    if problems:
        return BrokenChain("\n".join([*problems, *periods]))
    if not periods:
        return NothingRecorded(
            f"No changes of {chains.cluster} are recorded in {chains.store.url}.",
            remedy=Remedy(
                "To see the snapshots:",
                Command("backup list"),
                "To record every change from now on:",
                Command("backup stream"),
            ),
        )
    what = f"The time {time_text(moment.time)}" if moment.time else f"Revision {moment.revision}"
    return NotRecorded(
        f"{what} is not recorded in {chains.store.url}.",
        why="\n".join(periods),
        remedy=Remedy(
            "Choose a moment in a recorded period, or a snapshot. To see both:",
            Command("backup list"),
        ),
    )


class Period(Struct, frozen=True):
    """Every revision from `first` to `last` can be restored. `gap`: the one before it."""

    cluster_id: str
    first: int
    last: int
    since: datetime
    until: datetime
    gap: StreamGap | None = None
    abandoned: bool = False  # by a restore

    @property
    def first_second(self) -> datetime:
        """The first whole one that `--at` finds."""
        return self.since + timedelta(microseconds=-self.since.microsecond % 1_000_000)


def periods_of(chains: Sequence[Chain]) -> list[Period]:
    """From old to new."""
    return [
        replace(period, abandoned=chain.is_abandoned)
        for chain in chains
        for period in periods_in(chain)
    ]


def periods_in(chain: Chain) -> list[Period]:
    periods: list[Period] = []
    reached = 0  # the number of the last usable segment
    for stretch in chain.stretches:
        base, end, oldest = stretch.base, stretch.usable, chain.stretches[0]
        if end is None:
            continue
        if periods and stretch.first.number == reached + 1 and not begins_anew(stretch.first):
            periods[-1] = replace(periods[-1], last=end.last, until=end.until)
        else:
            last, until = oldest.base.revision, oldest.since
            if periods:
                last, until = periods[-1].last, periods[-1].until
            why = base.after_gap or "a file of the chain is missing or damaged"
            gap = StreamGap(last, base.revision, until, stretch.since, why)
            cluster_id = chain.cluster_id.partition("-")[0]
            period = Period(cluster_id, base.revision, end.last, stretch.since, end.until)
            periods.append(period if stretch is oldest else replace(period, gap=gap))
        reached = end.number
    return periods


def gaps_with(head: SegmentHead, chain: Chain | None) -> tuple[StreamGap, ...]:
    """Those of the chain, and the one before `head`, which is about to begin a period."""
    periods, base = periods_in(chain) if chain else [], head.base
    last, until = base.revision, head.until
    if periods:
        last, until = periods[-1].last, periods[-1].until
    elif chain and chain.stretches:
        last, until = chain.stretches[0].base.revision, chain.stretches[0].since
    new = StreamGap(last, base.revision, until, head.until, base.after_gap)
    return (*(each.gap for each in periods if each.gap), new)
