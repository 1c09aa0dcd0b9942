"""Scripts for a member whose WAL is not in its data directory (`wal-dir`).

A member counts as having data while its WAL is in place. So the WAL is the last to be set aside,
and the last to arrive. etcd creates the directory beside its place, deletes what is there, and
renames it. So it must be able to write to the directory above, and nothing is kept inside.
"""

from etcdpilot.hosts.scripts.write_files import BESIDE, GO_TO, MAKE_USER

MAKE_PARENT = r"""
make_parent() {
    parent=$(dirname -- "$1")
    [ -d "$parent" ] || { make_folder "$parent" && give_away "$parent" "$2"; }
}
"""

# $1 the directory, $2 its owner.
PREPARE = MAKE_USER + GO_TO + MAKE_PARENT + 'make_user "$2" && make_parent "$1" "$2"'

# $1 the directory. Asked before the data is touched.
REQUIRE_MOVABLE = r"""
[ ! -L "$1" ] || {
    echo "$1 is a link, which etcd would replace by a directory. Set paths.wal to $(readlink -f -- "$1")." >&2
    exit 1
}
[ ! -d "$1" ] || [ "$(stat -c %d -- "$1")" = "$(stat -c %d -- "$1/..")" ] || {
    echo "$1 is a mount point, in which etcd cannot create a new WAL." \
        "Mount the disk one directory higher, unless that would hide other files, such as the data." >&2
    exit 1
}
"""

# $1 the data directory, $2 the directory of the WAL, $3 its owner. Copies the restored WAL to its
# disk, before the data is put in its place.
STAGE = (
    BESIDE
    + MAKE_PARENT
    + r"""
set -eu
umask 077
ready=$(beside "$1")/ready
[ -d "$ready/member/wal" ] || exit 0
make_parent "$2" "$3"
go_to "$(dirname -- "$2")"
rm -rf -- "./${2##*/}.restoring"
mkdir -- "./${2##*/}.restoring"
go_into_own "$2.restoring"
cp -- "$ready"/member/wal/*.wal .
chown -R -- "$(with_group "$3")" .
sync -f .
go_into_own "$ready"
mv -T -- member/wal wal
"""
)

# $1 the directory of the WAL.
PLACE = (
    GO_TO
    + r"""
set -eu
go_to "$(dirname -- "$1")"
name=./${1##*/}
[ -e "$name.restoring" ] || exit 0
mv -T -- "$name.restoring" "$name"
sync -f .
"""
)
