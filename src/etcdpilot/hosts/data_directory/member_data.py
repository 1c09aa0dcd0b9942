"""Reads and replaces the data of a member that somebody else runs. Every script can be repeated.

Only etcd's own files move, so the directories keep their owners, modes and mounts. Meanwhile, a
directory with the name of a WAL file blocks the member: etcd neither starts empty beside it, nor
can it open it.
"""

import os
import posixpath
import stat
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from functools import partial
from io import BytesIO
from itertools import batched
from pathlib import Path
from typing import BinaryIO

from msgspec import Struct

from etcdpilot.hosts.data_directory.copy_scripts import PIECE, download
from etcdpilot.hosts.data_directory.data_download import KEPT
from etcdpilot.hosts.data_directory.data_mirror import DataMirror
from etcdpilot.hosts.data_directory.deleted_files import keep_open_files
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.file_stamps import STAMPS, with_stamps
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.libs.snapshot import patches
from etcdpilot.model.reports.starts import ListedFile, MemberLocation
from etcdpilot.model.staged_data import NewMemberData, SwapState
from etcdpilot.model.state.rebuild_record import JOIN_MARK, REBUILD_FILE, WrittenCluster

PATIENCE = 600.0
BLOCKER = "ffffffffffffffff-0000000000000000.wal"  # as in PLACES
STAGING = "member.repair"  # likewise

