"""Describes the data that is left of a cluster without a majority, and which copy loses least."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from etcdpilot.model.lost_writes import OPEN_END, Loss, LossKind
from etcdpilot.model.reports.copies import DataCopy, Salvaged
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.state.restore_record import LogEnd
from etcdpilot.model.units import plural

RECOVERIES = RECOVER_QUORUM, RECOVER_DATA = "recover quorum", "recover data"
MOST_RANGES = 5


def losses(
    chosen: DataCopy, logs: Mapping[str, LogEnd], voters: Collection[str] = ()
) -> Iterator[Loss]:
    """Yield each loss that a recovery from `chosen` would cause. That of all keys comes first."""
    gaps = [*gaps_in(chosen), *beyond_its_end(chosen, logs, voters)]
    if gaps and chosen.salvaged.certain == chosen.salvaged.doubtful == 0:
        sentence = (
            f"No key is left in the data of {chosen.name}, so the cluster would be empty. "
            "A repair can take a backup instead: --backup FILE."
        )
        yield Loss(LossKind.ALL_KEYS, chosen.name, sentence=sentence)
    yield from gaps


def gaps_in(chosen: DataCopy) -> Iterator[Loss]:
    """Yield what damage has taken from the data itself."""
    name, data = chosen.name, chosen.salvaged
    if data.lost:
        ranges = [range_text(first, last) for first, last in data.lost[:MOST_RANGES]]
        more = ", and more" if data.lost[MOST_RANGES:] else ""
        sentence = f"The data of {name} lacks writes of these revisions: {', '.join(ranges)}{more}."
        yield Loss(LossKind.REVISIONS, name, "", data.lost, sentence)
    if not data.is_exact:
        sentence = (
            f"The data of {name} has gaps: keys may be missing, and {plural(data.doubtful, 'key')} in it may be "
            "outdated, or may have been deleted."
        )
        yield Loss(LossKind.GAPS, name, "", ((0, data.doubtful),), sentence)


def beyond_its_end(
    chosen: DataCopy, logs: Mapping[str, LogEnd], voters: Collection[str]
) -> Iterator[Loss]:
    """Yield a loss for each member whose log goes further than `chosen`, or may do so."""
    data = chosen.salvaged
    ends = f"The data of {chosen.name} ends at raft index {data.index}"
    for name, log in logs.items():
        if log.goes_beyond(data) and log.index <= data.index:
            kind, indexes = LossKind.LATER_TERM, (0, log.index)
            sentence = (
                f"The WAL of {name} has entries of a later term than the data of {chosen.name}: it went on from an "
                "older state, and any writes since then are missing."
            )
        elif log.goes_beyond(data):
            kind, indexes = LossKind.LOG_ENTRIES, (data.index + 1, log.index)
            count = log.index - data.index
            lost = f"{count} entries" if count > 1 else "its last entries"
            sentence = f"{ends}, but the WAL of {name} goes up to index {log.index}: the writes in {lost} are missing."
        elif not log.is_certain and not has_majority(logs, voters):
            kind, indexes = LossKind.UNREAD_LOG, (data.index + 1, OPEN_END)
            sentence = f"{ends}, and the WAL of {name} cannot be read to its end: later writes may be missing."
        else:
            continue
        yield Loss(kind, chosen.name, name, (indexes,), sentence)


def range_text(first: int, last: int) -> str:
    """Return a range of revisions as text: `7`, or `7 to 9`."""
    return str(first) if first == last else f"{first} to {last}"


def has_majority(logs: Mapping[str, LogEnd], voters: Collection[str]) -> bool:
    """Tell whether the logs of a majority of the voters can be read to their end.

    Every acknowledged write is in one log of any majority, so then the other logs hide none.
    """
    return sum(logs[name].is_certain for name in logs if name in voters) >= majority(len(voters))


def loses_least(survivors: Iterable[DataCopy]) -> DataCopy:
    """Return the survivor that keeps the most revisions, and prefer exact data in a tie.

    A member that was down for a month is sound, but worse than one that lacks a page.
    """
    everyone = tuple(survivors)
    exact, with_gaps = [], []
    for survivor in everyone:
        if any(only_seems_ahead(survivor.salvaged, other.salvaged) for other in everyone):
            continue
        if survivor.salvaged.is_exact:
            exact.append(survivor)
        else:
            with_gaps.append(survivor)
    candidates = [most_advanced(tuple(exact)), *with_gaps] if exact else with_gaps
    return max(candidates, key=lambda each: completeness(each.salvaged))


def completeness(data: Salvaged) -> tuple[int, bool, int]:
    return data.revisions_kept, data.is_exact, data.certain or 0


def only_seems_ahead(one: Salvaged, other: Salvaged) -> bool:
    """Tell whether `one` has a higher revision, but no acknowledged write that `other` lacks.

    A deposed leader has entries that the next one never had, and a guess can make a revision too
    many.
    """
    if other.lost or one.revision <= other.revision:
        return False
    if (one.term, one.index) == (other.term, other.index):
        return other.is_exact and not one.is_exact
    return one.uncommitted > 0 and 0 < one.term < other.term


def may_be_base(base: Salvaged, log: LogEnd) -> bool:
    """Tell whether `log` is known to continue the data of `base`, so that it can be applied to it.

    The last entries of a former leader may have been replaced by those of a later term.
    """
    return base.is_exact and (not base.uncommitted or base.term == log.term)


def most_advanced(survivors: tuple[DataCopy, ...]) -> DataCopy:
    """Return the survivor that would win a raft election: it has all their acknowledged writes.

    The index alone is not enough. A leader that was cut off may have many entries that were never
    committed, while the others went on in a later term.
    """
    by_term = all(each.salvaged.term for each in survivors)

    def rank(copy: DataCopy) -> tuple[int, int, int, int, bool, str]:
        data = copy.salvaged
        term = data.term if by_term else 0
        return term, data.index, data.revision, -data.doubtful, copy.runs, copy.name

    return max(survivors, key=rank)
