"""Moves the data of a stopped member to another path of its host. If that is on another disk, the
data is copied, and the original is renamed."""

from etcdpilot.hosts.scripts.write_files import GO_TO, LABEL, MAKE_USER

# $1 the old directory, $2 the new one. Fails if the new one is on another disk that is too small.
# Copies that an interrupted run has left there are replaced.
REQUIRE_SPACE = r"""
place=$2
until [ -e "$place" ]; do place=$(dirname -- "$place"); done
[ -e "$1/member" ] && [ "$(stat -L -c %d -- "$1/member")" != "$(stat -L -c %d -- "$place")" ] || exit 0
needed=$(du -sk -- "$1/member" 2>/dev/null | cut -f 1)
free=$(stat -f -c '%a %S' -- "$place")
free=$((${free% *} * ${free#* } / 1024))
for copy in "$2"/member.cop*; do
    [ ! -e "$copy" ] || free=$((free + $(du -sk -- "$copy" | cut -f 1)))
done
[ "$needed" -lt "$free" ] || {
    echo "there is not enough space in $2: $((needed >> 10)) MiB are needed, $((free >> 10)) MiB are free" >&2
    exit 1
}
"""

# $1 the old directory, $2 the new one, $3 the stamp, $4 its owner. Only `member` inside is moved,
# because the directories can be mount points. After an interruption it continues: once the old data
# has been renamed, `member.copied` is complete and current.
MOVE_DATA = (
    MAKE_USER
    + GO_TO
    + LABEL
    + r"""
set -eu
old=$1/member new=$2/member aside=$1/member.$3
if [ -e "$new" ]; then
    [ ! -e "$old" ] || { echo "there is data in $1 and in $2" >&2; exit 1; }
    exit 0
fi
[ -e "$old" ] || [ -e "$new.copied" ] || { echo "there is no data in $1" >&2; exit 1; }
make_user "$4"
take_over() { # data that was written by a service with another user
    [ "$(stat -c %u -- "$1")" = "$(id -u -- "$2")" ] || chown -h -R -- "$(with_group "$2")" "$1"
}
if [ ! -d "$2" ]; then
    (umask 022 && mkdir -p -- "$(dirname -- "$2")" && mkdir -m 0700 -- "$2")
fi
if [ -e "$old" ] && [ "$(stat -c %d -- "$old")" = "$(stat -L -c %d -- "$2")" ]; then
    give_away "$2" "$4"
    go_to "$2"
    take_over "$old" "$4"
    mv -T -- "$old" member
else
    give_away "$2" root # so that etcd's user cannot create a link where root writes
    go_into_own "$2"
    if [ -e "$old" ]; then # copy again: the member may have run since an earlier copy
        rm -rf -- member.copying.* member.copied
        cp -a -- "$old" "member.copying.$$" || { rm -rf -- "member.copying.$$"; exit 1; }
        sync
        require_lock
        mv -T -- "member.copying.$$" member.copied
        sync -- . # before the old data gets another name
        mv -T -- "$old" "$aside"
    fi
    take_over member.copied "$4"
    give_away "$2" "$4"
    mv -T -- member.copied member
fi
relabel -R .
sync -- "$1" "$2"
"""
)