# $1 the data directory, $2 that of the WAL, $3 the user, $4 the volume of Bitnami's image,
# $5 its engine. There, old scripts fail if they find a `member_id` that they have not written.
PLACES = r"""
set -eu
umask 077
data=$1 wal=$2 user=$3 volume=$4 engine=$5 snap=$1/member/snap new=${4:-$1}/member.repair old=''
blocker=$wal/ffffffffffffffff-0000000000000000.wal
shift 5
tell_chart() { [ -z "$volume" ] || { echo "$1" >"$data/member_id" && rm -f -- "$volume/member_removal.log"; }; }
[ -z "$engine" ] || [ -e "$data/member_id" ] || tell_chart() { :; }
enter() { [ ! -L "$new" ] && cd -- "$new" && [ -O . ] || { echo "$new is not ours" >&2; exit 1; }; }
give() { # systemd's DynamicUser has no name while its service is stopped
    chown -h --reference "$data/" -- "$1" 2>/dev/null || [ -n "$user" ] || return
    [ -z "$user" ] || chown -h -- "$user" "$1" || ! id -- "$user" >/dev/null
}
make_data() { # it may be a link whose target is gone, or the directory in which the unit starts
    [ ! -d "$data" ] || return 0
    real=$(readlink -m -- "$data")
    (umask 022 && mkdir -p -- "$real")
    [ -z "$user" ] || { give "$real" && chmod 700 -- "$real"; }
    [ -n "$engine" ] || restorecon -- "$real" >/dev/null 2>&1 || :
}
say_old() { for each in "$old"/*/*; do [ ! -f "$each" ] || { printf %s "$old"; return; }; done; }
size_of() { stat -c %s -- "$1"; }
read_input() { head -c "$1"; } # in a pod, the input has no end
is_done() { [ -e moved ] && [ ! -e "$blocker" ] && [ ! -e blocked ]; }
block() {
    for each in "$data/member" "$snap" "$wal"; do
        [ -d "$each" ] || { (umask 022 && mkdir -p -- "${each%/*}") && mkdir -- "$each" && give "$each"; } || exit 1
    done
    mkdir -p -- "$blocker" && sync -f -- "$wal"
}
"""
LOOK = (
    STAMPS
    + r"""
for each in stamp mark written; do printf '%s\0' "$each" "$(cat -- "$new/$each" 2>/dev/null)"; done
[ ! -e "$blocker" ] && [ ! -e "$new/blocked" ] || printf 'blocked\0\0'
[ ! -s "$new/stamp" ] || [ ! -e "${volume:-$data}/member.$(cat -- "$new/stamp")" ] || printf 'moving\0\0'
[ ! -e "$blocker" ] || printf 'blocker\0\0'
[ ! -e "$new/moved" ] || printf 'moved\0\0'
for each in "$snap"/* "$wal"/*.wal; do
    [ ! -f "$each" ] || stat -L --printf 'file\0%s %.9Y %n\0' -- "$each"
done
stamps "$snap"/* "$wal"/*.wal
"""
)
CLEAR = 'rm -rf -- "$blocker" "$new/stamp" && rm -rf -- "$new"'
# $1 the name of a file, $2 the size of its next piece, $3 its size with that. A start script may
# have emptied the directory since the piece before.
APPEND = r"""
make_data && mkdir -p -- "$new" && enter || exit 1
[ "$2" != "$3" ] || rm -f -- "$1"
read_input "$2" >>"$1"
[ "$(size_of "$1")" -eq "$3" ] || { echo "$1 was not received completely" >&2; exit 1; }
"""
# $1 the directory with the database of a kept copy, $2 that with its WAL.
COPY_KEPT = r"""
mkdir -p -- "$new" && enter
for each in "$1/db" "$1"/*.snap "$1"/*.snap.db "$2"/*.wal; do [ ! -f "$each" ] || cp -- "$each" .; done
"""
# $1 the stamp, $2 the size of the input, then the name and size of each small file in it.
# The stamp says that all files are complete, so it comes last.
SEAL = r"""
enter
stamp=$1 at=0
head -c "$2" >bundle
[ "$(size_of bundle)" -eq "$2" ]
shift 2
while [ $# != 0 ]; do
    said=$(dd if=bundle of="$1" bs=1 skip=$at count="$2" 2>&1) || { echo "$said" >&2; exit 1; }
    at=$((at + $2))
    shift 2
done
printf %s "$stamp" >bundle
sync -- ./* . ..
mv bundle stamp
sync -- .
"""
BLOCK_STARTS = r"""
enter
! is_done || exit 0
block
[ -z "$volume" ] || { touch blocked && sync -f .; } # the script may delete the blocker with the data
"""
# $1 the mark of the staged files. Prints the place of the old ones, if there were any.
SWAP = r"""
enter
[ "$(cat mark 2>/dev/null || cat stamp)" = "$1" ] || { echo "the new data next to $data is missing" >&2; exit 1; }
put() { [ -n "$volume" ] && ln -fT -- "$@" || mv -fT -- "$@"; } # a link outlasts the script's deletion
old=${volume:-$data}/member.$(cat stamp)
! is_done || { say_old; exit 0; }
if [ ! -e moved ]; then
    if [ ! -e "$old" ]; then
        for each in *.wal; do # as etcd allocates it
            [ "$(stat -c %s -- "$each")" -ge 64000000 ] || truncate -s 64000000 -- "$each"
        done
        for each in db *.snap *.snap.db *.wal; do
            [ -e "$each" ] || continue
            chown --reference "$snap" -- "$each"
            [ ! -f "$snap/db" ] || chmod --reference "$snap/db" -- "$each"
        done
    fi
    mkdir -p -- "$old/snap" "$old/wal"
    # A start in the meantime may have created an empty database.
    for each in "$snap/db" "$snap"/*.snap "$snap"/*.snap.db; do
        [ -f "$each" ] || continue
        name=${each##*/} # its size shows an interrupted move from another file system
        [ -s "$name.size" ] || stat -c %s -- "$each" >"$name.size"
        [ "$(stat -c %s -- "$old/snap/$name" 2>/dev/null)" = "$(cat "$name.size")" ] || mv -f -- "$each" "$old/snap"
    done
    for each in "$wal"/*.wal; do [ ! -f "$each" ] || mv -- "$each" "$old/wal"; done
    chown -h --reference "$snap" -- "$old/snap" "$old/wal" "$old"
    sync -f -- . "$wal" && touch moved && sync -f .
fi
for each in db *.snap *.snap.db; do [ ! -e "$each" ] || put "$each" "$snap/$each"; done
for each in *.wal; do [ ! -e "$each" ] || put "$each" "$wal/$each"; done
[ ! -e id ] || tell_chart "$(cat id)"
[ ! -e record ] || { chown --reference "$snap" record && put record "$data/member/@RECORD@"; }
touch -- "$data/member" && sync -f -- . "$wal"
rmdir -- "$blocker" && rm -f blocked && sync -f -- . "$wal" || exit 1
say_old
""".replace("@RECORD@", REBUILD_FILE)
# $1 ends the names of the old files. A link or a mount point stays, and only its content moves.
VACATE = r"""
make_data
rm -rf -- "$new" # beside the blocker, the files of a killed rebuild would look like a begun one
stamp=$1
set -- "$wal"/*.wal
[ "$*" != "$blocker" ] || exit 0
[ ! -e "$data/member.$stamp" ] || stamp=$stamp.$(date +%s%N)
old=$data/member.$stamp
is_plain() { [ ! -L "$1" ] && ! mountpoint -q -- "$1"; }
empty() {
    for each in "$1"/*; do
        [ ! -f "$each" ] || { mkdir -p -- "$2" && [ ! -L "$old" ] && mv -- "$each" "$2"; } || exit 1
    done
}
if [ -d "$data/member" ] && is_plain "$data/member" && is_plain "$snap" && is_plain "$data/member/wal"; then
    mv -T -- "$data/member" "$old"
fi
empty "$snap" "$old/snap"
if [ -d "$wal" ] && [ "$wal" != "$data/member/wal" ] && is_plain "$wal"; then
    mv -T -- "$wal" "$wal.$stamp"
fi
empty "$wal" "$old/wal"
block
"""
# $1 the place for the old data.
SET_ASIDE = r"""
make_data && rm -rf -- "$new" && mkdir -p -- "$new"
enter && mkdir -p member/snap "member/wal/${blocker##*/}"
owner=$(stat -c %u:%g -- "$data/member" 2>/dev/null) || owner=${user:-$(stat -L -c %u:%g -- "$data")}
[ -z "$engine" ] || chown -hR -- "$owner" member
tell_chart 0
[ ! -e "$data/member" ] || mv -T -- "$data/member" "$1"
mv -T -- member "$data/member"
"""
# Prints the newest place of old data, if it has files. A repeated SET_ASIDE moves only the blocker.
LAST_KEPT = r"""
for each in "${volume:-$data}"/member.aside-*; do
    set -- "$each"/wal/*.wal
    [ "$*" = "$each/wal/${blocker##*/}" ] || old=$each
done
[ -z "$old" ] || say_old
"""
# $1 the new member ID.
BEGIN_ANEW = r"""
[ -d "$blocker" ] || { rm -rf -- "$new"; exit 0; }
enter && truncate -s 64000000 log
: >mark
[ "$(id -u)" != 0 ] || chown --reference "$wal" log mark
mv -T -- mark "$data/member/@MARK@$1"
mv -- log "$wal/0000000000000000-0000000000000000.wal"
tell_chart "$1" && sync -f -- . "$wal" && rmdir -- "$blocker" "$new" && echo begun
""".replace("@MARK@", JOIN_MARK)


