"""The script that runs before every start, and keeps a member from starting with the wrong data.

A voter that starts again with an empty disk could vote for a leader that lacks acknowledged writes,
which would then be lost. Members that have missed a restore could form the old cluster again.

Hosts only need sh, coreutils and the etcdctl beside etcd.
"""

import shlex

from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec

HEADER = "#!/bin/sh\n# Written by etcdpilot. Runs before every start of this member"
ETCDCTL = " # etcdctl and its options"

# The text of `guard.sh`. Paths are arguments of the script, so a shell never interprets them.
GUARD = r"""#!/bin/sh
# Written by etcdpilot. Runs before every start of this member: guard.sh DATA MARKER MEMBER [WAL]
# Where the marker says that the member has run in its cluster, it must find the data of that cluster,
# and no former peer may serve a cluster that has replaced it.
export LC_ALL=C
data=$1 marker=$2 member=$3 wal=${4:-$1/member/wal}
set -- # etcdctl and its options

refuse() {
    printf 'etcdpilot does not let %s start: %s. Without its own data, acknowledged writes could be lost. %s\n' \
        "$member" "$1" "If a disk is not mounted, mount it; if the data is lost: etcdpilot member replace $member" >&2
    exit 1
}

[ -r "$marker" ] || exit 0
identity='' last=0 cluster='' peers=''
while IFS= read -r line; do
    value=${line#*: }
    value=${value%,}
    value=${value#\"}
    value=${value%\"}
    case $line in
    '  "wal_identity": '*) identity=$value ;;
    '  "last_index": '*) last=$value ;;
    '  "cluster_id": '*) cluster=$value ;;
    '  "peer_endpoints": '*) peers=$value ;;
    esac
done <"$marker"
[ -n "$identity" ] || exit 0

found='' ours='' newest=0000000000000000
for file in "$wal"/*.wal; do
    [ -f "$file" ] || continue
    found=yes
    case $(od -A n -v -t x1 -N 256 -- "$file" | tr -d ' \n') in
    *"$identity"*) ours=yes ;;
    esac
done

case $identity in
08*)
    [ -d "$data" ] || refuse "its data directory $data is missing"
    [ -n "$found" ] || refuse "its data directory $data contains no write-ahead log, although the member has run before"
    ;;
esac
[ -n "$found" ] || exit 0
[ -n "$ours" ] || refuse "the data in $data belongs to another cluster or another member"

for file in "$wal"/*.wal "$data"/member/snap/*.snap; do
    index=${file##*-}
    index=${index%.*}
    [ "${#index}" = 16 ] && newest=$(printf '%s\n%s\n' "$newest" "$index" | sort | tail -n 1)
done
if noted=$(printf '%016x' "$last"); then
    [ "$(printf '%s\n%s\n' "$noted" "$newest" | sort | tail -n 1)" = "$newest" ] ||
        refuse "the data in $data is older than when the member last ran"
fi

# The rest asks the peers. Whatever fails here lets the member start.
[ $# != 0 ] || exit 0
set -f
asking_seconds=2.5 # for all peers together
far_higher=500000000 # half of what a restore adds, because the old cluster may have gone on writing

# Prints the endpoint $1, its cluster ID and its revision, or nothing. An empty transaction touches no key,
# and is the one request that all releases answer without a login. etcdctl would retry a failed connection
# until its time is up, and only --debug shows that failure.
ask() {
    endpoint=$1
    shift
    # shellcheck disable=SC2016 # for the inner shell
    printf '\n\n\n' | env -i PATH="$PATH" ETCDCTL_API=3 timeout -s KILL "$asking_seconds" \
        /bin/sh -c 'echo $$ && exec "$@"' sh "$@" --debug --endpoints="$endpoint" txn -w json 2>&1 | {
        read -r pid
        while read -r line; do
            case $line in
            '{"header":{"cluster_id":'*'"revision":'*)
                id=${line#*\"cluster_id\":} revision=${line#*\"revision\":}
                printf '%s %x %s\n' "$endpoint" "${id%%[!0-9]*}" "${revision%%[!0-9]*}"
                ;;
            *'connection error'*) kill -KILL "$pid" && break ;;
            esac
        done
    }
}

# Not every host has etcdutl, and that reads the whole database. These functions read a few pages of bbolt.
number() { od -A n -t "u$1" -j "$2" -N "$1" -- "$data/member/snap/db" | tr -d ' \n'; } # $1 bytes at $2
last_key() { # below the page at $1, whose first byte is at most $2: sets `key` to its offset
    page=$1
    for _ in 1 2 3 4 5 6 7 8 9 10 11 12; do
        kind=$(number 2 $((page + 8))) count=$(number 2 $((page + 10))) key='' # kind 1: branch, 2: leaf
        for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16; do
            [ "$count" -gt 0 ] || return 0
            element=$((page + 16 * count)) count=$((count - 1))
            key=$((element + $(number 4 $((element + 4 * (kind - 1))))))
            [ "$(number 1 "$key")" -gt "$2" ] || break
        done
        [ "$kind" = 1 ] || return 0
        page=$((page_size * $(number 8 $((element + 8)))))
    done
    return 1
}
own_revision() { # the last key of the bucket "key" begins with it
    page_size=$(number 4 24) meta=0
    [ "$(number 8 64)" -gt "$(number 8 $((page_size + 64)))" ] || meta=$page_size
    last_key $((page_size * $(number 8 $((meta + 32))))) 107 || return # no other bucket begins with k
    [ "$(number 1 "$key") $(number 1 $((key + 1))) $(number 1 $((key + 2)))" = '107 101 121' ] || return
    root=$(number 8 $((key + 3)))
    [ "$root" = 0 ] && page=$((key + 3 + 16)) || page=$((page_size * root)) # a small bucket is inline
    last_key "$page" 255 || return
    [ "$kind" = 2 ] || return
    [ -n "$key" ] || { echo 1 && return; }
    echo $((0x$(od -A n -t x1 -j "$key" -N 8 -- "$data/member/snap/db" | tr -d ' \n')))
}

answers=$({
    for peer in $peers; do ask "$peer" "$@" & done
    wait
} 2>/dev/null)
# shellcheck disable=SC2086 # three words for each answer
set -- $answers
own=''
while [ $# -ge 3 ]; do
    endpoint=$1 id=$2 revision=$3 consent=$data/member/start-beside-$2
    shift 3
    [ "$id" != "$(printf %x "0x$cluster")" ] && [ ! -e "$consent" ] || continue
    [ -n "$own" ] || own=$(exec 2>/dev/null && own_revision) || exit 0
    [ $((revision - own)) -ge "$far_higher" ] || continue
    case $consent in *[!A-Za-z0-9/._-]*) consent="'$(printf %s "$consent" | sed "s/'/'\\\\''/g")'" ;; esac
    printf 'etcdpilot does not let %s start: its cluster was replaced by a restore or a rebuild. %s %s %s\n' "$member" \
        "$endpoint serves the cluster $id at revision $revision, and this data is of $cluster at revision $own." \
        "Old members would accept writes that the new cluster never gets. To let it rejoin, run etcdpilot repair." \
        "To let it start all the same: touch $consent" >&2
    exit 1
done
exit 0
"""


