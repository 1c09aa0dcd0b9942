"""Stages and swaps the data of our own members, with the scripts of `member_data.py`.

Their directories are ours, so the old one is renamed as a whole, and so is the new one. It waits in
`<data>.restoring/ready`, with its mark. If the data directory is a mount point, a link or a home,
it waits in `member.restoring` inside.
"""

from collections.abc import Iterable

from msgspec import Struct

from etcdpilot.hosts.data_directory.member_data import APPEND, PLACES, SEAL, bundled
from etcdpilot.hosts.data_directory.new_files import new_files
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.write_files import BESIDE, LABEL, MAKE_USER
from etcdpilot.model.reports.disk_room import NEW_WAL, SEGMENT
from etcdpilot.model.reports.progress import REPORT_EVERY, DownloadProgress, reported
from etcdpilot.model.staged_data import NewMemberData

# On a host, root runs the scripts, and trusts no directory in which etcd's user can create links.
# A local member has no user of its own, and its machine may lack GNU's tools.
OWN_PLACES = (
    PLACES
    + BESIDE
    + MAKE_USER
    + LABEL
    + r"""
if [ -n "$user" ]; then
    enter() { go_into_own "$new"; }
    make_data() { make_user "$user" && (umask 022 && mkdir -p -- "$(dirname -- "$new")"); }
else
    make_data() { :; }
    stays() { [ -L "$1" ] && [ -d "$1" ]; }
    require_lock() { :; }
    size_of() { wc -c <"$1"; }
    mv() { [ "$1" != -T ] || shift; command mv "$@"; }
fi
new=$(beside "$data")
read_input() { cat; } # head copies in small pieces
is_ready() { [ "$(cat -- "$new/ready/mark" 2>/dev/null)" = "$1" ]; }
discard() ( # the mark goes first, so that a part is never taken for the whole
    [ -e "$new" ] || exit 0
    enter
    [ ! -e ready/mark ] || { rm -- ready/mark; sync -- ready; }
    rm -rf -- "$new"
)
"""
)

# $1 the size of the database, $2 the mark. Prints a word if that data is ready. After a lost
# connection, the next run may begin before this one has ended, so the trap takes no other's file.
RECEIVE = (
    rf"""
! is_ready "$2" || {{ echo ready; exit 0; }}
discard
make_data
mkdir -p -- "$new"
enter
trap 'rm -f db; rmdir -- "$new" 2>/dev/null || :' EXIT
trap 'exit 1' HUP INT TERM PIPE
free=$(df -Pk . | {{ read -r _ && read -r _ _ _ free _ && echo "$free"; }})
needed=$((($1 + {NEW_WAL}) >> 10)) # the disk may have filled since the plan
if [ "$free" -lt "$needed" ]; then
    echo "there is not enough space next to $data: $((needed >> 10)) MiB are needed, $((free >> 10)) MiB are free" >&2
    exit 1
fi
set -- db "$1" "$1"
"""
    + APPEND
    + "trap - EXIT\n"
)

# $1 the size of the database, then the arguments of SEAL.
MAKE_READY = (
    r"""
size=$1
shift
"""
    + SEAL
    + rf"""
[ "$(size_of db)" -eq "$size" ] || {{ echo "the database was not received completely" >&2; exit 1; }}
for each in *.wal; do # as etcd allocates it
    fallocate -l {SEGMENT} "./$each" 2>/dev/null || dd if=/dev/null of="$each" bs=1 seek={SEGMENT}
done
mkdir -p work/member/snap work/member/wal
mv -- *.wal work/member/wal
for each in db *.snap; do [ ! -e "$each" ] || mv -- "$each" work/member/snap; done
mv mark work
[ "${{user:-root}}" = root ] || chown -R -- "$(with_group "$user")" work/member
sync -- work/member/*/* work/member/* work/member work
require_lock
mv -T work ready
sync -- .
"""
)

# $1 the mark.
MOVE_IN = r"""
[ -e "$new/ready" ] || [ ! -e "$data/member" ] || exit 0
is_ready "$1" && enter && [ "$(cat ready/mark)" = "$1" ] ||
    { echo "the restored data next to $data is missing" >&2; exit 1; }
[ ! -e "$data/member" ] || { echo "$data still contains other data" >&2; exit 1; }
[ -d "$data" ] || mkdir -m 0700 -- "$data"
[ -z "$user" ] || give_away "$data" "$user"
mv -T -- ready/member "$data/member"
if [ -n "$user" ]; then
    relabel -R "$data"
    sync -f -- "$data"
else
    sync -- "$data" "$data/.." # the whole disk of a laptop may take long
fi
rm -rf -- "$new"
"""
DISCARD = "discard"


class OwnData(Struct, frozen=True):
    """Is the part of a driver's `DataPlace` that writes. Its shell must take a stream."""

    run_script: RunScript
    data: str
    user: str  # of its service; empty for a local member

    async def run(
        self, doing: str, script: str, *arguments: str, stdin: Iterable[bytes] = ()
    ) -> bytes:
        places = (self.data, f"{self.data}/member/wal", self.user, "", "")
        return await self.run_script(doing, OWN_PLACES + script, *places, *arguments, stdin=stdin)

    async def stage(self, new: NewMemberData) -> None:
        doing = "restoring the snapshot"
        async with new_files(new) as files:
            pieces, size = files.database.pieces(), files.database.size
            if size > REPORT_EVERY:
                pieces = reported(pieces, DownloadProgress(f"snapshot to {new.name}", 0, size))
            if await self.run(doing, RECEIVE, str(size), new.mark, stdin=pieces):
                return
        sizes, bundle = bundled(files.small)
        await self.run(doing, MAKE_READY, str(size), new.stamp, *sizes, stdin=(bundle,))

    async def swap(self, mark: str) -> None:
        await self.run("moving the restored data to its data directory", MOVE_IN, mark)

    async def clear(self) -> None:
        await self.run("deleting the unpacked snapshot", DISCARD)
