"""Copies etcd's programs to a host, into a folder for their version, and switches symlinks to it.

Each program has its own channel: sshd acknowledges every 2 MB, so that with a round trip of 50 ms
one channel transfers at most 40 MB/s.
"""

import functools
import struct
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.files.user_files import digest_of
from etcdpilot.hosts.scripts.programs import OF_ROOT, VERSION_OF
from etcdpilot.hosts.scripts.write_files import GO_TO, KEEP, LABEL
from etcdpilot.releases.local_binaries import PROGRAMS

if TYPE_CHECKING:
    from etcdpilot.hosts.connection.shell import Shell
    from etcdpilot.hosts.host_interface import Binaries

SEND = b"send\n"
PIECE = 1 << 18
MACHINES = {
    0x3E: "amd64",
    0xB7: "arm64",
    0x15: "ppc64le",
    0x16: "s390x",
    0xF3: "riscv64",
}  # e_machine of ELF

IS_WHOLE = r"""
is_whole() {
    where=$1
    shift
    [ -f "$where/SHA256SUMS" ] && [ "$(cat -- "$where/SHA256SUMS")" = "$manifest" ] || return 1
    # The manifest was written last. A program that is newer was changed later.
    for program; do [ -x "$where/$program" ] && [ ! "$where/$program" -nt "$where/SHA256SUMS" ] || return 1; done
}
"""

# $1 the folder of this version, $2 the manifest; then the programs. Prints `send` if they are
# needed.
PREPARE = (
    IS_WHOLE
    + r"""
set -eu
umask 022
folder=$1 manifest=$2
shift 2
if ! is_whole "$folder" "$@"; then
    mkdir -p -- "$(dirname -- "$folder")"
    rm -rf -- "$folder.new"
    mkdir -- "$folder.new"
    echo send
fi
"""
)

# Directories above may belong to etcd's user, as /opt/etcd often does. So the scripts change to the
# directory that PREPARE has created, and use relative names: root follows no link of that user.

# $1 the path, $2 the size, because the end of an interrupted stream looks like a normal end.
RECEIVE = (
    GO_TO
    + r"""
set -eu
umask 022
go_into_own "${1%/*}"
program=./${1##*/}
cat >"$program" || { rm -f -- ./*; exit 1; } # the disk may be full, and etcd may need the space
[ "$(stat -c %s -- "$program")" = "$2" ] || { echo "$1 was not received completely" >&2; exit 1; }
chmod 0755 -- "$program"
sync -- "$program"
"""
)

# label_release FOLDER
LABEL_RELEASE = (
    LABEL
    + r"""
label_release() { ! command -v restorecon >/dev/null || { go_to "$1" && relabel .. . && label_binaries ./etcd*; }; }
"""
)

# $1 the folder of this version, $2 the folder of the symlinks, $3 the manifest, $4 the version;
# then the programs. The manifest is written last. If it exists, all programs are complete, so that
# a repeated install checks only the manifest.
FINISH = (
    IS_WHOLE
    + VERSION_OF
    + GO_TO
    + KEEP
    + LABEL_RELEASE
    + r"""
set -eu
umask 022
folder=$1 bin=$2 manifest=$3 version=$4
shift 4

point_to() {
    if [ -e "$bin/$1" ] && [ ! -L "$bin/$1" ]; then
        keep "$bin/$1" # a package's own file
    fi
    [ "$(readlink -- "$bin/$1")" = "$folder/$1" ] && return
    ln -sfn -- "$folder/$1" "$bin/.$1.etcdpilot-new"
    mv -fT -- "$bin/.$1.etcdpilot-new" "$bin/$1"
    label_binaries "$bin/$1"
}

if ! is_whole "$folder" "$@"; then
    new=$folder.new
    go_into_own "$new"
    is_binary() { :; } # the user has chosen this program, so it may be a script
    said=$(version_of ./etcd) || { echo "the etcd that was copied to this host does not run" >&2; exit 1; }
    case "$said " in
    *" $version"[!0-9]*) ;;
    *) echo "the etcd that was copied to this host has another version: $said" >&2; exit 1 ;;
    esac
    printf '%s\n' "$manifest" >SHA256SUMS
    sync -- SHA256SUMS .
    rm -rf -- "$folder.old" # of an interrupted run
    [ ! -e "$folder" ] || mv -T -- "$folder" "$folder.old"
    mv -T -- "$new" "$folder"
    rm -rf -- "$folder.old"
    sync -- "${folder%/*}" "${folder%/*}/.." "${folder%/*}/../.."
fi
(label_release "$folder")
mkdir -p -- "$bin"
go_to "$bin"
bin=.
for program; do point_to "$program"; done
sync -- . ..
"""
)


