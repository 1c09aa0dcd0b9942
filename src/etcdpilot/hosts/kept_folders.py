"""Lists the folders with files of etcd in and beside a data directory. Needs no GNU tools."""

import posixpath
import stat
from dataclasses import dataclass, field

from etcdpilot.hosts.data import INDEXED
from etcdpilot.hosts.script_output import pairs_in
from etcdpilot.model.reports.starts import ListedFile

# $1 the data directory, $2 that of the WAL, then the data directories of other etcds.
# `walk` takes a folder, how deep it may go, and through how many folders without a sign of etcd.
# A running etcd locks its database, and one that starts waits for this test.
SEARCH_KEPT = r"""
data=$1 wal=$2 parent=${1%/*} name=${1##*/}
shift 2
for tool in stat dd; do command -v $tool >/dev/null || { echo "$tool is missing" >&2; exit 1; }; done
say() { printf '%s\0%s\0' "$1" "$2"; }
real() { (cd -P -- "$1" 2>/dev/null && pwd -P); }
is_closed() { [ -d "$1" ] && ! { [ -x "$1" ] && [ -r "$1" ]; }; }
if stat -c %s / >/dev/null 2>&1; then
    describe() { stat -L -c '%d:%i %s %b %Z %Y %n' -- "$@"; }
else
    describe() { stat -L -f '%d:%i %z %b %c %m %N' -- "$@"; }
fi
report() {
    say folder "$1"
    say real "$(real "$1/")"
    if is_closed "$1"; then say closed ''; fi
    if [ -f "$1/db" ] && [ -r "$1/db" ] && command -v flock >/dev/null; then
        flock -sn 3 3<"$1/db" 2>/dev/null || [ $? != 1 ] || say busy ''
    fi
    folder=$1 pattern=$2
    set -- "$1/"
    for file in "$folder"/$pattern "$folder"/.$pattern; do [ ! -f "$file" ] || set -- "$@" "$file"; done
    say files "$(describe "$@" 2>/dev/null)"
}
is_of_etcd() {
    for sign in "$1/member" "$1"/member[._-]*/snap "$1/snap/db" "$1"/wal/*-*.wal "$1"/*-*.wal "$1"/*-*.snap; do
        [ ! -e "$sign" ] || return 0
    done
    [ -f "$1/db" ]
}
walk() {
    [ -d "$1" ] && [ "$2" -ge 0 ] || return 0
    case ${1##*/} in
    lost+found | *.restoring | member.repair | member.copying* | member.copied | *.incomplete | wal.tmp) return 0 ;;
    esac
    if is_of_etcd "$1"; then
        report "$1" '*'
    else
        [ "$3" -gt 0 ] || return 0
        if is_closed "$1"; then report "$1" '*'; fi
        set -- "$1" "$2" $(($3 - 1))
    fi
    for below in "$1"/* "$1"/.[!.]*; do walk "$below" $(($2 - 1)) "$3"; done
}
beside() {
    for entry in "${1%/*}"/* "${1%/*}"/.[!.]*; do
        case ${entry##*/} in
        "${1##*/}") ;;
        *"${1##*/}"* | *back* | *bak* | *old*) walk "$entry" 4 1 ;;
        *) walk "$entry" 3 0 ;;
        esac
    done
}
if is_closed "$data" || is_closed "$data/member" || { [ -d "$parent" ] && [ ! -x "$parent" ]; }; then
    echo "$data: Permission denied" >&2
    exit 1
fi
for other in "$@"; do say other "$(real "$other/member")"; done
for own in "$data" "$data/member" "$data/member/snap" "$wal"; do [ ! -d "$own" ] || report "$own" '*'; done
[ ! -d "$parent" ] || report "$parent" '*db*'
for inner in "$data"/* "$data"/.[!.]*; do walk "$inner" 3 1; done
beside "$data"
for link in "$data" "$data/member"; do [ ! -L "$link" ] || [ ! -d "$link" ] || beside "$(real "$link")"; done
case $wal in "$data"/member/*) ;; *) beside "$wal" ;; esac
[ -z "$parent" ] || for above in "$parent"[._-]*; do walk "$above/$name" 3 0; done
exit 0
"""


@dataclass(frozen=True, slots=True)
class DiskEntry:
    path: str
    inode: str = ""  # with its device
    size: int = 0
    used: int = 0  # bytes on the disk
    changed: int = 0  # its ctime, which a rename sets
    written: int = 0

    @property
    def name(self) -> str:
        return posixpath.basename(self.path)

    @property
    def listed(self) -> ListedFile:
        return ListedFile(self.path, self.size, 0, "", stat.S_IFREG, self.changed)


@dataclass(slots=True)
class DiskFolder:
    path: str
    real: str = ""  # without links
    changed: int = 0
    is_closed: bool = False  # this user may not read it
    is_busy: bool = False  # an etcd runs with its database
    files: dict[str, DiskEntry] = field(default_factory=dict)

    @property
    def logs(self) -> list[DiskEntry]:
        names = (x for x in sorted(self.files) if x.endswith(".wal") and INDEXED.fullmatch(x))
        return [self.files[name] for name in names]


@dataclass(slots=True)
class DiskSurvey:
    folders: dict[str, DiskFolder] = field(default_factory=dict)
    of_others: set[str] = field(default_factory=set)  # the real paths of their `member`


def parse_survey(printed: bytes) -> DiskSurvey:
    """Parse the output of SEARCH_KEPT. Names with control characters are left out."""
    survey, folder = DiskSurvey(), DiskFolder("")
    for word, value in pairs_in(printed):
        if word == "other" and value:
            survey.of_others.add(value)
        elif word == "folder":
            folder = DiskFolder(value, value)
            if value.isprintable():
                survey.folders.setdefault(value, folder)
        elif word == "real":
            folder.real = value or folder.path
        elif word == "files":
            add_entries(folder, value)
        folder.is_closed |= word == "closed"
        folder.is_busy |= word == "busy"
    return survey


def add_entries(folder: DiskFolder, lines: str) -> None:
    for line in lines.split("\n"):
        words = line.split(" ", 5)
        if len(words) < 6 or not all(x.isdecimal() for x in words[1:5]) or not line.isprintable():
            continue
        size, blocks, changed, written = map(int, words[1:5])
        entry = DiskEntry(words[5], words[0], size, blocks * 512, changed, written)
        if not entry.name:
            folder.changed = changed
        elif entry.path == f"{folder.path}/{entry.name}":
            folder.files[entry.name] = entry
