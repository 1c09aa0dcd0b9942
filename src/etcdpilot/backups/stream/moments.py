"""Finds the revision and the base for a moment."""

from collections.abc import Sequence
from copy import replace
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.backups.stream.chains import BrokenChain, Chain, Chains, Stretch, begins_anew
from etcdpilot.backups.stream.newest import NewestData
from etcdpilot.backups.stream.periods import periods_of
from etcdpilot.backups.stream.segments import SegmentHead, TimeMark
from etcdpilot.backups.verification import ABANDONED
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.stream import Recording
from etcdpilot.model.units import plural, time_text

# While nothing changes, the recorder writes only twice a minute. So the newest segment of a running
# recorder can be this old.
NEARLY_RECORDED = timedelta(seconds=45)
MOST_NAMED = 5  # periods in an error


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
