"""Reads from the journal what was done to a cluster."""

from pathlib import Path

from msgspec import Struct

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import JournalEntry, entries


class ClusterHistory(Struct, frozen=True):
    """The entries of a cluster's journal, oldest first."""

    entries: tuple[JournalEntry, ...]

    @property
    def steps(self) -> list[tuple[JournalEntry, JournalEntry | None]]:
        """Pair the journal entry that begins each step with the one that ends it, oldest first.

        A step without an end was interrupted, or still runs. An entry without a beginning is paired
        with itself.
        """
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
    """Read the journal of the state directory at `root`."""
    return ClusterHistory(tuple(entries(StateFolder(root))))
