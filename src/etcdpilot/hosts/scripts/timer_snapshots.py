"""Lists and reads the snapshots that a timer on a host has written, and surveys their directory."""

import hashlib
import os
import re

from etcdpilot.hosts.scripts.write_files import GO_TO

# $1 the directory. Prints a line for each complete snapshot: SHA-256, size, name.
LIST = r"""
set -eu
[ -d "$1" ] || exit 0
cd -- "$1"
for sum in *.db.sha256; do
    [ -f "$sum" ] && [ ! -L "$sum" ] && [ -f "${sum%.sha256}" ] && [ ! -L "${sum%.sha256}" ] || continue
    read -r digest rest <"$sum" || continue
    printf '%s %s %s\n' "$digest" "$(wc -c <"${sum%.sha256}")" "${sum%.sha256}"
done
"""
ABSENT = 66  # exit status if the file is missing
# Only follows links of root. Otherwise etcd's user could read any file of root, because a file that
# is read here may be written back for this user when a change fails.
FETCH = (
    GO_TO
    + rf"""
[ -e "$1" ] || exit {ABSENT}
resolve "$1"
name=./${{at##*/}}
go_to "${{at%/*}}" && [ -f "$name" ] && exec 9<"$name" || exit
[ "$(stat -L -c %d:%i /proc/self/fd/9)" = "$(stat -c %d:%i -- "$name")" ] ||
    {{ echo "$1 is not read, because it is a link that does not belong to root" >&2; exit 1; }}
exec cat <&9
"""
)
LINE = re.compile(r"([0-9a-f]{64}) +([0-9]+) ([A-Za-z0-9][A-Za-z0-9._-]{0,250}\.db)")

Listed = tuple[str, int, str]  # SHA-256, size, name

# $1 the directory, $2 the member. For each complete snapshot it prints the size, the line with its
# SHA-256, and what etcd said about it. Fails if it may not look, because that proves nothing.
SURVEY = r"""
set -eu
small() { [ ! -f "$1" ] || [ -L "$1" ] || head -c 4096 -- "$1" | tr -d '\000'; }
for folder in "${1%/*}" "$1"; do
    [ ! -d "$folder" ] || [ -x "$folder" ] || { echo "$folder: Permission denied" >&2; exit 1; }
done
[ ! -d "$1" ] || [ -r "$1" ] || { echo "$1: Permission denied" >&2; exit 1; }
for file in "$1"/*Z.db; do
    [ -f "$file" ] && [ ! -L "$file" ] || continue
    size=$(stat -c %s -- "$file") || { [ ! -e "$file" ] || exit 1; continue; }
    sum=$(small "$file.sha256") about=$(small "$file.json")
    [ -f "$file.sha256" ] || continue
    printf 'path\0%s\0size\0%s\0sum\0%s\0about\0%s\0' "$file" "$size" "$sum" "$about"
done
printf 'last-run\0%s\0end\0yes\0' "$(small "$1/$2.last-run")"
"""

# Prints the SHA-256 of each of these files. The timer may have deleted one meanwhile.
DIGESTS = r"""
set -eu
for file in "$@"; do
    sum=$(nice sha256sum <"$file") || { [ ! -e "$file" ] || exit 1; continue; }
    printf '%s\0%s\0' "$file" "${sum%% *}"
done
"""


def listed(printed: bytes) -> tuple[Listed, ...]:
    found = (LINE.fullmatch(line) for line in printed.decode(errors="replace").splitlines())
    return tuple((each[1], int(each[2]), each[3]) for each in found if each)


class Receiver:
    """Writes pieces to an open file, and computes its SHA-256."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor, self._digest = descriptor, hashlib.sha256()

    def __call__(self, piece: bytes) -> None:
        self._digest.update(piece)
        rest = memoryview(piece)
        while rest:
            rest = rest[os.write(self._descriptor, rest) :]

    @property
    def sha256(self) -> str:
        return self._digest.hexdigest()
