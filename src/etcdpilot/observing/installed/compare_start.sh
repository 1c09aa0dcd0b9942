has_open() {
    for open in "/proc/$1/fd"/*; do [ "$open" -ef "$2" ] && return; done
}
uses_data() { has_open "$1" "$data/member/snap/db"; }
compare_wal() {
    for last in "$wal"/*.wal; do :; done
    has_open "$own" "$last" && return
    in_use=$(find "/proc/$own/fd" -lname '*.wal' -printf %l -quit)
    [ -z "$in_use" ] || [ "${in_use%/*}" -ef "$wal" ] || say wal "${in_use%/*}"
}
compare_mount() { # systemd has a file for each mount of fstab too
    mount=$(findmnt -fn -o TARGET -T "$1") && [ "$mount" != / ] || return
    findmnt --fstab -M "$mount" >/dev/null || [ $? != 1 ] && return
    defined=$(systemctl show --value -p FragmentPath -- "$mount") && [ -z "$defined" ] || return
    booted=$(systemctl show --value -p FinishTimestampMonotonic)
    mounted=$(systemctl show --value -p ActiveEnterTimestampMonotonic -- "$mount")
    [ "$booted" -gt 0 ] && [ "$mounted" -gt "$booted" ] && say by-hand "$mount"
}
compare_start() {
    own=${inside:-$pid}
    uses_data "$own" || for each in $(pidof etcd); do
        [ ! -d "/proc/$own/fd" ] && uses_data "$each" && own=$each
        [ "/proc/$each/ns/mnt" -ef "/proc/${inside:-0}/ns/mnt" ] && own=$each
        [ -n "$flag" ] && grep -qzxFe "$flag" "/proc/$each/cmdline" && own=$each
    done
    read -r status <"/proc/$own/stat" && read -r uptime _ </proc/uptime || return
    say status "${status##*) }" uptime "$uptime" now "$(date +%s.%N)"
    set -f
    IFS='
'
    # shellcheck disable=SC2086 # one path in each line
    [ -z "$files" ] || stat -L --printf 'changed\0%.3Z %n\0' -- $files || say changed inf
    # shellcheck disable=SC2086 # one need in each line
    check_needs $needed
    set --
    for each in $needed; do
        case $each in pem*) set -- "$@" "${each#* }" ;; esac
        [ ! "${each#* }" -ef "/proc/$own/exe" ] || say binary yes
    done
    [ $# = 0 ] || stat -L --printf 'renewed\0%.3Z %n\0' -- "$@"
    for each in /etc /run; do [ ! "$each/systemd/system/$unit" -ef /dev/null ] || say masked yes; done
    set +f
    unset IFS
    for each in /etc/systemd/system/*/"$unit" /lib/systemd/system/*/"$unit" /run/systemd/generator/*/"$unit"; do
        [ -L "$each" ] && say wanted yes
    done
    compare_wal
    compare_mount "$data"
    case $wal in "$data"/member/wal) ;; *)
        compare_mount "$wal"
        say wal-filesystem "$(stat -f -c %T -- "$wal")" ;;
    esac
    uses_data "$own" && say uses yes && return
    find "/proc/$own/fd" -lname '*/member/snap/db' -printf 'database\0%l\0'
}
