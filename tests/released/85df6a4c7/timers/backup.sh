#!/bin/sh
# Written by etcdpilot. Saves a snapshot of this member, and checks it with the SHA-256 that etcd writes at its end:
# backup.sh DIRECTORY KEEP NAME ETCDCTL OPTION...
# X.db is complete if X.db.sha256 exists, which is written last. The newest KEEP snapshots are kept.
set -eu
export LC_ALL=C ETCDCTL_API=3
umask 077
directory=$1 keep=$2 name=$3
shift 3

fail() {
    printf 'the snapshot was not kept: %s\n' "$1" >&2
    exit 1
}

# The directory may belong to another user, who could put a link where root writes. So root creates its own directory there,
# enters it, and writes only relative names.
mkdir -p -- "$directory"
cd -P -- "$directory"
place=$(env pwd -P)
rm -rf -- .etcdpilot-*
own=$(mktemp -d .etcdpilot-XXXXXX)
trap 'rm -rf -- "$place/$own"' EXIT
cd -P -- "$own" && [ "$(env pwd -P)" = "$place/$own" ] && [ -O . ] || fail "another user changes $place"
# Without a limit, snapshot save waits for a member that does not answer.
"$@" endpoint status >/dev/null || fail "the member does not answer"
"$@" snapshot save new >/dev/null || fail "etcdctl failed with exit code $?"

size=$(wc -c <new)
[ "$((size % 512))" = 32 ] || fail "it has $size bytes, which is not the size of a database with a checksum"
said=$(tail -c 32 -- new | od -A n -v -t x1 | tr -d ' \n')
found=$(head -c "$((size - 32))" -- new | sha256sum)
[ "${found%% *}" = "$said" ] || fail "its SHA-256 differs from the one that etcd sent"
digest=$(sha256sum <new)

file=$name-$(date -u +%Y%m%dT%H%M%SZ).db
[ ! -e "../$file" ] || fail "$file exists already"
printf '%s  %s\n' "${digest%% *}" "$file" >sum
sync -- new sum
mv -T -- new "../$file"
mv -T -- sum "../$file.sha256"
cd -P ..
sync -- .

# Not those of a member whose name begins with this one.
day='[0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]'
set -- "./$name"-${day}T*Z.db.sha256
while [ "$#" -gt "$keep" ]; do
    rm -f -- "$1" "${1%.sha256}"
    shift
done
for old in "./$name"-${day}T*Z.db; do
    [ ! -e "$old" ] || [ -e "$old.sha256" ] || rm -f -- "$old"
done
