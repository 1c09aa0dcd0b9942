"""The scripts that read the log and the data directory of a member that does not start, or shows
signs of a fault. They change nothing, and run on this machine or over SSH."""

import re
from collections.abc import Awaitable, Callable

from etcdpilot.hosts.file_stamps import STAMPS
from etcdpilot.hosts.moved_files import MOVED_FILE
from etcdpilot.hosts.same_process import SAME_PROCESS
from etcdpilot.hosts.script_output import UNLESS_KILLED
from etcdpilot.model.reports.starts import BadFile, FileState, ListedFile, MemberLocation
from etcdpilot.model.spec.containers import ENGINE_LOG, OWN_ENGINE
from etcdpilot.model.spec.managers import MANIFESTS

# Takes what it is doing, a script and its arguments. Returns the output, or raises HostFailed.
RunScript = Callable[..., Awaitable[bytes]]
DOING = "reading the log and the data of etcd"
BLOCK = 1 << 16
LISTENING = {
    "listen-client-urls": "http://localhost:2379",
    "listen-peer-urls": "http://localhost:2380",
    "listen-metrics-urls": "",
}
TLS_FILES = tuple(
    f"{port}{name}-file" for port in ("", "peer-") for name in ("cert", "key", "trusted-ca")
)
SUPERVISOR_ARGUMENTS = ("supervisorctl", "supervisord.conf", "supervised")

# Prints pairs of a word and a value, each ended by a NUL, and nothing for a sound member.
# $1 data, $2 WAL, $3 user, $4 unit, $5 log file, $6 pattern of pod logs, $7 engine, $8 container;
# then OPTION=FILE, and manager=UNIT for a static pod.
GLANCE = (
    OWN_ENGINE
    + MOVED_FILE
    + SAME_PROCESS
    + UNLESS_KILLED
    + r"""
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
"""
)
# The same, and the log and the files. A stack can have thousands of lines. If a program that all
# probes use fails, so does the script: its silence would pass for missing files.
EXAMINE = (
    GLANCE
    + ENGINE_LOG
    + STAMPS
    + r"""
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

of_file() {
    [ -f "$1" ] && [ -r "$1" ] || return 0
    say written "$(stat -L -c %.6Y -- "$1")" log "$(tail -c 1048576 -- "$1" | tr -d '\0')"
}
if [ -n "$pods" ]; then
    # The previous container has its own file, and the previous pod its own directory.
    # shellcheck disable=SC2086 # a pattern
    (IFS='' && ls -1dtr -- $pods/*.log) 2>/dev/null | tail -n 3 | while IFS= read -r each; do of_file "$each"; done
elif [ -n "$engine" ] && [ -z "$unit" ] && lines=$(engine_log "$engine" --tail 4000 "$container" 2>/dev/null); then
    fields='{{.State.ExitCode}} {{.RestartCount}} {{.State.OOMKilled}} {{.State.Error}}'
    say exit "$("$engine" inspect -f "$fields" "$container")"
    say written "$(date +%s.%N -d "$(printf %s "$lines" | tail -n 1 | cut -d ' ' -f 1)")"
    say log "$(printf %s "$lines" | cut -d ' ' -f 2- | tail -c 1048576)"
elif [ -n "$file" ]; then
    of_file "$file"
fi
if [ -n "$unit" ]; then
    journal() { journalctl -q --no-pager -a -u "$unit" -n 4000 -o json "$@" 2>/dev/null; }
    fields=MESSAGE,PRIORITY,PACKAGE,INVOCATION_ID,_SYSTEMD_INVOCATION_ID # selecting needs systemd 236
    say journal "$({ journal --output-fields=$fields || journal; } | tail -c 3145728)"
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
manager_log() { say manager-log "$(journalctl -q --no-pager -a -n 600 -o json "$@" 2>/dev/null | tail -c 1048576)"; }
if [ -n "${manager:-}" ]; then
    say manager "$(TZ=UTC systemctl show -p LoadState,ActiveState,NRestarts,StateChangeTimestamp -- "$manager" 2>/dev/null)"
    manager_log -u "$manager"
elif [ -n "${supervised:-}" ] && [ "$(id -u)" = 0 ] && command -v "$supervisorctl" >/dev/null; then
    say supervised "$(timeout 5 "$supervisorctl" -c "$supervisord_conf" status "$supervised" 2>&1)"
    say reread "$(timeout 5 "$supervisorctl" -c "$supervisord_conf" reread 2>&1)"
    say supervisor "$(systemctl list-unit-files --no-legend supervisor.service supervisord.service 2>/dev/null)"
    manager_log -u supervisor -u supervisord
fi
say end yes
"""
)

# $1 a file, $2 the first block, $3 how many. Without `fullblock`, the dd of uutils silently drops
# what it could not write at once.
READ_BLOCKS = (
    f'[ -f "$1" ] && dd if="$1" bs={BLOCK} skip="$2" count="$3" iflag=fullblock 2>/dev/null'
)


def arguments(location: MemberLocation) -> tuple[str, ...]:
    log = location.log
    names = (name for name in (*TLS_FILES, "config-file") if name in location.options)
    files = [f"{name}={location.options[name]}" for name in names]
    if location.where.startswith(MANIFESTS):
        files.append(f"manifest={location.where}")
    ports = (f"{int(port):04X}" for _, port in client_places(location) if port.isdecimal())
    files.append(f"client-ports={'|'.join(ports)}")
    if location.directory:
        files.append(f"directory={location.directory}")
    if location.program:
        files.append(f"program={location.program}")
    if location.manager_unit:
        files.append(f"manager={location.manager_unit}")
    for name, value in zip(SUPERVISOR_ARGUMENTS, location.supervisor, strict=False):
        files.append(f"{name}={value}")
    logs = (log.unit, log.file, log.pods, *(log.container or ("", "")))
    return (location.data, location.wal, location.user, *logs, *files)


def client_places(location: MemberLocation) -> list[tuple[str, str]]:
    return places_in(location.options.get("listen-client-urls", LISTENING["listen-client-urls"]))


def places_in(urls: str) -> list[tuple[str, str]]:
    return [place(each) for each in re.findall(r"https?://([^,/\s]+)", urls)]


def listed_file(line: str) -> ListedFile:
    """ValueError if this is not a line of the script."""
    size, uid, mode, changed, owner, path = line.split(" ", 5)
    owner = uid if owner == "UNKNOWN" else owner
    return ListedFile(path, int(size), int(uid), owner, int(mode, 16), float(changed))


def bad_file(role: str, path: str, state: str, barrier: str) -> BadFile:
    return BadFile(role, path, FileState[state], listed_file(barrier) if barrier else None)


def listeners(sockets: str, location: MemberLocation) -> tuple[tuple[str, str], ...]:
    """Address and program of what listens where the member does, from the output of `ss`. That
    names only programs of this user, unless it is root."""
    urls = ",".join(location.options.get(name, default) for name, default in LISTENING.items())
    wanted = places_in(urls)
    found = []
    for words in (line.split(None, 5) for line in sockets.splitlines()):
        host, port = place(words[3] if len(words) > 3 else "")
        if any(port == own and (host == ours or "*" in (host, ours)) for ours, own in wanted):
            program = re.search(r'\(\("([^"]*)",pid=(\d+)', words[-1])
            found.append((words[3], f"{program[1]} (process {program[2]})" if program else ""))
    return tuple(found)


def place(address: str) -> tuple[str, str]:
    host, _, port = address.rpartition(":")
    host = host.partition("%")[0].strip("[]")
    return {"0.0.0.0": "*", "::": "*", "localhost": "127.0.0.1"}.get(host, host), port
