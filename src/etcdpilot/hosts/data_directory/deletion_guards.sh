set -u
copy=$1 parts=$2 expected=$3
shift 3
say() { printf '%s\0%s\0' "$1" "$2"; }
hold() { say hold "$1"; exit 9; }
hex='[0-9a-f][0-9a-f][0-9a-f][0-9a-f]' && hex=$hex$hex$hex$hex

enter() { cd -P -- "$1/" && [ "$(pwd -P)" = "${1:-/}" ] || { echo "$1 has moved" >&2; exit 1; }; }
for_parts() { printf '%s\n' "$parts" | while IFS= read -r part; do [ -z "$part" ] || "$@" || exit; done; }

# $1 a kind of files, then a command. Runs it for each such file of $part, in its directory.
of_kind() {
    kind=$1 && shift
    if [ -f "$part" ] && [ ! -L "$part" ]; then
        case $kind:$part in database:*.wal) ;; log:*.wal | database:*) enter "${part%/*}" && "$@" "./${part##*/}" ;; esac
    elif [ -d "$part" ]; then
        enter "$part"
        case $kind in
        temporary) names="tmp[0-9]*[0-9] db.tmp db.tmp.*[0-9] [01].tmp $hex-$hex.*.broken" ;;
        database) names="db $hex.snap.db $hex-$hex.snap" ;;
        log) names="$hex-$hex.wal" ;;
        esac
        for file in $names; do [ ! -f "$file" ] || [ -L "$file" ] || "$@" "./$file" || exit; done
    fi
}
for_files() { for each in temporary database log; do for_parts of_kind "$each" "$@" || return; done; }
inodes() { stat -L -c %d:%i -- "$@" 2>/dev/null; }
inodes / >/dev/null || inodes() { stat -L -f %d:%i -- "$@" 2>/dev/null; }
describe() { stat -c '%i %s %y' -- "$1" 2>/dev/null || stat -f '%i %z %m' -- "$1"; }
has_own() { while read -r inode; do case $own in *" $inode "*) return 0 ;; esac; done; return 1; }
open_inodes() {
    for open in /proc/[0-9]*/fd/*; do
        [ ! -f "$open" ] || set -- "$@" "$open"
        [ $# -lt 200 ] || { inodes "$@"; set --; }
    done
    [ $# = 0 ] || inodes "$@"
}
require_unlocked() { # bbolt's lock also shows the processes that /proc hides
    if [ ! -d /proc/self ]; then
        [ -z "$(lsof -t -- "$1" 2>/dev/null)" ] || hold open
    elif command -v flock >/dev/null && [ -r "$1" ]; then
        flock -sn 8 8<"$1" 2>/dev/null || [ $? != 1 ] || hold open
    fi
}
inode_of_part() { inodes "$part" || :; }
guard() {
    own=$(for_files inodes && for_parts inode_of_part) || exit
    # shellcheck disable=SC2046,SC2086,SC2116 # it joins lines of numbers with spaces
    own=" $(echo $own $(inodes "$copy" "$copy/member")) "
    while [ $# -gt 0 ]; do
        snap=$1/member/snap
        ! inodes "$1" "$1/member" "$snap" "$snap/db" "$snap"/*.snap "$2" "$2"/*.wal | has_own || hold live
        shift 2
    done
    [ "member.$(cat -- "${copy%/*}/member.repair/stamp" 2>/dev/null)" != "${copy##*/}" ] || hold rebuild
    ! open_inodes | has_own || hold open
    for_parts of_kind database require_unlocked || exit
    fingerprint=files:$(for_files describe) || exit
    [ "${expected:-$fingerprint}" = "$fingerprint" ] || hold changed
    say fingerprint "$fingerprint"
}
(guard "$@") || { [ $? = 9 ]; exit; }
