"""The scripts that list and copy the files of a member. They need no GNU tools."""

import stat
from pathlib import Path

from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.data_directory.data_download import created
from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK, READ_BLOCKS, RunScript
from etcdpilot.hosts.scripts.file_stamps import STAMPS, with_stamps
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.model.steps.steps import KEPT_COPY

PIECE = 128 * BLOCK
HEAD = 8 * BLOCK  # the first piece, which is all that a small cluster has written
MOST_UNUSED = 3 * PIECE  # bbolt allocates 16 MiB in advance

# $1 the data directory, $2 that of the WAL. Fails if it may not look, because that is no proof
# that there is no data.
LIST = (
    STAMPS
    + r"""
for folder in "${1%/*}" "$1" "$1/member" "$1/member/snap" "$2"; do
    [ ! -d "$folder" ] || [ -x "$folder" ] || { echo "$folder: Permission denied" >&2; exit 1; }
done
for file in "$1"/member/snap/* "$2"/*.wal; do
    [ -f "$file" ] || continue
    size=$(stat -L -c %s -- "$file" 2>/dev/null || stat -L -f %z -- "$file") || exit
    printf 'size\0%s\0path\0%s\0' "$size" "$file"
done
[ ! -d "$2" ] || stamps "$1"/member/snap/* "$2"/*.wal
"""
)

# The same arguments. Prints the name of the copy, or the KiB that are lacking, or nothing if there
# is no data. The leader may send its database afterwards, which needs room too. The copy is named
# after its WAL, so a start that fails again and again leaves only one.
KEEP_COPY = rf"""
set -eu
umask 077
snap=$1/member/snap wal=$2 new=$1/member.copying
name={KEPT_COPY}$(cat -- "$wal"/*.wal 2>/dev/null | cksum | cut -d ' ' -f 1)
kept=$1/$name
[ -d "$snap" ] || exit 0
[ ! -e "$kept" ] || {{ echo "$name"; exit 0; }}
rm -rf -- "$new"
used() {{ du -skL -- "$1" 2>/dev/null | cut -f 1; }}
free=$(df -Pk -- "$1" | {{ read -r _ && read -r _ _ _ free _ && echo "$free"; }})
lacking=$((2 * $(used "$snap") + $(used "$wal") + 65536 - free))
[ "$lacking" -le 0 ] || {{ echo "$lacking"; exit 0; }}
mkdir -- "$new"
[ ! -L "$new" ] && cd -- "$new" && [ -O . ] || {{ echo "$new is not ours" >&2; exit 1; }}
mkdir snap wal
for file in "$snap/db" "$snap"/*.snap; do [ ! -f "$file" ] || cp -P -p -- "$file" snap; done
for file in "$wal"/*.wal; do [ ! -f "$file" ] || cp -P -p -- "$file" wal; done
sync -f . 2>/dev/null || sync
mv -- "$new" "$kept"
sync -f . 2>/dev/null || sync
echo "$name"
"""

# $1 a directory. Prints the same as LIST.
SNAPSHOTS = r"""
[ ! -d "$1" ] || [ -r "$1" ] || { echo "$1: Permission denied" >&2; exit 1; }
for file in "$1"/*; do
    [ ! -f "$file" ] || [ -L "$file" ] || printf 'size\0%s\0path\0%s\0' "$(stat -c %s -- "$file")" "$file"
done
"""

# $1 a file, $2 a block, $3 the bytes from there to its end. Says so if all are zeros.
ONLY_ZEROS = rf"""
! cmp -s -n "$3" -i $(($2 * {BLOCK})):0 -- "$1" /dev/zero 2>/dev/null || {{ echo zeros; exit 0; }}
rest=$(dd if="$1" bs={BLOCK} skip="$2" 2>/dev/null | cksum 2>/dev/null) || exit 0
[ -z "$rest" ] || [ "$rest" != "$(head -c "$3" /dev/zero | cksum)" ] || echo zeros
"""


async def download(run: RunScript, path: str, size: int, into: Path) -> None:
    """Copy a file. The end that etcd has allocated, but not written, is not transferred."""
    piece, doing = b"", f"reading {path}"
    with writing(into), created(into) as copy:
        for offset in (0, *range(HEAD, size, PIECE)):
            block = str(offset // BLOCK)
            may_be_unused = path.endswith(".wal") or size - offset <= MOST_UNUSED
            may_have_ended = may_be_unused and piece.endswith(bytes(BLOCK))
            rest = (path, block, str(size - offset))
            if may_have_ended and await run(doing, ONLY_ZEROS, *rest) == b"zeros\n":
                copy.truncate(size)
                return
            length = PIECE if offset else HEAD
            piece = await run(doing, READ_BLOCKS, path, block, str(length // BLOCK))
            copy.write(piece)


def listed_files(output: bytes) -> tuple[ListedFile, ...]:
    """Raise ValueError if this is not the output of LIST."""
    said = answers(output)
    pairs = zip(said["path"], said["size"], strict=True)
    files = [ListedFile(path, int(size), 0, "", stat.S_IFREG, 0.0) for path, size in pairs]
    return with_stamps(files, said)
