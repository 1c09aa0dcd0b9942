#!/bin/sh
# Runs the command of a member's timer once for each of these days, and prints what each run has left.
# days_of_snapshots.sh 'DAY...' real|imitated SCRIPT DIRECTORY KEEP NAME ETCDCTL OPTION...
# The clock is a function, and etcdctl a wrapper that lets the database grow and makes the faults of the day.
days=$1 kind=$2 script=$3 directory=$4 keep=$5 name=$6 etcdctl=$7
shift 7
mkdir -p /root/days "$directory"
[ "$kind" != real ] || ln -sf "$(dirname "$(readlink -f "$etcdctl")")/etcdutl" /root/days/etcdutl
cat >/root/days/etcdctl <<'END'
#!/bin/sh
case $KIND:$FAULT:$* in
*:silent:*) exit 1 ;;
real:*) "$ETCDCTL" "$@" 2>/dev/null || exit ;;
*status*) echo "[{\"Status\":{\"dbSize\":$(wc -c </root/days/db)}}]" ;;
*) cp /root/days/db new || exit ;;
esac
case $* in *status*) exit 0 ;; esac
[ "$FAULT" != endless ] || cat /dev/zero >>new
stat -f -c %a . >/root/days/least
case $FAULT in
cut) truncate -s -4096 new ;;
flipped) printf X | dd of=new bs=1 seek=9001 conv=notrunc status=none ;;
killed) kill -KILL "$PPID" ;;
esac
END
chmod +x /root/days/etcdctl

grow() {
    if [ "$kind" = real ]; then
        [ "$day" -ge 40 ] || return 0 # until then, all snapshots fit
        head -c 100000 /dev/zero | tr '\0' x | "$etcdctl" "$@" put "key-$day" >/dev/null
        return
    fi
    head -c "$((20480 + (day / 10) * 102400))" /dev/zero >/root/days/db
    digest=$(sha256sum </root/days/db)
    printf %s "${digest%% *}" | tr a-f A-F | basenc -d --base16 >>/root/days/db
}

date() {
    case $* in
    *-d*) command date "$@" ;;
    *) command date -d "@$((1893456300 + day * 86400))" "$@" ;; # from 2030-01-01
    esac
}

for day in $days; do
    [ "$((day % 10))" != 0 ] && [ "$day" != 116 ] || grow "$@"
    case $day in
    *13) fault=silent ;; *27) fault=cut ;; *41) fault=flipped ;; *55) fault=killed ;; *69) fault=endless ;; *) fault=none ;;
    esac
    # For some days, another program takes all the space. Meanwhile the disk damages the newest snapshot.
    if [ "$day" = 120 ]; then
        for newest in "$directory"/*.db; do :; done
        printf X | dd of="$newest" bs=1 seek=9001 conv=notrunc status=none
        cat /dev/zero >"$directory/../other" 2>/dev/null
    fi
    [ "$day" != 124 ] || rm "$directory/../other"
    : >/root/days/least
    (
        export KIND="$kind" FAULT="$fault" ETCDCTL="$etcdctl"
        set -- "$directory" "$keep" "$name" /root/days/etcdctl "$@"
        # shellcheck source=/dev/null
        . "$script"
    ) >/dev/null 2>&1
    code=$?
    read -r least </root/days/least
    read -r _ outcome _ <"$directory/$name.last-run"
    sound=$(cd "$directory" && sha256sum -c -- *.sha256 2>/dev/null | sed -n 's/: OK$//p' | xargs)
    echo "$day $fault $code $outcome $(stat -f -c '%S %b %a' "$directory") ${least:--} $(wc -c <"$directory/${sound##* }") $sound"
done
