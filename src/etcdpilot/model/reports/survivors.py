"""What is left of a cluster that has lost its majority: who still has data, and how far each one's
reach."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from etcdpilot.libs.values import dataclass
from etcdpilot.model.state.old_logs import LogEnd
from etcdpilot.model.state.restoring import RestoreSource


@dataclass(frozen=True, slots=True)
class Survivor:
    """One member's data as a snapshot. `term` and `index` are those of the last entry in its raft
    log. If only its database could be read, they are those of the last entry that it applied; etcd
    3.4 does not store that term, which is 0 then."""

    name: str
    running: bool
    term: int
    index: int
    source: RestoreSource
    note: str = ""


def losses(chosen: Survivor, logs: Mapping[str, LogEnd]) -> Iterator[str]:
    """What a recovery from `chosen` lacks of these logs, a sentence for each."""
    for name, log in logs.items():
        if log.goes_beyond(chosen):
            count = log.index - chosen.index
            lost = f"{count} entries" if count > 1 else "its last entries"
            yield (
                f"The data of {chosen.name} ends at raft index {chosen.index}, but the WAL of {name} goes up to index "
                f"{log.index}: the writes in {lost} are missing."
            )
        elif not log.is_certain:
            yield (
                f"The data of {chosen.name} ends at raft index {chosen.index}, and the WAL of {name} cannot be read to "
                "its end: later writes may be missing."
            )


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
            each.running,
            each.name,
        ),
    )
