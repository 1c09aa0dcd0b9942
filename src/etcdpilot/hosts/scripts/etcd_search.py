"""The part of the script `look_at_host.py` that finds all etcds of a host: running processes, and
those that systemd or Kubernetes would start.

Each is described in lines of `name=value`: the properties of its unit, and facts about its data.
"""

from etcdpilot.hosts.scripts.programs import OF_ROOT, VERSION_OF

# Properties of units to read with systemctl.
PROPERTIES = (
    "Id,MainPID,FragmentPath,UnitFileState,ActiveState,Result,NRestarts,ExecStartPre,ExecStart,Environment,"
    "EnvironmentFiles,DropInPaths"
)

# configuration_of PID: prints the configuration file of an etcd, in base64.
CONFIGURATION = r"""
configuration_of() {
    grep -qsiE 'config.file' "/proc/$1/cmdline" "/proc/$1/environ" || return 0 # saves four processes
    file=$(tr '\0' '\n' <"/proc/$1/cmdline" | sed -n -E -e 's/^--?config-file=//p' -e '/^--?config-file$/{n;p}' | tail -n 1)
    [ -n "$file" ] || file=$(tr '\0' '\n' <"/proc/$1/environ" | sed -n 's/^ETCD_CONFIG_FILE=//p')
    case $file in '') return 0 ;; /*) ;; *) file=$(readlink "/proc/$1/cwd")/$file ;; esac
    [ -f "/proc/$1/root$file" ] && head -c 100000 -- "/proc/$1/root$file" | base64 -w 0
}
"""

# is_etcd PID: whether a process is called etcd, perhaps with a version, such as `etcd-3.5.17`.
# Programs such as `etcd-backup.sh` are not etcd.
IS_ETCD = r"""
is_etcd() {
    { read -r name <"/proc/$1/comm"; } 2>/dev/null || return
    case $name in etcd | etcd[0-9]* | etcd[-.][0-9]* | etcd[-.]v[0-9]*) ;; *) return 1 ;; esac
}
"""

# kill_suspended UNIT: to stop a process, systemd resumes it. A former leader then revokes leases.
# The unit's journal gets a line, so that nobody takes this for a crash.
OWN_KILL = "so etcdpilot kills it"
KILL_SUSPENDED = rf"""
kill_suspended() {{
    pids=$(grep -ls '^State:.T' /proc/[0-9]*/status | cut -d / -f 3)
    frozen=$(systemctl show --value -p FreezerState -- "$1" | grep '^fr')
    [ -z "$frozen" ] || pids="$pids $(pidof etcd) $(systemctl show --value -p MainPID -- "$1")"
    # shellcheck disable=SC2086 # a list of PIDs
    for pid in $(printf '%s\n' $pids | sort -u); do
        group=$(systemctl show --value -p ControlGroup -- "$1")
        cut -d : -f 3- "/proc/$pid/cgroup" | grep -qxF -- "$group" || continue
        printf '%s\n' 'MESSAGE=etcd is suspended, {OWN_KILL}' "OBJECT_SYSTEMD_UNIT=${{group##*/}}" | logger --journald
        kill -s KILL "$pid"
    done 2>/dev/null
    [ -z "$frozen" ] || systemctl thaw -- "$1" 2>/dev/null || :
}}
"""

# kill_leaderless UNIT: its stop job must exist already, so that systemd does not restart it.
# A kill counts as a failure, so a unit that may act on one is spared: it could fence its host.
# So is a wrapper such as `docker run`, because its etcd would outlive it.
KILL_LEADERLESS = rf"""{IS_ETCD}
kill_leaderless() {{
    main=$(systemctl show -p MainPID -- "$1" | cut -d = -f 2)
    actions=$(systemctl show -p OnFailure -p FailureAction -p ExecStop -p ExecStopPost -- "$1" |
        cut -d = -f 2 | tr -d '\n')
    if [ "$actions" = none ] && is_etcd "$main"; then
        printf '%s\n' 'MESSAGE=etcd has no quorum, {OWN_KILL}' "OBJECT_SYSTEMD_UNIT=${{1%.service}}.service" | logger --journald
        kill -s KILL "$main" || :
    fi 2>/dev/null
}}
"""