def guard_text(spec: ClusterSpec, member: MemberSpec) -> str:
    """Return the script, with the command by which this member asks its peers.

    That is no argument of the script, because a change of the unit would restart the member.
    """
    return GUARD.replace(ETCDCTL, f" {shlex.join(peer_client(spec, member))}{ETCDCTL}")


def peer_client(spec: ClusterSpec, member: MemberSpec) -> tuple[str, ...]:
    """Return etcdctl with a certificate whose key the member's user may read.

    That of a peer is always made for calls to others, but counts only if it has the clients' CA.
    """
    etcdctl = f"{member.paths.bin}/etcdctl"
    if not spec.encrypted:
        return (etcdctl,)
    files = spec.certificate_paths(member)
    cert, key = files.server_cert, files.server_key
    if spec.tls.single_authority:
        cert, key = files.peer_cert, files.peer_key
    return (etcdctl, f"--cacert={files.client_ca}", f"--cert={cert}", f"--key={key}")


def is_guard(text: str) -> bool:
    """Tell whether this is the script, as any release of etcdpilot writes it."""
    return text.startswith(HEADER)


def guard_path(member: MemberSpec) -> str:
    return f"{member.paths.config}/guard.sh"


def guard_words(member: MemberSpec) -> tuple[str, ...]:
    """The guard with its arguments."""
    wal = (member.paths.wal,) if member.paths.wal else ()
    return (guard_path(member), member.paths.data, member.paths.marker, member.name, *wal)
