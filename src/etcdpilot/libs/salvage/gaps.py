"""Where records may be missing, and which keys that leaves certain."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from etcdpilot.libs.replay.keys import Doubt, KeyRange, LiveKey, is_within
from etcdpilot.libs.salvage.history import END, Position, RecordHistory, RecordRow
from etcdpilot.libs.salvage.results import LostRevisions
from etcdpilot.libs.snapshot.records import key_value


class Gap(NamedTuple):
    """Records from `first` to before `end` may be missing."""

    first: Position
    end: Position

    @property
    def last_revision(self) -> int:
        return self.end[0] - (not self.end[1])


@dataclass(slots=True)
class Guesses:
    """Keys that a request with an unknown outcome may have changed, with the revision after it."""

    count: int = 0
    keys: dict[bytes, int] = field(default_factory=dict)
    ranges: dict[KeyRange, int] = field(default_factory=dict)

    def add(self, ranges: Iterable[KeyRange], revision: int) -> None:
        for first, limit in ranges:
            if limit == first + b"\0":
                self.keys[first] = revision
            else:
                self.ranges[first, limit] = revision

    def touch(self, key: bytes, revision: int) -> bool:
        """Whether one came with or after the record of `key` at `revision`."""
        return self.keys.get(key, -1) >= revision or any(
            at >= revision and is_within(key, keys) for keys, at in self.ranges.items()
        )

    def copy(self) -> Guesses:
        return Guesses(self.count, dict(self.keys), dict(self.ranges))


class Certainty:
    """Up to a finished compaction, each key has at most one record. So a gap there costs keys, but
    hides no change of others. A later gap may hide a change of any key that was written before."""

    def __init__(self, gaps: list[Gap], finished: int, guesses: Guesses) -> None:
        self.guesses, self.has_gaps = guesses, bool(gaps)
        later = (each.end for each in gaps if each.last_revision > finished)
        self.horizon: Position = max(later, default=(0, 0))

    def doubt(self, key: bytes, position: Position, own: int) -> int:
        """About the newest record of a key."""
        is_guessed = self.guesses.count and self.guesses.touch(key, position[0])
        return Doubt.ALL if position < self.horizon or is_guessed else own


class HistoryView:
    """The keys at one revision, for a replay."""

    def __init__(self, history: RecordHistory, certainty: Certainty, revision: int) -> None:
        self._history, self.certainty, self.revision = history, certainty, revision

    @property
    def lacks_changes(self) -> bool:
        return self.certainty.has_gaps

    def within(self, keys: KeyRange) -> tuple[list[LiveKey], bool]:
        guesses, is_one = self.certainty.guesses, keys[1] == keys[0] + b"\0"
        rows = self._newest([keys[0]] if is_one else self._history.keys_within(keys))
        live, is_sure = self._live(rows)
        if is_one and rows:
            return live, is_sure
        is_guessed = guesses.count and (not is_one or guesses.touch(keys[0], 0))
        return live, is_sure and not self.certainty.has_gaps and not is_guessed

    def leased(self, lease: int) -> tuple[list[LiveKey], bool]:
        rows = self._newest(self._history.keys_of_lease(lease))
        live, is_sure = self._live([each for each in rows if each.lease == lease])
        return live, is_sure and not self.certainty.has_gaps and not self.certainty.guesses.count

    def value(self, key: bytes) -> bytes:
        row = self._history.newest(key, self.revision)
        return key_value(self._history.content(row)).value if row else b""

    def _newest(self, keys: list[bytes]) -> list[RecordRow]:
        return [row for key in keys if (row := self._history.newest(key, self.revision))]

    def _live(self, rows: list[RecordRow]) -> tuple[list[LiveKey], bool]:
        doubts = [self.certainty.doubt(row.key, row.position, row.doubt) for row in rows]
        live = [
            LiveKey(row.key, row.created, row.main, row.version, row.lease, doubt)
            for row, doubt in zip(rows, doubts, strict=True)
            if row.version
        ]
        return live, Doubt.ALL not in doubts


def lost_revisions(
    gaps: list[Gap], finished: int, open_from: Position = END
) -> tuple[LostRevisions, ...]:
    """Gaps from `open_from` on have no known end."""
    lost: list[LostRevisions] = []
    for gap in sorted(gaps):
        first = max(gap.first[0], 2)  # an empty store has the revision 1
        last = None if gap.end >= open_from else max(first, gap.last_revision)
        is_compacted = last is not None and last <= finished
        if lost and lost[-1].last is None:
            break
        if lost and (lost[-1].last or 0) + 1 >= first and lost[-1].is_compacted == is_compacted:
            earlier = lost.pop()
            first, last = earlier.first, last and max(last, earlier.last or 0)
        lost.append(LostRevisions(first, last, is_compacted))
    return tuple(lost)
