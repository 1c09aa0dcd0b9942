set -eu
umask 077
user=$1 data=$2 unit=$3 folders=$4 entered=''
shift 4

make_folders() {
    count=$1
    while [ "$count" -gt 0 ]; do
        shift
        count=$((count - 1))
        make_folder "$1"
    done
}
sync_folders() {
    left=$1 rest=$(($# - 1 - $1))
    shift
    while [ "$left" -gt 0 ]; do
        folder=$1
        shift
        set -- "$@" "$folder"
        left=$((left - 1))
    done
    shift "$rest"
    sync -- "$@"
}
# Changes to the folder of the file $1, unless the previous file was in it too.
go_beside() { [ "$entered" = "${1%/*}/" ] || { go_to "${1%/*}" && entered=${1%/*}/; }; }
# $1 the owner. Changes only the open file, because the folder's owner could put a link in its place.
fill() {
    [ -f /proc/self/fd/4 ] && chmod "${line%% *}" /proc/self/fd/4 && printf %b "${line#* }" >&4 || return
    [ "$1" = root ] || chown -- "$(with_group "$1")" /proc/self/fd/4
}
# One `sync` for all files, because starting processes takes most of the time.
receive() {
    set -C
    shift "$folders"
    words=$#
    while [ "$words" -gt 0 ]; do
        IFS= read -r line || { echo "$2 was not received completely" >&2; exit 1; }
        go_beside "$3" || exit
        name=./${3##*/}
        if [ -e "$name" ] || [ -L "$name" ]; then rm -f -- "$name"; fi # of an interrupted run
        fill "$1" 4>"$name" || { echo "$2 could not be written" >&2; exit 1; }
        beside=$3
        shift 3
        set -- "$@" "$beside"
        words=$((words - 3))
    done
    sync -- "$@"
}
# With relative names, because etcd's user may own a directory above, and could replace it by a link between the two steps.
take_place() {
    shift "$folders"
    while [ "$#" -gt 0 ]; do
        go_beside "$2" && mv -fT -- "./${3##*/}" "./${2##*/}" || exit
        relabel . "./${2##*/}"
        shift 3
    done
}

# Settings of others that would start another etcd than the new unit. systemd only reads files that end with .conf.
keep_drop_ins() {
    for setting in "/etc/systemd/system/$unit.d"/*.conf; do
        if grep -qsE "$replaced" -- "$setting"; then
            keep "$setting"
            sync -- "${setting%/*}"
        fi
    done
}
# Whether the unit already runs this member: it is restarted later, after the leadership was moved.
is_own() {
    main=$(systemctl show --value -p MainPID -- "$unit")
    [ -n "$data" ] && readlink "/proc/$main/fd/"* 2>/dev/null | grep -qxF "$(readlink -f -- "$data")/member/snap/db"
}

make_user "$user"
[ -z "$data" ] || make_data_directory "$data" "$user"
make_folders "$folders" "$@"
(receive "$@")
require_lock
if [ -n "$unit" ]; then
    # A unit with this name from a package may be running, with its own data.
    case $(systemctl show --value -p FragmentPath -- "$unit") in
    '' | /etc/systemd/system/*) ;;
    *) is_own || systemctl stop -- "$unit" ;;
    esac
    # A unit that a person has written is kept under another name.
    place=/etc/systemd/system/$unit
    if ! grep -qs '^# Written by etcdpilot' -- "$place"; then
        [ ! -f "$place" ] || keep "$place"
        keep_drop_ins
    fi
fi
(take_place "$@")
sync_folders "$folders" "$@"
[ -z "$unit" ] || systemctl daemon-reload
