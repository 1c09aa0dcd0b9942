"""Counts by prefix how two sets of keys differ, in little memory and for any order of the keys.

A key and its value are remembered by Python's 64-bit hash, which is keyed afresh in every process.
The hashes are divided into partitions, which overflow into a nameless file, and are compared one at
a time. So neither keys nor values reach the disk.
"""

import re
import tempfile
from array import array
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from typing import IO

FOLDERS = re.compile(rb"(/?[^/:]{0,80}[/:])([^/:]{0,80}[/:])?")
PARTITIONS = 512
BUFFERED_WORDS = 3 * 512  # of each partition: 6 MiB for a side
MOST_PREFIXES = 10_000  # of each depth; keys of further ones count for the parent
MOST_ROWS = 8
SMALLEST_SHARE = 0.02  # of a prefix with its own row, if there are too many
FEW_KEYS = 100  # of a partition: not worth a pause
DELETED = -1  # no hash has this value


def parent_of(prefix: bytes) -> bytes:
    folders = FOLDERS.match(prefix)
    return folders[1] if folders and folders[2] else b""


class PrefixNumbers:
    """Numbers the first two folders of keys, such as `/registry/pods/`."""

    def __init__(self) -> None:
        self.prefixes = [b""]
        self._numbers = {b"": 0}
        self._last, self._last_number = b"", 0  # neighbours mostly share both folders

    def of(self, key: bytes) -> int:
        if self._last_number and key.startswith(self._last):
            return self._last_number
        folders = FOLDERS.match(key)
        if folders is None:
            return 0
        if number := self._numbers.get(folders[0]):
            if folders[2]:
                self._last, self._last_number = folders[0], number
            return number
        for prefix, limit in ((folders[0], MOST_PREFIXES), (folders[1], 2 * MOST_PREFIXES)):
            if prefix not in self._numbers and len(self.prefixes) < limit:
                self._numbers[prefix] = len(self.prefixes)
                self.prefixes.append(prefix)
            if prefix in self._numbers:
                return self._numbers[prefix]
        return 0


class HashedKeys:
    """Holds one side. The last write of each key counts."""

    def __init__(self, numbers: PrefixNumbers, files: ExitStack) -> None:
        self._numbers = numbers
        self._files = files
        self._overflow: IO[bytes] | None = None
        self._buffers = [array("q") for _ in range(PARTITIONS)]
        self._offsets: list[list[int]] = [[] for _ in range(PARTITIONS)]

    def add(self, key: bytes, value: bytes | None) -> None:
        """Note a write. None stands for a deletion."""
        key_hash = hash(key)
        buffer = self._buffers[key_hash % PARTITIONS]
        buffer.extend((key_hash, DELETED if value is None else hash(value), self._numbers.of(key)))
        if len(buffer) < BUFFERED_WORDS:
            return
        if self._overflow is None:
            self._overflow = self._files.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
        self._offsets[key_hash % PARTITIONS].append(self._overflow.tell())
        buffer.tofile(self._overflow)
        del buffer[:]

    def partitions(self) -> Iterator[dict[int, tuple[int, int]]]:
        """Yield for the live keys of each partition the hash of the value, and the prefix."""
        for offsets, buffer in zip(self._offsets, self._buffers, strict=True):
            last: dict[int, tuple[int, int]] = {}
            for offset in (*offsets, None):
                words = buffer if offset is None else self._read(offset)
                states = zip(words[1::3], words[2::3], strict=True)
                last.update(zip(words[::3], states, strict=True))
            yield {key: state for key, state in last.items() if state[0] != DELETED}

    def _read(self, offset: int) -> array[int]:
        assert self._overflow is not None
        self._overflow.seek(offset)
        words = array("q")
        words.fromfile(self._overflow, BUFFERED_WORDS)
        return words


class KeyTally:
    """Fill `before` and `after`, exhaust `count`, and read `rows`."""

    def __init__(self, files: ExitStack) -> None:
        self._numbers = PrefixNumbers()
        self.before = HashedKeys(self._numbers, files)
        self.after = HashedKeys(self._numbers, files)
        self.keys_before = self.keys_after = 0
        self._lost: Counter[bytes] = Counter()
        self._changed: Counter[bytes] = Counter()
        self._added: Counter[bytes] = Counter()

    def count(self) -> Iterator[None]:
        """Compare the sides. Yields between partitions, so that the caller can give up."""
        prefixes = self._numbers.prefixes
        for before, after in zip(self.before.partitions(), self.after.partitions(), strict=True):
            self.keys_before += len(before)
            self.keys_after += len(after)
            for key, (_, number) in before.items() - after.items():
                counts = self._changed if key in after else self._lost
                counts[prefixes[number]] += 1
            self._added.update(prefixes[after[key][1]] for key in after.keys() - before.keys())
            if len(before) + len(after) > FEW_KEYS:
                yield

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
