[ "$(echo a | grep a | sed s/a/b/ | cut -c 1 | head -n 1 | tail -n 1 | tr b c)" = c ] ||
    { echo 'one of grep, sed, cut, head, tail and tr fails' >&2; exit 1; }
[ -z "$engine" ] || [ -n "$state$unit" ] || say unanswered "$engine"
holder='' main='' ports='' listing='%s %u %f %.6Z %U %n'
if [ -n "$engine" ]; then say uid "$user"; else uid=$(id -u -- "${user:-root}" 2>/dev/null) && say uid "$uid"; fi

as_user() { setpriv --reuid "$uid" --regid "$(id -g -- "$user")" --init-groups "$@"; }
allows() {
    [ "$1" != -n ] || return 0 # systemd reads it, not the user
    if [ "${uid:-0}" = 0 ] || [ "$(id -u)" != 0 ] || ! command -v setpriv >/dev/null; then
        [ "$1" = -r ] || test "$@"
    else
        [ "$(as_user sh -c 'test "$@" || echo denied' sh "$@" 2>/dev/null)" != denied ]
    fi
}
check() { # a role, a path, and the access that it needs
    case $2 in /*[*?[]* | [!/]* | '') return ;; esac
    stat -L --printf "used\0$listing\0" -- "$2" "${2%/*}" 2>/dev/null
    state='' barrier=''
    if [ ! -e "$2" ]; then
        [ -d "${2%/*}" ] && [ ! -x "${2%/*}" ] || state=MISSING
    elif [ -f "$2" ] && [ ! -s "$2" ]; then
        state=EMPTY
    elif ! allows "$3" "$2"; then
        barrier=$2
        while [ -n "${barrier%/*}" ] && ! allows -e "$barrier"; do barrier=${barrier%/*}; done
        state=DENIED barrier=$(stat -L -c "$listing" -- "$barrier")
    elif [ -r "$2" ]; then
        case $1 in
        *key-file) kind='PRIVATE KEY' state=NO_KEY ;;
        *cert-file | *ca-file) kind=CERTIFICATE state=NO_CERTIFICATE ;;
        *) return ;;
        esac
        [ -f "$2" ] && ends=$(grep -a -e '-----END ' -- "$2") || ends='' state=NO_PEM
        case $ends in *"$kind"*) return ;; esac
    fi
    [ -z "$state" ] || say role "$1" bad "$2" state "$state" barrier "$barrier"
}
for each; do
    case $each in
    # A move changes its ctime, and cures nothing.
    manifest=*) stat -L --printf 'used\0%s %u %f %.6Y %U %n\0' -- "${each#*=}" 2>/dev/null ;;
    manager=*) ;;
    supervisorctl=*) supervisorctl=${each#*=} ;;
    supervisord.conf=*) supervisord_conf=${each#*=} ;;
    supervised=*) supervised=${each#*=} ;;
    client-ports=*) ports=${each#*=} ;;
    directory=*) check WorkingDirectory "${each#*=}" -x ;;
    program=*) check ExecStart "${each#*=}" -x ;;
    *) check "${each%%=*}" "${each#*=}" -r ;;
    esac
done
[ ! -e "$data" ] || check data-dir "$data" -e

if [ -n "$unit" ]; then
    shown=$(TZ=UTC systemctl show -- "$unit" 2>/dev/null) || { shown='' && say unanswered systemctl; }
    say unit "$(printf '%s\n' "$shown" | grep -E \
        '^(Id|Type|MainPID|(Load|Active|Sub)State|Result|ExecMain.*|NRestarts|NeedDaemonReload|(Condition|Assert|StateChange)\w+)=')"
    settings=$(printf '%s\n' "$shown" | sed -n -E -e 's/^(ExecStart=)[{] path=([^;]*) ;.*/\1\2/p' \
        -e 's/^(EnvironmentFile)s?(=.*) [(]ignore.*/\1\2/p' \
        -e '/^(Id|MainPID|FragmentPath|DropInPaths|WorkingDirectory|Requires|Requisite|BindsTo)=/p')
    values() { # of a property, without starting a program
        rest=$newline$settings
        while case $rest in *"$newline$1="*) ;; *) false ;; esac; do
            rest=${rest#*"$newline$1="}
            printf '%s\n' "${rest%%"$newline"*}"
        done
    }
    main=$(values MainPID) programs=$(values ExecStart)
    for part in $(values FragmentPath; values DropInPaths); do
        [ -f "$part" ] && say part "$part" text && head -c 1048576 -- "$part" | tr -d '\0' && say ''
        check unit "$part" -n
    done
    stat -L --printf "used\0$listing\0" -- "/etc/systemd/system/$(values Id).d" 2>/dev/null
    check ExecStart "${programs%%"$newline"*}" -x
    check WorkingDirectory "$(values WorkingDirectory)" -x
    values EnvironmentFile | while read -r each; do check EnvironmentFile "$each" -n; done
    [ "$main" != 0 ] || for other in $({ values Requires; values Requisite; values BindsTo; } | xargs); do
        state=$(systemctl show -p LoadState -p ActiveState -- "$other" | grep -m 1 -oE 'not-found|masked|failed|inactive') &&
            say unmet "$other ($state)"
    done
fi

for folder in "$place" "$data/member" "$data/member/snap" "$wal"; do
    [ ! -d "$folder" ] || { [ -r "$folder" ] && [ -x "$folder" ]; } || say hidden "$folder"
done
free=$(stat -f -c '%a %S %d %c' -- "$place" 2>/dev/null) && say free "$free"
for each in "$data/member/snap/db" "$data"/member/snap/*.snap "$wal"/*.wal; do [ ! -e "$each" ] || say present "$each"; done
[ -e "$data/member" ] || case $(stat -L -- "$data/member" 2>&1) in
*'No such file'* | *'Not a directory'*) ;;
*) say present "$data/member" ;; # such as after an I/O error
esac
stat -L --printf "file\0$listing\0" -- \
    "$data" "$data/member" "$data/member/snap" "$wal" "$data"/member/snap/* "$wal"/* 2>/dev/null
[ ! -d "$wal" ] || stamps "$data"/member/snap/* "$wal"/*.wal
if [ -e "$data/member/snap/db" ]; then
    inode=$(stat -L -c %i -- "$data/member/snap/db" 2>/dev/null)
    # A file of another file system may have the same inode.
    # shellcheck disable=SC2013 # a list of PIDs
    for pid in $(sed -n "s/^[0-9]*: FLOCK .* \([0-9]*\) [0-9a-f:]*:${inode:-[0-9]*} .*/\1/p" /proc/locks 2>/dev/null); do
        [ -r "/proc/$pid/fd" ] || [ -z "$inode" ] || say locked yes
        life_of "$pid" && has_open "$pid" "$data/member/snap/db" || continue
        say locked yes
        # Connections to its client ports, also those that it has not accepted or closed yet.
        clients=$(sed -nE "s/^ *[0-9]+: ([0-9A-F]+:($ports)) ([0-9A-F]+):[0-9A-F]+ 0[18] .*/\1 \3/p" \
            "/proc/$pid/net/tcp" "/proc/$pid/net/tcp6" | sort | uniq -c)
        limits=$(grep '^Max open files' "/proc/$pid/limits")
        frozen=$(printf '%s\n' "${shown:-}" | grep -sE '^(State:.T|FreezerState=fr)' - "/proc/$pid/status")
        still_runs "$pid" "$life" || continue
        holder=$pid
        say clients "$clients" limits "$limits"
        [ -z "$frozen" ] || say suspended "kill -KILL $pid"
    done 2>/dev/null
fi
[ -n "$engine" ] && [ "$("$engine" inspect -f '{{.State.Paused}}' "$container")" = true ] &&
    say suspended "$engine unpause $container"
[ -z "$engine" ] && sockets=$(ss -Hltnp 2>/dev/null) && say sockets "$sockets"
[ -n "$engine" ] || say addresses "$(hostname -I 2>/dev/null)"
life_of "${holder:-$main}" && (born=$life && life_of self && say age "$((life - born))")

# For its block of evidence.
say now "$(date +%s)" boot "$(sed -n 's/^btime //p' /proc/stat 2>/dev/null)"
[ "${holder:-${main:-0}}" = 0 ] || say command "$(tr '\0' '\037' 2>/dev/null <"/proc/${holder:-$main}/cmdline")"
[ -z "$engine" ] || say container "$("$engine" container inspect -- "$container" 2>/dev/null)"
if [ -n "${manager:-}" ]; then
    say manager "$(TZ=UTC systemctl show -p LoadState,ActiveState,NRestarts,StateChangeTimestamp -- "$manager" 2>/dev/null)"
elif [ -n "${supervised:-}" ] && [ "$(id -u)" = 0 ] && command -v "$supervisorctl" >/dev/null; then
    say supervised "$(timeout 5 "$supervisorctl" -c "$supervisord_conf" status "$supervised" 2>&1)"
    say reread "$(timeout 5 "$supervisorctl" -c "$supervisord_conf" reread 2>&1)"
    say supervisor "$(systemctl list-unit-files --no-legend supervisor.service supervisord.service 2>/dev/null)"
fi
say end yes