# etcd_processes: prints the PIDs of all members, without `etcd --version` of another look, which
# ends at once.
PROCESSES = (
    IS_ETCD
    + r"""
etcd_processes() {
    for process in /proc/[0-9]*; do
        is_etcd "${process#/proc/}" || continue
        case $(tr '\0' ' ' 2>/dev/null <"$process/cmdline") in
        '' | *' --version '*) ;;
        *) echo "${process#/proc/}" ;;
        esac
    done
}
"""
)

# is_of_node PID: whether it runs in a container with the network of the host, as static pods do.
# pod_process: prints the process of kubeadm's etcd. Other pods of the node may run an etcd, too.
# If kubeadm's certificates are in their usual place, it is the one that uses them.
POD_PROCESS = (
    PROCESSES
    + r"""
is_of_node() { [ ! "/proc/$1/root" -ef / ] && [ "/proc/$1/ns/net" -ef /proc/self/ns/net ]; }
pod_process() {
    for one in $(etcd_processes); do
        is_of_node "$one" || continue
        [ ! -f /etc/kubernetes/pki/etcd/peer.crt ] || grep -qsa /etcd/peer.crt "/proc/$one/cmdline" || continue
        echo "$one"
        return
    done
    return 0
}
"""
)

# describe TEXT: prints TEXT and what can be found out from it. `mains`: processes that were already
# described with their unit.
#
# The data directory is found by the database that the process has open.
#
# To read its version, only the program of a system service is run, and only if root alone can
# change or replace it, because any user can start a process that is called etcd. It is run by its
# path, never as /proc/PID/exe: in a namespace, a user can mount a program of root under another
# path, where it would load libraries of this user ($ORIGIN).
DESCRIBE = (
    OF_ROOT
    + VERSION_OF
    + r"""
settings_of() {
    printf '%s\n' "$1" | sed -n 's/^EnvironmentFiles=\(.*\) (ignore_errors=.*/\1/p' | while IFS= read -r file; do
        sed -n -E 's/^[[:space:]]*(ETCD_(DATA_DIR|WAL_DIR|LISTEN_[A-Z]+_URLS))\s*=\s*/\1=/p' -- "$file" 2>/dev/null
    done | tr -d '\r' | sed -n '1!G;h;$p' # the last assignment counts, so it comes first
}
directory_of() {
    printf '%s\n' "$1" | sed -n -E 's/.*[ "]--?'"$2"'[= ]"?([^$" ;]+).*/\1/p' | head -n 1
    printf '%s\n' "$1" | sed -n -E "s/.*$3=[\"']?([^\"' ]+).*/\1/p" | head -n 1
}
describe() {
    described=$(settings_of "$1"; printf '%s\n' "$1")
    printf '%s\n' "$described"
    main=$(printf '%s\n' "$1" | sed -n 's/^MainPID=\([1-9][0-9]*\)$/\1/p')
    root='' directory=''
    if [ -n "$main" ]; then
        program=$(readlink "/proc/$main/exe")
        directory=$(readlink "/proc/$main/fd/"* | sed -n 's|/member/snap/db$||p' | head -n 1)
        if [ ! "/proc/$main/root" -ef / ]; then
            root=/proc/$main/root
            echo container=yes
        elif [ "/proc/$main/exe" -ef "$program" ] && printf '%s\n' "$1" | grep -q '^FragmentPath=/'; then
            of_root "$program" 2>/dev/null && printf 'version=%s\n' "$(version_of "$program" | head -n 1)"
        fi
    fi
    [ -n "$directory" ] || directory=$(directory_of "$described" data-dir ETCD_DATA_DIR | head -n 1)
    printf 'data=%s\n' "$directory"
    logs=$directory/member/wal
    if [ ! -d "$root$logs" ]; then # wal-dir
        logs=$({
            [ -z "$main" ] || readlink "/proc/$main/fd/"* | sed -n -E 's|/[0-9a-f]{16}-[0-9a-f]{16}\.wal$||p'
            directory_of "$described" wal-dir ETCD_WAL_DIR
        } | head -n 1)
    fi
    for log in "$root${logs:-$directory/member/wal}"/*.wal; do
        [ -f "$log" ] && printf 'log=%s\n' "$(head -c 256 -- "$log" | base64 -w 0)"
        break
    done
    folder=$(printf '%s\n' "$1" | sed -n 's|^ExecStartPre=.*argv\[\]=/bin/sh \(.*\)/guard\.sh .*|\1|p' | head -n 1)
    marker=$folder/etcdpilot.json
    [ -n "$folder" ] && [ -r "$marker" ] && printf 'marker=%s\nwritten=%s\n' "$marker" "$(base64 -w 0 -- "$marker")"
    return 0
}
"""
)

