say() { printf '%s\0' "$@"; }
data=$1 wal=$2 user=$3 unit=$4 file=$5 pods=$6 engine=$7 container=$8
shift 8
export LC_ALL=C
newline='
'
place=$data
until [ -e "$place" ] || [ "$place" = / ]; do place=$(dirname -- "$place") && [ -n "$place" ] || exit; done
mounts=$({ findmnt --fstab -ln -o TARGET; sed -n 's/^Where=//p' /etc/systemd/system/*.mount; } 2>/dev/null |
    xargs -r -d '\n' readlink -m --)
below_mount() { # saves three programs for each directory above the data
    while IFS= read -r mount; do
        case $mount in '') continue ;; *\\*) return 0 ;; esac # findmnt has escaped it
        case $1/ in "$mount"/*) return 0 ;; esac
    done
    return 1
}
say_unmounted() { # with its declaration, in the words of a mount unit
    say unmounted "$1"
    if mount_unit=$(grep -lFx "Where=$1" /etc/systemd/system/*.mount); then
        say declared "$(grep -E '^(Where|What|Type|Options) *=' "${mount_unit%%"$newline"*}")"
    else
        say declared "$(for column in What=SOURCE Type=FSTYPE Options=OPTIONS; do
            printf '%s=' "${column%=*}"
            findmnt --fstab -fn -o "${column#*=}" -M "$1"
        done)"
    fi
}
for path in "$data" "$wal"; do
    path=$(readlink -m -- "$path")
    printf '%s\n' "$mounts" | below_mount "$path" || continue
    while [ -n "$unit$file$pods$engine" ] && [ -n "$path" ] && ! mountpoint -q -- "$path"; do
        if findmnt --fstab -M "$path" || grep -Fx "Where=$path" /etc/systemd/system/*.mount; then
            findmnt -M "$path" || ! findmnt -M /proc || say_unmounted "$path" >&3
        fi 3>&1 >/dev/null
        path=${path%/*}
    done
done 2>/dev/null
lost_files() { # of `pid`: sets `open` to such descriptors, and `elsewhere` to a file's new path
    elsewhere='' open=$(find "/proc/$pid/fd" -lname "$database" -o -lname "$database (deleted)")
    for each in $open; do [ "$each" -ef "/proc/$pid/root$database" ] || [ ! -e "$each" ] && open=''; done
    # In a container, the file has another path. Its next start resolves the mounts again.
    if [ -n "$state" ] && [ "/proc/$pid/ns/mnt" -ef "/proc/${state% *}/ns/mnt" ]; then
        open=${open:-$(find "/proc/$pid/fd" -lname '*/member/snap/db (deleted)')}
        # shellcheck disable=SC2044 # these paths have no spaces
        for each in $(find "/proc/$pid/fd" -lname '*/member/snap/db'); do
            [ "$(id -u)" != 0 ] || [ "$each" -ef "$data/member/snap/db" ] || elsewhere=$(readlink "$each")
        done
    elif [ -z "$open$engine" ] && moved_file "$pid" "$data" "$wal"; then
        elsewhere=$moved open=$(find "/proc/$pid/fd" -lname '*/snap/db')
    fi
    for each in "$wal"/*.wal; do
        [ -e "$each" ] || [ -z "$(find "/proc/$pid/fd" -lname '*.wal (deleted)')" ] ||
            open=${open:-$(find -L "/proc/$pid/fd" -maxdepth 1 -samefile "$database")}
    done
    [ -n "$open$elsewhere" ]
}
{
    mounted=$(findmnt -n -o OPTIONS -T "$place")
    case ${mounted##*"$newline"} in ro | ro,*) say mounted ro ;; esac
    database=$(readlink -m -- "$data/member/snap/db")
    state=${engine:+$("$engine" inspect -f '{{.State.Pid}} {{.RestartCount}}' "$container")}
    # etcd locks its database, also under another name or inside another program.
    # shellcheck disable=SC2046 # a list of PIDs
    candidates=$(printf '/proc/%s/fd\n' $(pidof etcd; sed -n 's/^[0-9]*: FLOCK .* WRITE \([0-9]*\) .*/\1/p' /proc/locks))
    # shellcheck disable=SC2086 # a list of paths below /proc
    for pid in $(find $candidates -lname '*/snap/db*' -o -lname '*.wal' | cut -d / -f 3 | sort -u); do
        # Twice, because etcd itself replaces its database when it gets a snapshot.
        life_of "$pid" && lost_files && { sleep 0.2; lost_files; } && still_runs "$pid" "$life" || continue
        [ -z "$elsewhere" ] || say displaced "$pid $elsewhere"
        [ -n "$open" ] || continue
        say detached "$open"
        ! grep -q '^State:.T' "/proc/$pid/status" || say suspended "kill -CONT $pid"
    done
    [ -z "$unit" ] || [ "${user:-root}" = root ] || find "$data/member" ! -user "$user" -printf 'stranger\0yes\0' -quit
    if [ -n "$pods" ]; then
        # A log is named after the number of all restarts. They go on if the run that has ended
        # began well after the boot, and after the last command that has touched the manifest.
        # shellcheck disable=SC2086 # a pattern
        ended=$( (IFS='' && ls -1dtr -- $pods/*.log) | tail -n 2 | head -n 1)
        since=$(sed -n 's/^btime //p' /proc/stat
            stat -c %Z /etc/kubernetes/manifests/etcd.yaml /var/lib/rancher/*/agent/pod-manifests/etcd.yaml)
        began=$(date +%s -d "$(head -n 1 -- "$ended" | cut -d ' ' -f 1)")
        # shellcheck disable=SC2086 # a list of times
        [ "$((began - 30))" -gt "$(printf '%s\n' $since | sort -n | tail -n 1)" ] &&
            count=$(ls -1 -- "${ended%/*}" | sed -n 's/\.log$//p' | sort -n | tail -n 1)
    elif [ -n "$engine" ] && [ -z "$unit" ]; then
        count=${state#* }
    elif [ -n "$unit" ]; then
        count=$(systemctl show -p NRestarts -- "$unit")
        count=${count#*=}
    fi
    for each; do
        case $each in manager=*) manager=${each#*=} ;; esac
    done
    [ -z "${manager:-}" ] || case $(systemctl show -p LoadState -p ActiveState -- "$manager") in
    '' | *=active* | *=not-found*) ;;
    *) say unmanaged yes ;;
    esac
    [ "${count:-0}" -gt 1 ] && say restarts "$count" || true
} 2>/dev/null
