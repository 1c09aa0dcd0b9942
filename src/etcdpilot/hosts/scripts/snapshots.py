"""Lists and reads the snapshots that a timer on a host has written."""

import hashlib
import os
import re

from etcdpilot.hosts.scripts.write import GO_TO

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