# Needs `etcd_processes`, `unit`, `shown` (its properties) and `marker`, the path of this cluster's
# marker. While the service with this marker runs, it uses the ports and the data, so no other
# process is looked for. Services of the type oneshot are skipped: they may save backups to
# /var/backups/etcd.
FIND = r"""
case $shown in
*" $marker "*) ;;
*FragmentPath=/*) say etcd "$(describe "$shown")" ;;
esac
mains=" $pid "
described=" $unit "
[ -L /lib ] && packaged='' || packaged='/lib/systemd/system/*.service'
# shellcheck disable=SC2013,SC2086 # names of units have no spaces, and $packaged is a pattern
for file in $(
    grep -lsE '^\s*ExecStart\s*=.*/etcd([-.]?v?[0-9][^/ "]*)?("|\s|\\|$)' \
        /etc/systemd/system/*.service /run/systemd/system/*.service \
        /usr/local/lib/systemd/system/*.service /usr/lib/systemd/system/*.service $packaged
); do
    other=${file##*/}
    case $described in *" $other "*) continue ;; esac
    grep -qs '^Type=oneshot' "$file" && continue
    theirs=$(systemctl show -p "$properties" -- "$other")
    id=$(printf '%s\n' "$theirs" | sed -n 's/^Id=//p') # differs for an alias, such as Debian's etcd2.service
    case $described in *" ${id:-$other} "*) continue ;; esac
    described="$described$other $id "
    main=${theirs#*MainPID=}
    mains="$mains${main%%[!0-9]*} "
    say etcd "$(describe "$theirs")"
done
case $shown in
*ActiveState=active*" $marker "* | *" $marker "*ActiveState=active*) ;;
*)
    for other in $(etcd_processes); do
        case $mains in *" $other "*) continue ;; esac
        service=$(sed -n 's|.*/\([^/]*\.service\).*|\1|p' "/proc/$other/cgroup" | head -n 1)
        # A process that was started by hand belongs to the service of sshd or of a session, but is not its main process.
        if [ -n "$service" ] && [ "$(systemctl show -p MainPID -- "$service")" = "MainPID=$other" ]; then
            say etcd "$(describe "$(systemctl show -p "$properties" -- "$service")")"
            continue
        fi
        say etcd "$(describe "MainPID=$other
ActiveState=active
ExecStart=$(tr '\0\n' '  ' <"/proc/$other/cmdline")
$(tr '\0' '\n' <"/proc/$other/environ" | grep -E '^ETCD_(DATA_DIR|LISTEN_[A-Z]+_URLS)=')")"
    done
    for manifest in /etc/kubernetes/manifests/*etcd*; do
        [ -f "$manifest" ] && say etcd "$(describe "FragmentPath=$manifest
$(grep -E -- '^[^#]*--(data-dir|listen-[a-z]+-urls)=' "$manifest")")"
    done
    ;;
esac
"""