def new_stamp() -> str:
    return f"aside-{datetime.now(UTC):%Y%m%dT%H%M%S.%f}Z"


def parse_data_file(line: str) -> ListedFile:
    size, _, path = line.split(" ", 2)
    return ListedFile(path, int(size), 0, "", stat.S_IFREG, 0.0)


def bundled(small_files: Mapping[str, bytes]) -> tuple[list[str], bytes]:
    """Return the arguments of SEAL after the stamp, and its input."""
    bundle = b"".join(small_files.values())
    sizes = [str(len(bundle))]
    for name, content in small_files.items():
        sizes += (name, str(len(content)))
    return sizes, bundle


class MemberData(Struct, frozen=True):
    """Is a `DataPlace` that needs only a shell beside the data. The methods raise HostFailed."""

    run_script: RunScript
    place: MemberLocation
    bitnami_volume: str = ""  # has the old data, because the script empties the data directory
    mirror: DataMirror | None = None  # if its data may be copied more than once

    def aside(self, stamp: str) -> str:
        return f"{self.bitnami_volume or self.place.data}/member.{stamp}"

    async def set_aside(self) -> str:
        """Rename the data on a volume, and block its starts. Return where it is, if it had files.

        After an interruption, that is the place to which the earlier run has moved it.
        """
        before, aside = await self.look(), self.aside(new_stamp())
        await self.run("blocking", SET_ASIDE, aside)
        if before.has_blocker:
            return os.fsdecode(await self.run("reading", LAST_KEPT))
        return aside if before.files else ""

    async def begin_anew(self, member_id: int, wal: bytes) -> bool:
        """End the block of SET_ASIDE or VACATE. Return False if it is gone already."""
        await self.run("cleaning", 'rm -rf -- "$new"')
        await self.send("log", BytesIO(wal))
        return bool(await self.run("replacing the data in", BEGIN_ANEW, f"{member_id:x}"))

    def member_location(self) -> MemberLocation:
        return self.place

    async def run(self, doing: str, script: str, *arguments: str, stdin: bytes = b"") -> bytes:
        places = (self.place.data, self.place.wal, self.place.user, self.bitnami_volume)
        words = (PLACES + script, *places, "".join(self.place.log.container[:1]), *arguments)
        doing = f"{doing} {self.place.data}"
        return await self.run_script(doing, *words, stdin=stdin, seconds=PATIENCE)

    async def look(self) -> SwapState:
        said = answers(await self.run("reading", LOOK))
        has_begun = bool(said["stamp"][0] and (said["blocked"] or said["moved"]))
        is_done = has_begun and not said["blocked"]
        cluster_id, _, revision = said.first("written").partition(" ")
        written = WrittenCluster(cluster_id, int(revision)) if revision.isdecimal() else None
        return SwapState(
            tuple(said["file"]),
            said["stamp"][0],
            has_begun,
            is_done,
            written,
            bool(said["moving"] or said["moved"]),
            bool(said["blocker"]),
            with_stamps(map(parse_data_file, said["file"]), said),
            said["stamp"][0] and (said.first("mark") or said["stamp"][0]),
        )

    async def fetch(self, into: Path, *, only_last_wal: bool = False) -> None:
        for file in (await self.look()).listed:
            folder = "wal" if file.path.endswith(".wal") else "snap"
            name = f"member/{folder}/{posixpath.basename(file.path)}"
            if not KEPT.fullmatch(name) or (only_last_wal and folder != "wal"):
                continue
            if self.mirror:
                await self.mirror.copy(self.run_script, file, into / name)
            else:
                await download(self.run_script, file.path, file.size, into / name)

    async def keep_open_files(self, pid: int) -> str:
        """Copy the deleted files of its process to where old data goes. Return that place."""
        run, stamp = partial(self.run_script, seconds=PATIENCE), f"{new_stamp()}-rescued"
        volume = self.bitnami_volume or self.place.data
        return await keep_open_files(run, self.place.name, pid, volume, stamp, inside=True)

    async def stage(self, new: NewMemberData) -> None:
        from etcdpilot.hosts.data_directory.new_files import new_files

        await self.clear()
        async with new_files(new) as files:
            # The shell of a pod or a container takes no stream.
            batches = batched(files.database.pieces(), PIECE // patches.PIECE, strict=False)
            await self.append("db", map(b"".join, batches))
        await self.seal(files.small, new.stamp)

    async def block(self) -> None:
        await self.run("blocking", BLOCK_STARTS)

    async def swap(self, mark: str) -> str:
        return os.fsdecode(await self.run("replacing the data in", SWAP, mark))

    async def clear(self) -> None:
        await self.run("cleaning", CLEAR)

    async def stage_kept(
        self, snap: Path, wal: Path, member_id: int, written: WrittenCluster, stamp: str
    ) -> None:
        """Stage the files of a kept copy on the same machine. `stamp` is also their mark."""
        await self.run("writing to", COPY_KEPT, str(snap.absolute()), str(wal.absolute()))
        cluster = f"{written.cluster_id} {written.revision}"
        await self.seal({"id": b"%x" % member_id, "written": cluster.encode()}, stamp)

    async def seal(self, small_files: Mapping[str, bytes], stamp: str) -> None:
        """Add the small files to those that wait beside the data, and mark all as complete."""
        sizes, bundle = bundled(small_files)
        await self.run("writing to", SEAL, stamp, *sizes, stdin=bundle)

    async def send(self, name: str, content: BinaryIO) -> None:
        await self.append(name, iter(partial(content.read, PIECE), b""))
        await self.run("writing to", 'sync -f -- "$new"')

    async def append(self, name: str, pieces: Iterable[bytes]) -> None:
        size = 0
        for piece in pieces:
            size += len(piece)
            await self.run("writing to", APPEND, name, str(len(piece)), str(size), stdin=piece)
