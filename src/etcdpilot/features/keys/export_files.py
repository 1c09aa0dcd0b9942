"""Reads files of exports, line by line."""

import asyncio
import json
import tempfile
from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path
from typing import BinaryIO

from etcdpilot.backups.export_lines import End, Head, Line, Pair, read_line, usual_pairs
from etcdpilot.files.atomic_writes import writing
from etcdpilot.files.user_files import opened, read_line_blocks, read_lines
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import EXPORT_LINE
from etcdpilot.model.units import plural

COMPARED_AT_ONCE = 32  # keys, of up to megabytes each
NOT_IMPORTED = "No key was imported."


@dataclass
class Exports:
    """Counts the lines of a file with one export, or with several that were joined."""

    starts: list[int] = field(default_factory=list)  # the first line of each
    gap: str = ""  # why the first incomplete one is incomplete
    cut: SpecError | None = None  # of a broken line, which is an error unless it is the last
    _keys: int | None = None  # of the present one; None after its end

    def note(self, number: int, line: Line, times: int = 1) -> None:
        """Count a line, or a key that stands for so many."""
        if isinstance(line, Head) and self._keys is not None:
            self._lacks(f"its last line is missing before line {number}")
        if isinstance(line, Head) or self._keys is None:
            self.starts.append(number)
            self._keys = 0
        if isinstance(line, Pair):
            self._keys += times
        elif isinstance(line, End):
            if line.keys != self._keys:
                self._lacks(f"its last line says {line.keys}")
            self._keys = None

    def may_be_cut(self, text: str) -> bool:
        """Tell whether this broken line can be where an export was cut off."""
        begins_object = text.strip() == "{" or text.startswith('{"')
        return self._keys is not None and begins_object and not is_json(text)

    def end(self) -> None:
        if not self.starts:
            self.gap = "The export is empty. The command that wrote it may have failed."
        elif self._keys is not None:
            self._lacks("its last line is missing")
            if self.cut is not None:
                self.gap += f" {self.cut.what}"

    def _lacks(self, reason: str) -> None:
        which = f" that begins in line {self.starts[-1]}" if len(self.starts) > 1 else ""
        keys = plural(self._keys or 0, "key")
        self.gap = self.gap or f"The export{which} is incomplete: it contains {keys}, and {reason}."


def is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return False
    return True


@dataclass(frozen=True)
class ExportFile:
    """A file of exports that can be read several times, also if it came through a pipe."""

    file: BinaryIO
    source: str
    start: int

    async def checked_lines(self, on_purpose: Command | None) -> AsyncIterator[list[Line]]:
        """Yield all lines in blocks, and then raise SpecError if an export is incomplete.

        The error advises `on_purpose`, the command that imports it all the same. Without one, only
        an incomplete export that has no key is an error.
        """
        exports, has_keys = Exports(), False
        self.file.seek(self.start)
        blocks = _parsed(self.file, self.source, exports)
        # In a thread: a slow disk shall not hold up the requests that are on their way.
        while (lines := await asyncio.to_thread(next, blocks, None)) is not None:
            has_keys = has_keys or any(isinstance(line, Pair) for line in lines)
            yield lines
        if exports.gap and not has_keys:
            export = Command("kv export PREFIX > FILE")
            raise SpecError(exports.gap, remedy=Remedy(f"{NOT_IMPORTED} To export keys:", export))
        if exports.gap and on_purpose is not None:
            how = f"{NOT_IMPORTED} Export again. To import the keys that it has:"
            raise SpecError(exports.gap, remedy=Remedy(how, on_purpose))


@contextmanager
def export_file(source: str) -> Iterator[ExportFile]:
    """Open a file, a pipe, or `-` for standard input. A pipe is read to its end first."""
    with opened(source) as given, _seekable(given, source) as file:
        yield ExportFile(file, source, file.tell())


def _parsed(file: BinaryIO, source: str, exports: Exports) -> Iterator[list[Line]]:
    """Yield all lines in blocks, and note them in `exports`. SpecError for a line that is none."""
    for first, texts in read_line_blocks(file, source, EXPORT_LINE):
        if exports.cut is None and (pairs := usual_pairs(texts)):
            exports.note(first, pairs[0], len(pairs))
            yield pairs
        else:
            yield list(_one_by_one(enumerate(texts, first), source, exports))
    exports.end()


def _one_by_one(texts: Iterable[tuple[int, str]], source: str, exports: Exports) -> Iterator[Line]:
    for number, text in texts:
        if not text.strip():
            continue
        if exports.cut is not None:
            raise exports.cut
        try:
            line = read_line(text, number, source)
        except SpecError as error:
            if not exports.may_be_cut(text):
                raise
            exports.cut = error
            continue
        exports.note(number, line)
        yield line


def _require_one_export(file: BinaryIO, source: str) -> None:
    """Keys are compared without their prefix, of which joined exports have several. Keys that were
    cut off would be reported as differences."""
    exports = Exports()
    deque(_parsed(file, source, exports), maxlen=0)
    if len(exports.starts) > 1:
        raise SpecError(
            f"{source} contains more than one export: the second begins in line {exports.starts[1]}.",
            remedy="Compare one export at a time.",
        )
    if exports.gap:
        raise SpecError(f"{source} cannot be compared.", why=exports.gap, remedy="Export again.")


def is_export(word: str) -> bool:
    """Whether an argument names a file or a pipe, such as `<(…)` in a shell, and not a prefix."""
    if word == "-" or Path(word).is_file() or Path(word).is_fifo():
        return True
    if word.startswith(("./", "../")) or word.endswith((".jsonl", ".jsonl.gz")):
        raise SpecError(
            f"{word} is not a file.",
            why="Its name looks like that of an export, so it was not taken for a prefix.",
            remedy="Check the path. To compare keys with such a prefix, export them first.",
        )
    return False


async def pairs_of(source: str) -> AsyncIterator[list[tuple[bytes, bytes]]]:
    """Sorted pages of keys without the prefix that was exported, and their values."""
    prefix, last, page = b"", b"", []
    with opened(source) as given, _seekable(given, source) as file:
        start = file.tell()
        _require_one_export(file, source)
        file.seek(start)
        for line in chain.from_iterable(_parsed(file, source, Exports())):
            if isinstance(line, Head):
                prefix = line.prefix
            elif isinstance(line, Pair):
                if line.key <= last:
                    raise SpecError(
                        f"The keys in {source} are not sorted: {line.key!r} follows {last!r}."
                    )
                last = line.key
                page.append((line.key.removeprefix(prefix), line.value))
                if len(page) == COMPARED_AT_ONCE:
                    yield page
                    page = []
        yield page


@contextmanager
def _seekable(file: BinaryIO, source: str) -> Iterator[BinaryIO]:
    """A pipe is copied to a file without a name."""
    if file.seekable():
        yield file
        return
    with tempfile.TemporaryFile() as copy:
        with writing(Path(tempfile.gettempdir())):
            copy.writelines(text.encode() for _, text in read_lines(file, source, EXPORT_LINE))
            copy.seek(0)
        yield copy
