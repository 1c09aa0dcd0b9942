"""What is left of a cluster that has lost its majority: who still has data, and how far each one's
reach."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.values import dataclass
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.state.old_logs import LogEnd
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.model.units import plural

RECOVERIES = RECOVER_QUORUM, RECOVER_DATA = "recover quorum", "recover data"
MOST_RANGES = 5
UNCOMPARED = DataCopy("", "")


@dataclass(frozen=True, slots=True)
class Survivor:
    """A member's data, or a backup, as a snapshot. `term` and `index` are those of its last entry.
    If only its database could be read, the term may be 0: etcd 3.4 does not store it."""

    name: str
    running: bool
    term: int
    index: int
    source: RestoreSource
    note: str = ""
    is_exact: bool = True  # the cluster once had exactly these keys
    certain: int | None = None  # keys; None if they were not counted
    doubtful: int = 0
    lost: tuple[tuple[int, int], ...] = ()  # ranges of revisions, with both ends
    base: str = ""  # what has filled the gaps of its own data
    is_committed: bool = True  # False: its last entries have no commit mark
    are_values_checked: bool = True  # by a checksum or the WAL
    copy: DataCopy = UNCOMPARED  # the evidence for `compare`
    writes: tuple[KeyValue, ...] = ()  # its newest committed ones, digested

    @property
    def revisions_kept(self) -> int:
        return self.source.revision - sum(last - first + 1 for first, last in self.lost)


def losses(
    chosen: Survivor, logs: Mapping[str, LogEnd], voters: Collection[str] = ()
) -> Iterator[str]:
    """What a recovery from `chosen` lacks, a sentence for each."""
    gaps = list(gaps_in(chosen, logs, voters))
    if gaps and chosen.certain == chosen.doubtful == 0:
        yield (
            f"No key is left in the data of {chosen.name}, so the cluster would be empty. "
            "A repair can take a backup instead: --backup FILE."
        )
    yield from gaps


def gaps_in(chosen: Survivor, logs: Mapping[str, LogEnd], voters: Collection[str]) -> Iterator[str]:
    if chosen.lost:
        ranges = [str(a) if a == b else f"{a} to {b}" for a, b in chosen.lost[:MOST_RANGES]]
        more = ", and more" if chosen.lost[MOST_RANGES:] else ""
        yield f"The data of {chosen.name} lacks writes of these revisions: {', '.join(ranges)}{more}."
    if not chosen.is_exact:
        yield (
            f"The data of {chosen.name} has gaps: keys may be missing, and {plural(chosen.doubtful, 'key')} in it may be "
            "outdated, or may have been deleted."
        )
    for name, log in logs.items():
        if log.goes_beyond(chosen) and log.index <= chosen.index:
            yield (
                f"The WAL of {name} has entries of a later term than the data of {chosen.name}: it went on from an "
                "older state, and any writes since then are missing."
            )
        elif log.goes_beyond(chosen):
            count = log.index - chosen.index
            lost = f"{count} entries" if count > 1 else "its last entries"
            yield (
                f"The data of {chosen.name} ends at raft index {chosen.index}, but the WAL of {name} goes up to index "
                f"{log.index}: the writes in {lost} are missing."
            )
        elif not log.is_certain and not has_majority(logs, voters):
            yield (
                f"The data of {chosen.name} ends at raft index {chosen.index}, and the WAL of {name} cannot be read to "
                "its end: later writes may be missing."
            )


def has_majority(logs: Mapping[str, LogEnd], voters: Collection[str]) -> bool:
    """Every acknowledged write is in one log of any majority. If so many can be read to their end,
    the others hide none."""
    return sum(logs[name].is_certain for name in logs if name in voters) >= majority(len(voters))


def loses_least(survivors: Iterable[Survivor]) -> Survivor:
    """Exact data, unless data with gaps has more writes. A member that was down for a month is
    sound, but worse than one that lacks a page."""
    everyone = tuple(survivors)
    found = tuple(x for x in everyone if not any(only_seems_ahead(x, y) for y in everyone))
    exact = tuple(each for each in found if each.is_exact)
    candidates = [most_advanced(exact)] if exact else []
    candidates += (each for each in found if not each.is_exact)
    return max(candidates, key=lambda x: (x.revisions_kept, x.is_exact, x.certain or 0))


def only_seems_ahead(one: Survivor, other: Survivor) -> bool:
    """Whether its higher revision stands for no acknowledged write that `other` lacks. A deposed
    leader has entries that the next one never had, and a guess can make a revision too many."""
    if other.lost or one.source.revision <= other.source.revision:
        return False
    if (one.term, one.index) == (other.term, other.index):
        return other.is_exact and not one.is_exact
    return not one.is_committed and 0 < one.term < other.term


def may_be_base(base: Survivor, log: LogEnd) -> bool:
    """Whether `log` is known to continue this data. The last entries of a former leader may have
    been replaced by those of a later term."""
    return base.is_exact and (base.is_committed or base.term == log.term)


def most_advanced(survivors: tuple[Survivor, ...]) -> Survivor:
    """The one that would win an election of raft: it has every acknowledged write that one of them
    has.

    The index alone is not enough. A leader that was cut off may have many entries that were never
    committed, while the others went on in a later term.
    """
    by_term = all(each.term for each in survivors)
    return max(
        survivors,
        key=lambda each: (
            each.term if by_term else 0,
            each.index,
            each.source.revision,
            -each.doubtful,
            each.running,
            each.name,
        ),
    )
