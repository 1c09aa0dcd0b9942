"""Finds out whether a running etcd would open the same database and WAL at its next start.

It would not if its directory was renamed, or replaced with a copy or a link, while it ran. etcd
goes on writing to the files that it has open, and shows no sign of that.
"""

from etcdpilot.hosts.scripts.inventory import CONFIGURATION

# moved_file PID DATA WAL: sets `moved` to the present path of such a file, or fails. It also fails
# for a process that was started with another directory than DATA: that is a change of its settings.
# For a sound member, it starts no program.
MOVED_FILE = (
    CONFIGURATION
    + r"""
has_open() {
    for descriptor in "/proc/$1/fd"/*; do [ "$descriptor" -ef "$2" ] && return; done
    return 1
}
directory_option() ( # PID, the option, its variable
    config=$(configuration_of "$1")
    if [ -n "$config" ]; then
        value=$(echo "$config" | base64 -d | tr -d "\r\"'" | sed -n -E "s/ +(#.*)?$//; s/^[ {]*$2 *: *//p")
        value=${value%,}
    else
        value=$(tr '\0' '\n' <"/proc/$1/cmdline" | sed -n -E -e "s/^--?$2=//p" -e "/^--?$2\$/{n;p}" | tail -n 1)
        [ -n "$value" ] || value=$(tr '\0' '\n' <"/proc/$1/environ" | sed -n "s/^$3=//p")
    fi
    case $value in '' | null | '~') exit ;; /*) ;; *) value=$(readlink "/proc/$1/cwd")/${value#./} ;; esac
    printf %s "${value%/}"
)
moved_file() {
    for newest_wal in "$3"/*.wal; do :; done
    has_open "$1" "$2/member/snap/db" && has_open "$1" "$newest_wal" && return 1
    [ "$(directory_option "$1" data-dir ETCD_DATA_DIR)" = "${2%/}" ] || return 1
    own_wal=$(directory_option "$1" wal-dir ETCD_WAL_DIR)
    for descriptor in "/proc/$1/fd"/*; do
        [ -f "$descriptor" ] && moved=$(readlink "$descriptor") || continue
        case $moved in
        *.tmp/0000000000000000-0000000000000000.wal) continue ;; # of a first start
        */snap/db) expected=$2/member/snap/db ;;
        *.wal) expected=${own_wal:-$2/member/wal}/${moved##*/} ;;
        *) continue ;;
        esac
        [ "$descriptor" -ef "$expected" ] || [ "$descriptor" -ef "/proc/$1/root$expected" ] && continue
        [ "$(readlink "$descriptor")" = "$moved" ] && return # etcd has not replaced it meanwhile
    done
    return 1
} 2>/dev/null
"""
)
