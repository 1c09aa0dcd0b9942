"""The script with which a member's host takes snapshots, and deletes old ones.

Its invariants: nothing counts as a snapshot before it is checked, the newest sound one is never
deleted, and no run takes space from the last tenth of the disk.
"""

# It needs sh, coreutils, sed, flock and etcdctl. Values are arguments of the script, so a shell
# never interprets them. It leaves room for a restore by hand, that of `Filling.UPLOAD`.
SCRIPT = r"""#!/bin/sh
# Written by etcdpilot. Saves a snapshot of this member, and checks it with the SHA-256 that etcd writes at its end:
# backup.sh DIRECTORY KEEP NAME ETCDCTL OPTION...
# X.db is complete if X.db.sha256 exists, which is written last. X.db.json has its cluster ID and its revision.
# The newest KEEP snapshots are kept. If KEEP is COUNT/SECONDS/MONTHS, the newest of each of COUNT periods and of MONTHS
# months is kept, all of the last hour, and the oldest until there are COUNT periods.
# A tenth of the disk stays free, and the room that a restore needs. The oldest snapshots make way for that, but never
# the newest sound one. NAME.last-run says how the last run ended: saved, skipped (exit code 75) or failed (1).
# shellcheck disable=SC2086,SC2231 # DAY is a pattern
set -eu
export LC_ALL=C ETCDCTL_API=3
umask 077
directory=$1 keep=$2 name=$3
shift 3

NEW_WAL=136388608 # two segments, and a margin
DAY='[0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]' # not those of a member whose name begins with this one
outcome=failed reason='the script ended early'
own='' is_inside='' sound=''
trap 'outcome=""; exit 0' TERM # it stops with its member, which is no failure

fail() {
    reason=$1
    printf 'the snapshot was not kept: %s\n' "$reason" >&2
    exit 1
}

skip() {
    outcome=skipped
    reason="$((free >> 20)) MiB are free, but $((($1 >> 20) + 1)) MiB are needed for it, a restore and a tenth of the disk"
    printf 'the snapshot was skipped: %s\n' "$reason" >&2
    exit 75
}

# The outcome always has the same length, and is overwritten in place. So it needs no free space.
finish() {
    [ -z "$is_inside" ] || cd -P ..
    [ -z "$own" ] || rm -rf -- "$own"
    [ -n "$outcome" ] || return 0
    printf '%-511.511s\n' "$(date -u +%Y%m%dT%H%M%SZ) $outcome $reason" |
        dd of="./$name.last-run" conv=notrunc oflag=nofollow,nonblock status=none || :
}

# Prints the names of this member's complete snapshots, the oldest first.
snapshots() {
    for each in "./$name"-${DAY}T*Z.db; do
        [ ! -f "$each" ] || [ ! -f "$each.sha256" ] || printf '%s\n' "$each"
    done
}

discard() {
    rm -f -- "$1.sha256" "$1" "$1.json"
}

# What a run has left that was killed, or whose host lost power.
remove_leftovers() {
    rm -rf -- .etcdpilot-*
    for each in "./$name"-${DAY}T*Z.db "./$name"-${DAY}T*Z.db.json; do
        [ -e "${each%.json}.sha256" ] || rm -f -- "$each"
    done
}

seconds_in_name() {
    stamp=${1##*-}
    stamp=${stamp%%Z*}
    clock=${stamp#*T}
    minute=${clock#??}
    date -u -d "${stamp%T*} ${clock%????}:${minute%??}:${clock#????}" +%s
}

# Reads the names, the newest first. One with a date in the future, or with none, stays and takes no place.
prune() {
    oldest=$1 now=$(date +%s)
    IFS=/ read -r count length months <<END
$keep
END
    places=0 month_places=0 previous='' previous_month=''
    while read -r old; do
        taken=$(seconds_in_name "$old") || continue
        [ "$taken" -le "$now" ] || continue
        period=$(((taken + 3 * 86400) / ${length:-1})) # weeks begin on Monday
        month=${old##*-}
        month=${month%??T*}
        stays=''
        if [ "$places" -lt "$count" ] && { [ "$period" != "$previous" ] || [ "$old" = "$oldest" ]; }; then
            places=$((places + 1)) previous=$period stays=yes
        fi
        if [ "$month_places" -lt "${months:-0}" ] && [ "$month" != "$previous_month" ]; then
            month_places=$((month_places + 1)) previous_month=$month stays=yes
        fi
        [ -z "$length" ] || [ "$((now - taken))" -gt 3600 ] || stays=yes
        [ -n "$stays" ] || [ "$old" = "$sound" ] || discard "$old"
    done
}

# Sets free, tenth, held (by this member's snapshots) and largest (of them), in bytes.
measure() {
    disk=$(stat -f -c '%S %b %a' .)
    read -r block blocks available <<END
$disk
END
    free=$((block * available)) tenth=$((block * ((blocks + 9) / 10))) held=0 largest=0
    set -- "./$name"-${DAY}T*Z.db
    [ -e "$1" ] || return 0
    for bytes in $(stat -c %s -- "$@"); do
        held=$((held + bytes))
        [ "$bytes" -le "$largest" ] || largest=$bytes
    done
}

# What must stay free beside a snapshot of $1 bytes: a restore unpacks a copy of it.
reserve_for() {
    echo "$((tenth + 2 * $1 + NEW_WAL))"
}

# If none passes the check, the newest is the best guess.
newest_sound() {
    for each in $(snapshots | sort -r); do
        found=$(sha256sum <"$each") && read -r recorded _ <"$each.sha256" || continue
        [ "${found%% *}" != "$recorded" ] || { echo "$each"; return; }
    done
    snapshots | tail -n 1
}

# Deletes the oldest snapshots until a new one of $1 bytes leaves the reserve free.
make_room() {
    for old in $(snapshots); do
        [ "$((free - $1))" -lt "$(reserve_for "$((largest > $1 ? largest : $1))")" ] || return 0
        [ -n "$sound" ] || sound=$(newest_sound)
        [ "$old" != "$sound" ] || continue
        echo "deleting ${old#./}, because the disk is short of space"
        discard "$old"
        sync -f . # some file systems free the space only then
        measure
    done
}

# The last sound snapshot goes only after the next is saved. Until then, the two may share the room of a restore.
require_room() {
    measure
    needed=$(($1 + $(reserve_for "$1")))
    if [ "$((free + held))" -lt "$needed" ]; then
        # With less than a hundredth of the disk, the snapshots are not what fills it.
        [ "$held" -lt "$((tenth / 10))" ] || make_room 0
        skip "$needed"
    fi
    make_room "$1"
    [ "$((free - $1))" -ge "$tenth" ] || skip "$needed"
}

mkdir -p -- "$directory"
cd -P -- "$directory"
place=$(env pwd -P)
exec 9<.
flock 9 # members of one host share the directory
trap finish EXIT
remove_leftovers

# Without a limit, snapshot save waits for a member that does not answer.
member=$("$@" endpoint status -w json) || fail "the member does not answer"
size=$(printf '%s\n' "$member" | sed -n 's/.*"dbSize": *\([0-9][0-9]*\).*/\1/p')
[ -n "$size" ] || fail "the member does not tell the size of its database"
require_room "$((size + 65536))" # with its checksum, and the files beside it

# The directory may belong to another user, who could put a link where root writes. So root creates its own directory there,
# enters it, and writes only relative names.
own=$(mktemp -d .etcdpilot-XXXXXX)
cd -P -- "$own" && [ "$(env pwd -P)" = "$place/$own" ] && [ -O . ] || { outcome='' own=''; fail "another user changes $place"; }
is_inside=yes
# The limit holds if the database has grown meanwhile.
(ulimit -f "$(((free - tenth) / 512))" && exec "$@" snapshot save new >/dev/null) || fail "etcdctl failed with exit code $?"

size=$(wc -c <new)
[ "$((size % 512))" = 32 ] || fail "it has $size bytes, which is not the size of a database with a checksum"
contents=null etcdutl=$(dirname -- "$(readlink -f -- "$1")")/etcdutl # since etcd 3.5
[ ! -x "$etcdutl" ] || contents=$("$etcdutl" snapshot status new -w json) || fail "etcdutl finds its database damaged"
said=$(tail -c 32 -- new | od -A n -v -t x1 | tr -d ' \n')
found=$(head -c "$((size - 32))" -- new | sha256sum)
[ "${found%% *}" = "$said" ] || fail "its SHA-256 differs from the one that etcd sent"
digest=$(sha256sum <new)

[ ! -e "../$name-$(date -u +%Y%m%dT%H%M%SZ).db" ] || sleep 1
file=$name-$(date -u +%Y%m%dT%H%M%SZ).db
[ ! -e "../$file" ] || fail "$file exists already"
printf '{"member": %s, "snapshot": %s}\n' "$member" "$contents" >facts
printf '%s  %s\n' "${digest%% *}" "$file" >sum
sync -- new facts sum
mv -T -- new "../$file"
mv -T -- facts "../$file.json"
mv -T -- sum "../$file.sha256"
cd -P ..
is_inside=''
sync -- .
outcome=saved reason=$file sound=./$file

snapshots | sort -r | prune "$(snapshots | head -n 1)"
measure
make_room 0
"""
