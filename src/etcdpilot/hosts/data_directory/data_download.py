"""Copies the data of a member to this machine, after the cluster has lost its majority.

The host is not trusted: only plain files with names that etcd uses are taken from its stream.
"""

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import BinaryIO

# The log and the database, also one that the leader has sent and that is not in its place yet.
# `0.tmp`, which etcd allocates in advance, is empty.
KEPT = re.compile(
    r"member/(?:wal/[0-9a-f]{16}-[0-9a-f]{16}\.wal|snap/(?:db|[0-9a-f]{16}-[0-9a-f]{16}\.snap"
    r"|[0-9a-f]{16}\.snap\.db))"
)

# $1 a mark that no file contains, $2 the data directory, $3 that of the WAL, if it is another one.
# With $4, only the last WAL file is sent.
# Prints for each file the mark, its name, the mark and its content; then the mark twice. No size is
# announced, because members that run without a majority still write their votes. The database comes
# first, because its changes are in the log before.
#
# etcd allocates 64 MB for a WAL file. Its zeros at the end are not sent: its size follows its name.
COPY = r"""
mark=$1 wal=${3:-member/wal} only_last=${4:-}
cd -- "$2" || exit
blocks() { dd if="$file" bs=1M iflag=fullblock,nofollow,nonblock status=none "$@"; }
only_zeros_after() { # cmp is much quicker, but small systems lack it
    rest=$(($(stat -c %s -- "$file") - ($1 << 20)))
    [ "$rest" -gt 0 ] && blocks skip="$1" | cmp -s -n "$rest" - /dev/zero && return
    [ "$({ blocks skip="$1" && echo || echo failed; } | tr -d '\0' | head -c 2 | wc -c)" = 1 ]
}
set -- member/snap/db member/snap/*.snap member/snap/*.snap.db "$wal"/*.wal
[ -z "$only_last" ] || set -- "$(printf '%s\n' "$wal"/*.wal | LC_ALL=C sort | tail -n 1)"
for file; do
    [ -f "$file" ] && [ ! -L "$file" ] || continue
    case $file in *.wal) name=member/wal/${file##*/} ;; *) name=$file ;; esac
    count=''
    for used in 1 4 16; do
        case $file in *.wal) ;; *) break ;; esac
        only_zeros_after $used || continue
        name="$name $(stat -c %s -- "$file")" count=count=$used
        break
    done 2>/dev/null
    printf %s "$mark$name$mark"
    blocks $count || exit
done
printf %s "$mark$mark"
"""
LONGEST_NAME = 4096


def last_wal(names: Iterable[str]) -> list[str]:
    """Select the WAL file to which etcd appends, if there is one."""
    return sorted(name for name in names if name.endswith(".wal"))[-1:]


def created(place: Path) -> BinaryIO:
    place.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return os.fdopen(os.open(place, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")


class Unpacking:
    """Writes the files in the output of COPY. Call `feed` with each piece, then `end`."""

    def __init__(self, into: Path) -> None:
        self.into, self.mark = into, os.urandom(16).hex()
        self._rest = b""  # may be the beginning of a mark, or of a name
        self._file: BinaryIO | None = None
        self._is_in_name = self._has_ended = False

    def feed(self, piece: bytes) -> None:
        """OSError if a file cannot be written."""
        *parts, self._rest = (self._rest + piece).split(self.mark.encode())
        for part in parts:
            if self._is_in_name:
                self._open(part.decode(errors="replace"))
            else:
                self._write(part)
                self.close()
            self._is_in_name = not self._is_in_name
        held = LONGEST_NAME + len(self.mark)
        self._write(self._rest[:-held])
        self._rest = self._rest[-held:]

    def end(self) -> None:
        """OSError if the stream was incomplete."""
        if not self._has_ended:
            raise OSError("the host did not send all files")

    def close(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            file.close()

    def _open(self, name: str) -> None:
        self._has_ended = not name
        name, _, size = name.partition(" ")
        if KEPT.fullmatch(name) and re.fullmatch("[0-9]{0,9}", size):
            self._file = created(self.into / name)
            self._file.truncate(int(size or 0))

    def _write(self, content: bytes) -> None:
        if self._file is not None:
            self._file.write(content)
