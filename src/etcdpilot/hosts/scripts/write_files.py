"""Writes files on a host: one stream with temporary names, synced, then all renamed."""

import posixpath
from collections.abc import Iterator, Sequence

from etcdpilot.files.scripts import script_beside
from etcdpilot.model.spec.host_files import FileToWrite

UNITS = "/etc/systemd/system"
# always the same, so that the next run replaces the files of an interrupted one
SUFFIX = ".etcdpilot-new"

MAKE_USER = r"""
make_user() {
    [ -n "$1" ] && ! id -u -- "$1" >/dev/null 2>&1 || return 0
    case $1 in *[!A-Za-z0-9_-]*) echo "$1 is not a valid name for a system user" >&2; return 1 ;; esac
    if systemd-sysusers --help 2>/dev/null | grep -q -e --inline; then # since systemd 238
        systemd-sysusers --inline "u $1 - \"etcd\" /"
    else
        useradd --system --user-group --no-create-home --home-dir / --shell /sbin/nologin --comment etcd -- "$1"
    fi
}
"""

# Matches the drop-ins that would start another etcd than the new unit.
REPLACED_DROP_INS = r"""
replaced='^\s*(ExecStart|EnvironmentFile|User|Group|Type)\s*=|^[^#;]*ETCD_\w+='
"""

# $1 a unit. Prints its file and the drop-ins that will be replaced with it, each followed by NUL.
REPLACED_UNIT_FILES = (
    REPLACED_DROP_INS
    + r"""
file=$(systemctl show -p FragmentPath -- "$1") || exit
[ ! -f "${file#*=}" ] || { cat -- "${file#*=}" && printf '\0'; }
for file in "/etc/systemd/system/$1.d"/*.conf; do
    if grep -qsE "$replaced" -- "$file"; then cat -- "$file" && printf '\0'; fi
done
"""
)

# $1 a file of somebody else. It may be there again although an earlier one was kept, for example
# after Ansible has written it again. So the earlier ones get numbers.
KEEP = r"""
keep() { mv -T --backup=numbered -- "$1" "$1.before-etcdpilot"; }
"""

# Directories above may belong to the service's user, who could create links to other directories
# there. So a link is followed only if it and all directories above belong to root. The scripts then
# change to the directory, and use relative names. `env pwd` asks the system where they are: bash
# prints what it found before it changed the directory, which a link may have replaced meanwhile.
GO_TO = r"""
resolve() {
    at='' left=$1/ trusted=yes
    while [ -n "$left" ]; do
        part=${left%%/*} left=${left#*/}
        if [ -n "$trusted" ] && [ -L "$at/$part" ] && [ "$(stat -c %u -- "$at/$part")" = 0 ]; then
            link=$(readlink -- "$at/$part") left=$link/$left
            case $link in /*) at='' ;; esac
        elif [ "$part" = .. ]; then
            at=${at%/*}
        elif [ -n "$part" ] && [ "$part" != . ]; then
            at=$at/$part
            [ -O "$at" ] || trusted=''
        fi
    done
}
go_to() {
    resolve "$1"
    cd -P -- "$at/" && [ "$(env pwd -P)" = "${at:-/}" ] ||
        { echo "$1 cannot be used: it is not a directory, or another user can change a link in its path." \
            "Use the path without links." >&2; return 1; }
}
make_folder() {
    [ -d "$1" ] || (make_folder "$(dirname -- "$1")" && go_to "$(dirname -- "$1")" &&
        umask 022 && mkdir -p -- "./${1##*/}" && sync .)
}
go_into_own() {
    [ ! -L "$1" ] && go_to "$1" && [ -O . ] || { echo "$1 is not a directory that belongs to root; remove it" >&2; return 1; }
}
# For `chown USER:`, uutils do not set the group.
with_group() { printf %s: "$1" && id -g -- "$1"; }
give_away() { (go_to "$1" && chmod 0700 . && chown -- "$(with_group "$2")" .); }
"""

# $1 the path of the member's unit, then files that will be written. Until that unit is ours, they
# are somebody else's. A hard link keeps the owner and the mode, and the file stays in its place.
# After an interruption, the file may be ours already. So a second copy is only made if the unit was
# written again after the first one, as by an installer.
KEEP_ORIGINALS = (
    GO_TO
    + r"""
set -eu
is_ours() { grep -qs '^# Written by etcdpilot' -- "$1"; }
! is_ours "$1" || exit 0
installed=$(stat -c %Z -- "$1" 2>/dev/null) || installed=0
shift
for path; do
    [ -f "$path" ] && ! is_ours "$path" || continue
    go_to "${path%/*}"
    file=./${path##*/} copy=./${path##*/}.before-etcdpilot
    if [ -e "$copy" ]; then
        [ ! "$file" -ef "$copy" ] && [ "$(stat -c %Z -- "$copy")" -lt "$installed" ] || continue
    fi
    ln -PT --backup=numbered -- "$file" "$copy"
    sync .
done
"""
)

