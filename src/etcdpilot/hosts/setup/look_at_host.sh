read -r uptime _ </proc/uptime
say clock "$(date +%s.%N)" uptime "$uptime" machine "$(uname -m)" system "$(uname -s)" cores "$(nproc)"
read -r _ memory _ </proc/meminfo
say memory "$memory" systemd "$(systemctl --version)"
ip=$(ip -o addr show scope global 2>/dev/null) && say ip "$ip"
for peer in $peers; do
    route=$(ip -o route get "$peer" 2>/dev/null) && say route "$route"
done

read -r boot </proc/sys/kernel/random/boot_id && say boot "$boot"

place=$data
until [ -e "$place" ] || [ "$place" = / ]; do place=$(dirname -- "$place"); done
say free "$(stat -f -c '%a %S' -- "$place")" filesystem "$(stat -f -c %T -- "$place")"
device=$(stat -L -c %d -- "$place")
block=/sys/dev/block/$((device >> 8 & 4095)):$((device & 255 | device >> 12 & 1048320))
for queue in "$block/queue" "$block/../queue"; do
    [ -r "$queue/rotational" ] && read -r turns <"$queue/rotational" && say rotating "$turns" && break
done
for other in /var/lib/docker /var/lib/containerd /var/lib/postgresql /var/lib/pgsql; do
    [ -d "$other" ] && [ "$(stat -L -c %d -- "$other")" = "$device" ] && say shares "$other"
done
# Debian's package keeps this script after `apt remove`, until it is purged.
purge=/var/lib/dpkg/info/etcd-server.postrm
[ -f "$purge" ] && grep -q '^[^#]*rm .*/var/lib/etcd' "$purge" &&
    readlink -m -- "$data" "$wal" | grep -Eq '^/var/lib/etcd(/|$)' && say purges yes

properties=@PROPERTIES@
if [ -n "$manifest" ]; then # of a static pod
    pod=$(pod_process)
    shown=$(printf 'Id=%s\nMainPID=%s\nActiveState=%s\n' "$manifest" "${pod:-0}" "${pod:+active}"
        [ ! -f "$manifest" ] || printf 'FragmentPath=%s\nUnitFileState=enabled\n' "$manifest")
else
    shown=$(systemctl show -p "$properties" -- "$unit") || exit
fi
say service "$shown"
[ -f "/etc/systemd/system/$backup" ] && systemctl -q is-failed -- "$backup" && say backup "$backup"
pid=${shown#*MainPID=}
pid=${pid%%[!0-9]*}
case $log:$shown in
:*ActiveState=active*) ;;
*FragmentPath=/*)
    say log "$(journalctl -q -o cat --no-pager -n 2000 -u "$unit" 2>/dev/null | grep -avE '@STACK@' | tail -n 40)" ;;
esac

if [ "${pid:-0}" -gt 0 ] && life_of "$pid" && exe=$(readlink "/proc/$pid/exe"); then
    say exe "$exe"
    say arguments "$(base64 -w 0 "/proc/$pid/cmdline")" environment "$(base64 -w 0 "/proc/$pid/environ")"
    read -r fields <"/proc/$pid/stat" && say life "${fields##*) }"
    (cd "/proc/$pid/fd" && readlink -z -- *) 2>/dev/null | sed -z -n 's|^/|opened\x00/|p'
    moved_file "$pid" "$data" "$wal" && say moved yes
    say directory "$(readlink "/proc/$pid/cwd")" config "$(configuration_of "$pid")"
    still_runs "$pid" "$life" && say pid "$pid"
else
    for table in /proc/net/tcp /proc/net/tcp6; do
        [ -r "$table" ] && while read -r _ local _ state _; do
            [ "$state" = 0A ] || continue
            case $ports in *" ${local##*:} "*) say port "${local##*:}" ;; esac
        done <"$table"
    done
fi

