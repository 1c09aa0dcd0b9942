"""What was done to a cluster, according to its journal."""

from dataclasses import dataclass
from pathlib import Path

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import JournalEntry, entries


@dataclass(frozen=True, slots=True)
class ClusterHistory:
    entries: tuple[JournalEntry, ...]

    @property
    def steps(self) -> list[tuple[JournalEntry, JournalEntry | None]]:
        """The first and the last entry of each. One without an end was interrupted, or still
        runs. One without a beginning stands alone."""
        ends: dict[tuple[str, str], list[JournalEntry]] = {}
        steps: list[tuple[JournalEntry, JournalEntry | None]] = []
        begun = {(each.run, each.step) for each in self.entries if each.event == "started"}
        for entry in reversed(self.entries):
            later = ends.setdefault((entry.run, entry.step), [])
            if entry.event in ("done", "failed") and (entry.run, entry.step) in begun:
                later.append(entry)
            elif entry.event == "started":
                steps.append((entry, later.pop() if later else None))
            else:
                steps.append((entry, entry))
        return steps[::-1]


def history_of(root: Path) -> ClusterHistory:
    return ClusterHistory(tuple(entries(StateFolder(root))))