# Whether a data directory keeps its name, so that only `member` inside it is replaced. A mount
# point cannot be renamed. Without its link, a member would leave its disk. A home has other files.
STAYS = r"""
stays() {
    [ -d "$1" ] || return 1
    [ -L "$1" ] || [ -e "$1/.profile" ] || [ -e "$1/.bashrc" ] ||
        [ "$(stat -c %d -- "$1")" != "$(stat -c %d -- "$1/..")" ] || mountpoint -q -- "$1" 2>/dev/null
}
"""

# $1 a data directory. Prints where its restored data waits.
BESIDE = (
    GO_TO
    + STAYS
    + r"""
beside() {
    if [ ! -e "$1.restoring/ready" ] && stays "$1"; then # an earlier release may have begun
        printf %s "$1/member.restoring"
    else
        printf %s "$1.restoring"
    fi
}
"""
)

# Gives files the labels that SELinux expects. On hosts without its tools, this costs nothing.
#
# A file that is renamed keeps the label of the place where it was created. And a service leaves
# systemd's own domain, which may not connect to the other members, only if its binary has the type
# bin_t or usr_t (`corecmd_bin_domtrans` in Fedora's policy).
# relabel [-R] PATH…: as the policy says. It is no error if a file system has no labels.
# label_binaries PATH…: also where the policy has no type for binaries, such as below /srv.
LABEL = r"""
relabel() { ! command -v restorecon >/dev/null || restorecon "$@" >/dev/null 2>&1 </dev/null || :; }
label_binaries() {
    command -v restorecon >/dev/null || return 0
    relabel "$@"
    for labelled; do
        case $(stat -c %C -- "$labelled" 2>/dev/null) in
        *:bin_t:* | *:usr_t:*) ;;
        *:*) chcon -h -t bin_t -- "$labelled" 2>/dev/null || : ;;
        esac
    done
}
"""


# Also changes the owner if a previous run was interrupted before that, or if it is an empty disk.
MAKE_DATA_DIRECTORY = (
    GO_TO
    + LABEL
    + r"""
make_data_directory() {
    [ ! -L "$1" ] || [ -e "$1" ] ||
        { echo "$1 is a link to $(readlink -- "$1"), which is missing. Mount its disk, or create it." >&2; exit 1; }
    [ -d "$1" ] || (umask 022 && mkdir -p -- "$(dirname -- "$1")" && mkdir -m 0700 -- "$1" &&
        while [ "${1%/*}" != "$1" ]; do set -- "${1%/*}"; sync -- "$1/" 2>/dev/null || :; done)
    [ -e "$1/member" ] || { give_away "$1" "$2" && relabel "$1"; }
}
"""
)

# $1 the service's user, $2 its data directory, $3 the unit among the files, $4 the number of
# folders; then the folders; then owner, path and temporary path of every file. The input has a
# line for each file, with its mode and its content: other users can see arguments.
WRITE = (
    MAKE_USER + MAKE_DATA_DIRECTORY + KEEP + REPLACED_DROP_INS + script_beside(__file__, "write.sh")
)

# $1 the path, $2 the stamp. Of a data directory that stays, `member` inside is renamed instead.
# Prints the new path, also if it is repeated with the same stamp.
MOVE_ASIDE = (
    STAYS
    + r"""
set -eu
is_link_to_part() { [ -L "$1" ] && { [ "${1##*/}" = member ] || ls -d -- "$1"/*.wal >/dev/null 2>&1; }; }
if [ -e "$1" ] || [ -L "$1" ]; then
    aside=$1.$2
    if stays "$1" && ! is_link_to_part "$1"; then
        aside=$1/member.$2
        [ ! -e "$1/member" ] || mv -T -- "$1/member" "$aside"
        [ -e "$aside" ] || exit 0
    else
        mv -T -- "$1" "$aside"
    fi
    sync -- "$(dirname -- "$aside")"
    printf %s "$aside"
elif [ -e "$1.$2" ]; then
    printf %s "$1.$2"
fi
"""
)


def arguments(files: Sequence[FileToWrite], user: str, data: str = "") -> tuple[str, ...]:
    folders = tuple(dict.fromkeys(posixpath.dirname(file.path) for file in files))
    units = [
        file.path
        for file in files
        if posixpath.dirname(file.path) == UNITS and file.path.endswith((".service", ".timer"))
    ]
    each = [word for file in files for word in (file.owner or "root", file.path, beside(file.path))]
    return (
        user,
        data,
        posixpath.basename(units[0]) if units else "",
        str(len(folders)),
        *folders,
        *each,
    )


def beside(path: str) -> str:
    folder, name = posixpath.split(path)
    return f"{folder}/.{name}{SUFFIX}"


# For `printf %b`: all bytes but printable ASCII and the backslash are in octal.
ESCAPED = tuple(
    bytes([byte]) if 32 <= byte < 127 and byte != ord("\\") else b"\\0%03o" % byte
    for byte in range(256)
)


def stream(files: Sequence[FileToWrite]) -> Iterator[bytes]:
    """The input of WRITE."""
    yield b"".join(
        b"%o %b\n" % (file.mode, b"".join(ESCAPED[byte] for byte in file.data)) for file in files
    )
