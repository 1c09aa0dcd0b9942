set -eu
unit=$1 timer=$2 bin=$3 library=$4 marker=$5
shift 5
units=/etc/systemd/system former=${library%/libexec/etcdpilot}/lib/etcdpilot

disable() {
    [ ! -e "$units/$1" ] || systemctl -q disable --now -- "$1"
}
put_back() {
    [ ! -e "$1.before-etcdpilot" ] || mv -T -- "$1.before-etcdpilot" "$1"
}
remove_empty() {
    for path; do rmdir -- "$(dirname -- "$path")" 2>/dev/null || :; done
}
started_programs() {
    cat "$units"/*.service 2>/dev/null | sed -n -E 's/^\s*ExecStart\s*=\s*[-@:+!]*"?([^" ]+).*/\1/p' | sort -u |
        while IFS= read -r program; do
            printf '%s\n' "$program"
            readlink -f -- "$program" || :
        done
}

disable "$timer.timer"
disable "$unit.service"
printf '%s\n' 'MESSAGE=etcdpilot has removed this member from its host' "OBJECT_SYSTEMD_UNIT=$unit.service" |
    logger --journald 2>/dev/null || :
rm -f -- "$@"
for path; do # the copy stays, because a repeated run removes the file again
    [ ! -e "$path.before-etcdpilot" ] || ln -PT -- "$path.before-etcdpilot" "$path"
done
own=$units/$unit.service
# Another unit is that of a person, which an interrupted run may have put back.
if [ ! -e "$own" ] || grep -q '^# Written by etcdpilot' -- "$own"; then
    rm -f -- "$own"
    put_back "$own"
fi
sync -f -- "$units"
systemctl daemon-reload
systemctl reset-failed -- "$unit.service" 2>/dev/null || :

used=$(started_programs)
case $used in
*"$bin/etcd"*) ;;
*)
    for name in etcd etcdctl etcdutl; do
        case $(readlink -- "$bin/$name" || :) in
        "$library"/* | "$former"/*) rm -f -- "$bin/$name" && put_back "$bin/$name" ;;
        esac
    done
    ;;
esac
for place in "$library" "$former"; do
    case $place:$used in
    *"$place/"*) ;;
    */libexec/etcdpilot:* | */lib/etcdpilot:*) rm -rf -- "$place" ;;
    esac
done

remove_empty "$@"
rm -f -- "$marker"
remove_empty "$@" "$marker"
