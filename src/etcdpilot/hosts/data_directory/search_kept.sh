data=$1 wal=$2 parent=${1%/*} name=${1##*/}
shift 2
for tool in stat dd; do command -v $tool >/dev/null || { echo "$tool is missing" >&2; exit 1; }; done
say() { printf '%s\0%s\0' "$1" "$2"; }
real() { (cd -P -- "$1" 2>/dev/null && pwd -P); }
is_closed() { [ -d "$1" ] && ! { [ -x "$1" ] && [ -r "$1" ]; }; }
if stat -c %s / >/dev/null 2>&1; then
    describe() { stat -L -c '%d:%i %s %b %Z %Y %n' -- "$@"; }
else
    describe() { stat -L -f '%d:%i %z %b %c %m %N' -- "$@"; }
fi
report() {
    say folder "$1"
    say real "$(real "$1/")"
    if is_closed "$1"; then say closed ''; fi
    if [ -f "$1/db" ] && [ -r "$1/db" ] && command -v flock >/dev/null; then
        flock -sn 3 3<"$1/db" 2>/dev/null || [ $? != 1 ] || say busy ''
    fi
    folder=$1 pattern=$2
    set -- "$1/"
    for file in "$folder"/$pattern "$folder"/.$pattern; do [ ! -f "$file" ] || set -- "$@" "$file"; done
    say files "$(describe "$@" 2>/dev/null)"
}
is_of_etcd() {
    for sign in "$1/member" "$1"/member[._-]*/snap "$1/snap/db" "$1"/wal/*-*.wal "$1"/*-*.wal "$1"/*-*.snap; do
        [ ! -e "$sign" ] || return 0
    done
    [ -f "$1/db" ]
}
walk() {
    [ -d "$1" ] && [ "$2" -ge 0 ] || return 0
    case ${1##*/} in
    lost+found | *.restoring | member.repair | member.copying* | member.copied | *.incomplete | wal.tmp) return 0 ;;
    esac
    if is_of_etcd "$1"; then
        report "$1" '*'
    else
        [ "$3" -gt 0 ] || return 0
        if is_closed "$1"; then report "$1" '*'; fi
        set -- "$1" "$2" $(($3 - 1))
    fi
    for below in "$1"/* "$1"/.[!.]*; do walk "$below" $(($2 - 1)) "$3"; done
}
beside() {
    for entry in "${1%/*}"/* "${1%/*}"/.[!.]*; do
        case ${entry##*/} in
        "${1##*/}") ;;
        *"${1##*/}"* | *back* | *bak* | *old*) walk "$entry" 4 1 ;;
        *) walk "$entry" 3 0 ;;
        esac
    done
}
if is_closed "$data" || is_closed "$data/member" || { [ -d "$parent" ] && [ ! -x "$parent" ]; }; then
    echo "$data: Permission denied" >&2
    exit 1
fi
for other in "$@"; do say other "$(real "$other/member")"; done
for own in "$data" "$data/member" "$data/member/snap" "$wal"; do [ ! -d "$own" ] || report "$own" '*'; done
[ ! -d "$parent" ] || report "$parent" '*db*'
for inner in "$data"/* "$data"/.[!.]*; do walk "$inner" 3 1; done
beside "$data"
for link in "$data" "$data/member"; do [ ! -L "$link" ] || [ ! -d "$link" ] || beside "$(real "$link")"; done
case $wal in "$data"/member/*) ;; *) beside "$wal" ;; esac
[ -z "$parent" ] || for above in "$parent"[._-]*; do walk "$above/$name" 3 0; done
exit 0
