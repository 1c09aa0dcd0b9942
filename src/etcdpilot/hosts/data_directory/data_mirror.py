"""Keeps the files of a member on this machine, so that a second copy moves only what has changed.

A rebuild reads the data for its plan, and again once the members have stopped. A clean stop
changes the database, but only in a few pages.
"""

import asyncio
import hashlib
import os
import shutil
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.data_directory.copy_scripts import PIECE, download
from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK, READ_BLOCKS, RunScript
from etcdpilot.model.reports.starts import ListedFile

SMALL = 3 * PIECE  # two pieces of such a database are unused, and the first one changes
PIECES_AT_ONCE = 16  # so that no script takes long
# $1 a file, $2 the blocks in a piece, then the first block of each. Prints a line for each piece.
DIGESTS = rf"""
file=$1 count=$2
shift 2
for first; do
    dd if="$file" bs={BLOCK} skip="$first" count="$count" iflag=fullblock | sha256sum || echo unknown
done 2>/dev/null
"""


@dataclass
class DataMirror:
    folder: Path
    stamps: dict[str, str] = field(default_factory=dict)  # by file, from before it was read

    async def copy(self, run: RunScript, file: ListedFile, into: Path) -> None:
        """Make a copy that is only for reading, and valid until the next one of this file."""
        own, earlier = self.folder / into.name, self.stamps.pop(into.name, None)
        if not file.stamp or file.stamp != earlier:
            if earlier is not None and file.size > SMALL and not file.path.endswith(".wal"):
                await download_changes(run, file, own)
            else:
                own.unlink(missing_ok=True)
                await download(run, file.path, file.size, own)
        self.stamps[into.name] = file.stamp
        with writing(into):
            into.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            try:
                os.link(own, into)
            except OSError:  # a file system without hard links
                await asyncio.to_thread(shutil.copy, own, into)

    def discard(self) -> None:
        self.stamps.clear()
        shutil.rmtree(self.folder, ignore_errors=True)


async def download_changes(run: RunScript, file: ListedFile, copy: Path) -> None:
    """Fetch each piece, unless its host reports the SHA-256 that it has in `copy`."""
    doing, blocks = f"reading {file.path}", str(PIECE // BLOCK)
    offsets = range(0, file.size, PIECE)
    with writing(copy), copy.open("r+b") as own:
        own.truncate(file.size)
        for first in range(0, len(offsets), PIECES_AT_ONCE):
            for offset in await changed_pieces(run, file, copy, offsets[first:][:PIECES_AT_ONCE]):
                piece = await run(doing, READ_BLOCKS, file.path, str(offset // BLOCK), blocks)
                own.seek(offset)
                own.write(piece)
                if len(piece) < PIECE:  # its end, also if it has shrunk since it was listed
                    own.truncate()
                    return


async def changed_pieces(run: RunScript, file: ListedFile, copy: Path, offsets: range) -> list[int]:
    firsts = (str(each // BLOCK) for each in offsets)
    printed, ours = await asyncio.gather(
        run(f"comparing {file.path}", DIGESTS, file.path, str(PIECE // BLOCK), *firsts),
        asyncio.to_thread(digests_of, copy, offsets),
    )
    theirs = dict(zip(offsets, printed.splitlines(), strict=False))
    return [each for each in offsets if not theirs.get(each, b"").startswith(ours[each])]


def digests_of(path: Path, offsets: range) -> dict[int, bytes]:
    digests = {}
    with path.open("rb") as file:
        for offset in offsets:
            file.seek(offset)
            digests[offset] = hashlib.sha256(file.read(PIECE)).hexdigest().encode()
    return digests
