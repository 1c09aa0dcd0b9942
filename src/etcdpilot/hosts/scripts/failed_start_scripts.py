"""The scripts that read the log and the data directory of a member that does not start, or shows
signs of a fault. They change nothing, and run on this machine or over SSH."""

import re
from collections.abc import Awaitable, Callable

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.scripts.etcd_search import CONFIGURATION
from etcdpilot.hosts.scripts.file_stamps import STAMPS
from etcdpilot.hosts.scripts.script_output import UNLESS_KILLED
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

# Finds out whether a running etcd would open the same database and WAL at its next start.
#
# It would not if its directory was renamed, or replaced with a copy or a link, while it ran. etcd
# goes on writing to the files that it has open, and shows no sign of that.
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

# Lets a script confirm that one process ran before and after a probe.
#
# A process that exits loses its arguments and descriptors before it leaves /proc. Every comparison
# with them then fails, which says nothing about the member.
# life_of PID: sets `life` to the start of the process, in ticks of 10 ms since the boot. It is
# empty, and the call fails, if the process is gone or has the kernel's flag PF_EXITING.
# still_runs PID LIFE: whether this is still that process. Neither starts a program.
SAME_PROCESS = r"""
life_of() {
    { read -r life <"/proc/$1/stat"; } 2>/dev/null || life=''
    # shellcheck disable=SC2086 # it splits the fields
    set -- ${life##*) }
    life=''
    [ $# -ge 20 ] && [ $(($7 & 4)) = 0 ] && life=${20}
}
still_runs() { life_of "$1" && [ "$life" = "$2" ]; }
"""


# Prints pairs of a word and a value, each ended by a NUL, and nothing for a sound member.
# $1 data, $2 WAL, $3 user, $4 unit, $5 log file, $6 pattern of pod logs, $7 engine, $8 container;
# then OPTION=FILE, and manager=UNIT for a static pod.
GLANCE = (
    OWN_ENGINE + MOVED_FILE + SAME_PROCESS + UNLESS_KILLED + script_beside(__file__, "glance.sh")
)
# The same, and the process and the files. If a program that all probes use fails, so does the
# script: its silence would pass for missing files.
EXAMINE = GLANCE + STAMPS + script_beside(__file__, "examine.sh")
# With the same arguments, the logs of etcd and its manager. A stack can have thousands of lines.
READ_LOG = OWN_ENGINE + UNLESS_KILLED + ENGINE_LOG + script_beside(__file__, "read_log.sh")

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
