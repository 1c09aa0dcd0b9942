"""Copies the data of a member to this machine, after the cluster has lost its majority.

The host is not trusted: only plain files with names that etcd uses are taken from its stream.
"""

from __future__ import annotations

import os
import re
import tarfile
import threading
from collections.abc import Callable
from pathlib import Path

# The log and the database, also one that the leader has sent and that is not in its place yet.
# `0.tmp`, which etcd allocates in advance, is empty.
KEPT = re.compile(
    r"member/(?:wal/[0-9a-f]{16}-[0-9a-f]{16}\.wal|snap/(?:db|[0-9a-f]{16}-[0-9a-f]{16}\.snap"
    r"|[0-9a-f]{16}\.snap\.db))"
)
PIECE = 1 << 20

# $1 the data directory, $2 that of the WAL, if it is another one, to which member/wal may also
# be a link. The database first, because its changes are in the log before. tar exits with 1 if a
# file changed meanwhile: members that run without a majority still write their votes.
COPY = r"""
cd -- "$1" || exit
wal=${2:-}
[ -n "$wal" ] || [ ! -L member/wal ] || wal=member/wal
set --
for each in member/snap member/wal; do
    [ ! -e "$each" ] || [ "$each" = "$wal" ] || set -- "$@" "$each"
done
[ ! -d "$wal" ] || set -- "$@" --transform='s|^\./|member/wal/|' -C "$wal" .
tar -c -f - --exclude='*.tmp' --exclude='*.broken' "$@" || [ "$?" = 1 ]
"""


def copy_here(data: Path, into: Path) -> None:
    for path in sorted(data.glob("member/snap/*")) + sorted(data.glob("member/wal/*")):
        name = path.relative_to(data).as_posix()
        if KEPT.fullmatch(name):
            with path.open("rb") as source:
                keep(name, source.read, into)


def keep(name: str, read: Callable[[int], bytes], into: Path) -> None:
    place = into / name
    place.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with os.fdopen(os.open(place, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        while piece := read(PIECE):
            file.write(piece)


class Unpacking:
    """Unpacks a tar stream in a thread. Call `feed` with each piece, then `end`."""

    def __init__(self, into: Path) -> None:
        self.into = into
        self._out, self._in = (
            os.fdopen(each, mode) for each, mode in zip(os.pipe(), ("rb", "wb"), strict=True)
        )
        self._wrong: Exception | None = None
        self._thread = threading.Thread(target=self._unpack, daemon=True)
        self._thread.start()

    def feed(self, piece: bytes) -> None:
        """Raises like `end` if the thread has stopped."""
        try:
            self._in.write(piece)
        except BrokenPipeError:
            self.end()
            raise

    def end(self) -> None:
        """OSError or tarfile.TarError if the stream was incomplete, or could not be written."""
        try:
            self._in.close()
        except BrokenPipeError:
            pass
        self._thread.join()
        if self._wrong is not None:
            raise self._wrong

    def _unpack(self) -> None:
        with self._out:
            try:
                with tarfile.open(fileobj=self._out, mode="r|") as archive:
                    for entry in archive:
                        if entry.isreg() and KEPT.fullmatch(entry.name):
                            file = archive.extractfile(entry)
                            assert file is not None
                            keep(entry.name, file.read, self.into)
                while self._out.read(PIECE):  # what follows the archive, so that `feed` can end
                    pass
            except (OSError, tarfile.TarError) as error:
                self._wrong = error
