[ -e "$data" ] && say there yes
for ready in "$data.restoring/ready/mark" "$data/member.restoring/ready/mark"; do
    [ -f "$ready" ] && say prepared "$(cat -- "$ready")"
done
if [ -d "$data" ] || [ -d "$wal" ]; then
    say folder yes
    for name in "$wal"/*.wal "$data"/member/snap/*.snap; do
        [ -e "$name" ] && say indexed "${name##*/}"
    done
    for name in "$wal"/*.wal; do
        [ -f "$name" ] && say head "$(head -c 256 -- "$name" | base64 -w 0)"
        break
    done
    for name in "$data"/* "$data"/.[!.]*; do
        case $wal/ in "$data"/member/*) ;; "$name"/* | "${name%.restoring}"/ | "${name%.aside-*}"/) continue ;; esac
        [ -e "$name" ] && say entry "${name##*/}"
    done
fi

# The version of an unchanged program that etcdpilot has installed is in its path. Running it would take long.
if [ -x "$etcd" ]; then
    program=$(readlink -- "$etcd") && home=${program%/etcd}
    if [ -f "${home:-}/SHA256SUMS" ] && [ ! "$program" -nt "$home/SHA256SUMS" ]; then
        say installed yes version "etcd Version: ${home##*/etcd-}"
    elif [ -f "${home:-}/SHA256SUMS" ]; then
        say version 'a binary that was changed after it was installed'
    elif ! of_root "$etcd" 2>/dev/null; then
        say version 'a binary that other users than root can change'
    else
        say version "$(version_of "$etcd" 2>&1)"
    fi
fi

[ "$#" -gt 0 ] || exit 0
path=''
for number in $texts; do
    eval "path=\${$number}"
    [ -f "$path" ] && say text "$number $(base64 -w 0 -- "$path")"
done
stat -L --printf 'file\0%f %s %.Y %U %n\0' -- "$@" 2>/dev/null
say sums ''
sha256sum -- "$@" 2>/dev/null || sha256sum </dev/null >/dev/null # a file may be missing, but not the sums