# switch_to FOLDER LINKS
SWITCH_TO = (
    GO_TO
    + LABEL_RELEASE
    + r"""
switch_to() {
    (label_release "$1") && go_to "$2" || return
    for program in "$1"/etcdutl "$1"/etcdctl "$1"/etcd; do
        [ -x "$program" ] || continue
        name=${program##*/}
        ln -sfn -- "$program" ".$name.etcdpilot-new" && mv -fT -- ".$name.etcdpilot-new" "$name" || return
        label_binaries "./$name"
    done
    sync .
}
"""
)

# $1 the folder of installed programs, $2 the folder of the symlinks.
POINT_TO = SWITCH_TO + 'switch_to "$1" "$2"'

# relocate LINKS: if they lead to the former place (`LIBRARIES`), copies that release to the present
# one, and switches them. The original stays, because another member may run it. If the copy fails,
# as on a full disk, the member starts from the former place.
RELOCATE = (
    IS_WHOLE
    + SWITCH_TO
    + r"""
copy_release() {
    go_into_own "$1" && exec 7<. && umask 022 && make_folder "${2%/*}" && go_into_own "${2%/*}" || return
    name=./${2##*/}
    rm -rf -- "$name.new"
    cp -R --preserve=mode,timestamps -- /proc/self/fd/7/. "$name.new" && sync -- "$name.new"/* "$name.new" &&
        mv -T -- "$name.new" "$name" && sync . || { rm -rf -- "$name.new"; return 1; }
}
relocate() (
    former=${1%/*}/lib/etcdpilot
    [ -n "$1" ] && [ -d "$former" ] && old=$(readlink -- "$1/etcd") || exit 0
    case $old in "$former"/etcd-*/etcd) old=${old%/etcd} ;; *) exit 0 ;; esac
    new=${1%/*}/libexec/etcdpilot/${old##*/}
    manifest=$(cat -- "$old/SHA256SUMS") && is_whole "$old" etcd || exit 0
    [ -e "$new" ] || (copy_release "$old" "$new") || exit 0
    is_whole "$new" etcd && (go_into_own "$new") && switch_to "$new" "$1"
)
"""
)


# $1 the directory of the programs that a member runs, $2 the folder of this version. Copies them as
# RECEIVE would, and prints their manifest.
COPY_OWN = (
    OF_ROOT
    + GO_TO
    + r"""
set -eu
umask 022
of_root "$1/etcd"
of_root "$1/etcdctl"
mkdir -p -- "$(dirname -- "$2")"
rm -rf -- "$2.new"
mkdir -- "$2.new"
go_into_own "$2.new"
cp -L -- "$1/etcd" "$1/etcdctl" .
chmod 0755 etcd etcdctl
sync -- etcd etcdctl
sha256sum etcd etcdctl
"""
)
ARE_OWN = (
    OF_ROOT + 'of_root "$1/etcd" 2>/dev/null && of_root "$1/etcdctl" 2>/dev/null && echo yes; true'
)


async def can_install_own(shell: Shell, directory: str) -> bool:
    """Whether the host has etcd and etcdctl there, and only root can change them."""
    return bool(await shell.run("looking for etcdctl", ARE_OWN, directory, changes=False))


async def install_own(shell: Shell, binaries: Binaries) -> None:
    """Install programs that the host already has, in `binaries.directory`."""
    doing, folder = (
        f"installing etcd {binaries.version}",
        f"{binaries.library}/etcd-{binaries.version}",
    )
    copied = (await shell.run(doing, COPY_OWN, binaries.directory, folder)).decode().strip()
    await shell.run(
        doing, FINISH, folder, binaries.bin, copied, binaries.version, "etcd", "etcdctl"
    )


def programs(directory: str) -> list[Path]:
    return [path for name in PROGRAMS if (path := Path(directory) / name).is_file()]


def pieces(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while piece := file.read(PIECE):
            yield piece


HASHING = threading.Lock()


def manifest(directory: str) -> str:
    """In the format of sha256sum. Computed once, even if all hosts need it at the same time."""
    with HASHING:
        return manifest_of(directory)


def hash_in_advance(directory: str) -> None:
    """Compute the manifest on another processor while the first steps run."""

    def compute() -> None:
        with suppress(OSError):  # the installation tries again, and reports it
            manifest(directory)

    threading.Thread(target=compute, daemon=True).start()


@functools.lru_cache(maxsize=8)
def manifest_of(directory: str) -> str:
    return "\n".join(f"{digest_of(path)}  {path.name}" for path in programs(directory))


def architecture_of(path: Path) -> str:
    """Such as amd64, from the header of an ELF file; empty for other files."""
    with path.open("rb") as file:
        head = file.read(20)
    if head[:4] != b"\x7fELF":
        return ""
    (machine,) = struct.unpack_from("<H" if head[5] == 1 else ">H", head, 18)
    return MACHINES.get(machine, f"machine {machine}")
