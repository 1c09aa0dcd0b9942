"""Counts by prefix how two sets of keys differ, in little memory."""

import re
from collections import Counter

FOLDERS = re.compile(rb"(/?[^/:]{0,80}[/:])([^/:]{0,80}[/:])?")
MOST_PREFIXES = 10_000  # of each depth; keys of further ones count for the parent
MOST_ROWS = 8
SMALLEST_SHARE = 0.02  # of a prefix with its own row, if there are too many


def parent_of(prefix: bytes) -> bytes:
    folders = FOLDERS.match(prefix)
    return folders[1] if folders and folders[2] else b""


class KeyTally:
    """Counts each key for its first two folders, such as `/registry/pods/`."""

    def __init__(self) -> None:
        self._prefixes: set[bytes] = set()
        self._lost: Counter[bytes] = Counter()
        self._changed: Counter[bytes] = Counter()
        self._added: Counter[bytes] = Counter()

    def add(self, key: bytes, *, was_there: bool, is_there: bool) -> None:
        """Count a key that differs."""
        if was_there and is_there:
            counts = self._changed
        else:
            counts = self._lost if was_there else self._added
        counts[self._prefix_of(key)] += 1

    def _prefix_of(self, key: bytes) -> bytes:
        folders = FOLDERS.match(key)
        if folders is None:
            return b""
        for prefix, limit in ((folders[0], MOST_PREFIXES), (folders[1], 2 * MOST_PREFIXES)):
            if prefix in self._prefixes or len(self._prefixes) < limit:
                self._prefixes.add(prefix)
                return prefix
        return b""

    def rows(self) -> list[tuple[bytes, int, int, int]]:
        """Return prefixes with their lost, changed and added keys, the greatest loss first.

        Each key counts for the longest listed prefix that it has.
        """
        ranked = self._ranked()
        if len(ranked) > MOST_ROWS:
            sizes = (self._lost + self._changed) or self._added
            least = SMALLEST_SHARE * sizes.total()
            large = [prefix for prefix in ranked[:MOST_ROWS] if sizes[prefix] >= least]
            for prefix in ranked:
                if parent_of(prefix) and prefix not in large:
                    self._fold(prefix)
            top_folders = [prefix for prefix in self._ranked() if not parent_of(prefix)]
            for prefix in top_folders[MOST_ROWS:]:
                self._fold(prefix)
        return [(x, self._lost[x], self._changed[x], self._added[x]) for x in self._ranked()]

    def _ranked(self) -> list[bytes]:
        prefixes = self._lost + self._changed + self._added
        return sorted(prefixes, key=lambda x: (-self._lost[x] - self._changed[x], -prefixes[x], x))

    def _fold(self, prefix: bytes) -> None:
        for counts in (self._lost, self._changed, self._added):
            count = counts.pop(prefix, 0)
            counts[parent_of(prefix)] += count
