"""The scripts that tell how a member's data began, and that note a person's consent to it."""

from etcdpilot.model.state.rebuild_record import ACCEPTED_MARK, JOIN_MARK, REBUILD_FILE

# $1 the data directory, then those of other etcds. It runs for each healthy member, so it starts
# no program unless it finds something. `beside` only says that a real search is worth its time.
# Raft's first election has the term 2, so only a restore writes a snapshot of term 1.
DATA_START = rf"""
say() {{ printf '%s\0%s\0' "$1" "${{2-}}"; }}
data=$1 parent=${{1%/*}} name=${{1##*/}}
[ -r "$data/member/snap" ] || {{ say closed; exit 0; }}
for each in "$data"/member/snap/0000000000000001-*.snap "$data/member/{REBUILD_FILE}"; do
    [ ! -f "$each" ] || say restored "$(date -r "$each" +%s)"
done
for each in "$data"/member/{JOIN_MARK}*; do [ ! -e "$each" ] || say rejoined; done
[ ! -e "$data/member/{ACCEPTED_MARK}" ] || say accepted
near_data=$parent near_member=$parent
[ ! -L "$data" ] || near_data=$(cd -P -- "$data/.." && pwd -P)
[ ! -L "$data/member" ] || near_member=$(cd -P -- "$data/member/.." && pwd -P)
last=-
for near in "$parent" "$near_data" "$near_member"; do
    [ "$near" != "$last" ] || continue
    last=$near
    for folder in "$data"/* "$data"/.[!.]* "$data"/*/* "$near"/* "$near"/.[!.]* \
        "$near"/*"$name"*/* "$near"/*ba[ck]*/* "$near"/*old*/* "$parent"[._-]*/"$name"; do
        for database in "$folder/member/snap/db" "$folder/snap/db" "$folder/db"; do
            [ -f "$database" ] || continue
            for used; do [ ! "$database" -ef "$used/member/snap/db" ] || continue 2; done
            say beside
            break 3
        done
    done
done
say searched
"""
# $1 the data directory. With `set -C`, the shell follows no link that etcd's user has put there.
ACCEPT_START = rf"""
cd -- "$1/member" || exit
[ -e {ACCEPTED_MARK} ] || (set -C && : >{ACCEPTED_MARK}) || exit
chown -h --reference . {ACCEPTED_MARK} 2>/dev/null
sync . 2>/dev/null || :
"""
