"""Hosts of programs that use the cluster: over SSH, or this machine. Both run the same scripts."""

import asyncio
import base64
import subprocess
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Protocol

from msgspec import Struct

from etcdpilot.files.environment import child_environment, user_command_environment
from etcdpilot.hosts.scripts.shell_words import command
from etcdpilot.hosts.scripts.write_files import GO_TO, LABEL, SUFFIX
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.consumers import SYSTEM_BUNDLES, ConsumerSpec
from etcdpilot.model.spec.host_files import FileObservation, FileToWrite

LOOK_SECONDS = 30.0
COMMAND_SECONDS = 180.0  # a service may take 90 s to stop

# $1 the numbers of the files whose text is needed; then the files. The user of the program may own
# the folder, and could put a link to a private file of root there: its text would be written into a
# file of that user later. So only links that root alone can change are followed.
LOOK = (
    GO_TO
    + r"""
read_file() { dd if="./$name" iflag=fullblock,nofollow,nonblock status=none; }
look() {
    resolve "$1"
    name=${at##*/}
    go_to "${at%/*}/"
    if [ -L "./$name" ]; then
        echo "$1 is a link that another user can change. Write the path of the file itself." >&2
        return 1
    fi
    [ -r "./$name" ] || { echo "$1 cannot be read by $(id -un)" >&2; return 1; }
    text=''
    if [ -n "$2" ]; then
        text=$(read_file | base64 -w 0)
        [ "$(printf %s "$text" | base64 -d | wc -c)" = "$(stat -c %s -- "./$name")" ] ||
            { echo "$1 was changed while it was read" >&2; return 1; }
    fi
    sum=$(read_file | sha256sum)
    printf '%s\0' "$1" "$(stat -c '%a %s %Y %U' -- "./$name")" "${sum%% *}" "$text"
}
texts=" $1 "
shift
number=0
for path in "$@"; do
    number=$((number + 1)) needed=''
    [ -f "$path" ] || continue
    case $texts in *" $number "*) needed=yes ;; esac
    (look "$path" "$needed") || exit
done
"""
)

# $1 the unit; then path, mode and owner of each file. The input has a line for each with its
# content in base64: other users can see arguments. An existing file keeps its owner, group and
# mode, but a private one never becomes readable by all users. Without an owner, a new private file
# belongs to the user of the unit. The folder may belong to that user too, who could put a link in
# place of an unfinished file. So files are written in a directory of root, and then moved. Its name
# begins with a dot, so that kubelet ignores it.
WRITE = (
    GO_TO
    + LABEL
    + rf"""
set -eu
umask 077
user=
[ -z "$1" ] || user=$(systemctl show --value -p User -- "$1" 2>/dev/null) || user=
shift
put() {{
    folder=${{1%/*}} name=${{1##*/}} mode=$2 owner=$3
    make_folder "$folder"
    go_to "$folder"
    [ ! -L "./$name" ] || {{ echo "$1 is a link. Write the path of the file itself in the cluster file." >&2; exit 1; }}
    new=$PWD/.$name{SUFFIX}
    rm -rf -- "$new"
    mkdir -m 0700 -- "$new"
    go_into_own "$new"
    : >new
    if [ -f "../$name" ]; then
        chown --reference="../$name" new 2>/dev/null || [ "$(id -u)" != 0 ]
        chmod --reference="../$name" new
        chmod ug-s new
    else
        if [ -z "$owner" ] && [ "$mode" = 600 ]; then owner=$user; fi
        [ -z "$owner" ] || [ "$(id -u)" != 0 ] || chown -- "$(with_group "$owner")" new
        chmod "$mode" new
    fi
    [ "$mode" != 600 ] || chmod o-rwx new
    IFS= read -r content
    printf %s "$content" | base64 -d >>new
    sync new
    mv -fT -- new "../$name"
    cd ..
    relabel "./$name"
    rmdir -- "./.$name{SUFFIX}"
    sync .
}}
while [ "$#" -gt 0 ]; do
    (put "$1" "$2" "$3")
    shift 3
done
"""
)

# Pairs of a file and the name of its copy in the same folder. Earlier copies get numbers. As in
# WRITE, the copy is made in a directory of root.
KEEP_COPIES = (
    GO_TO
    + rf"""
set -eu
umask 077
keep() {{
    name=${{1##*/}} copy=${{2##*/}}
    go_to "${{1%/*}}"
    new=$PWD/.$name{SUFFIX}
    rm -rf -- "$new"
    mkdir -m 0700 -- "$new"
    go_into_own "$new"
    cp -RPp -- "../$name" old
    if [ -f old ] && [ ! -L old ]; then
        chmod ug-s,o-rwx old
        sync old
        mv -fT --backup=numbered -- old "../$copy"
    fi
    cd ..
    rm -rf -- "./.$name{SUFFIX}"
    sync .
}}
while [ "$#" -gt 0 ]; do
    (keep "$1" "$2")
    shift 2
done
"""
)

# Prints those of the paths that are links, or the system's CA bundle.
SHARED = rf"""
for path in "$@"; do
    [ ! -L "$path" ] || printf '%s\0' "$path"
    for bundle in {" ".join(SYSTEM_BUNDLES)}; do
        [ ! "$path" -ef "$bundle" ] || printf '%s\0' "$path"
    done
done
"""

FIRST_THERE = 'for path in "$@"; do [ ! -f "$path" ] || { printf %s "$path"; break; }; done'

REMOVE = GO_TO + 'go_to "${1%/*}" && rm -f -- "./${1##*/}"'

# $1 a file, $2 its new owner.
GIVE = (
    GO_TO
    + 'go_to "${1%/*}" && { [ "$(id -u)" != 0 ] || chown -h -- "$(with_group "$2")" "./${1##*/}"; }'
)

UNIT_USER = 'systemctl show --value -p User -- "$1" 2>/dev/null || :'

RUN_LINE = 'exec /bin/sh -c "$1" </dev/null'

# $1 the command. Prints `ok`, or why it failed.
TRY = r"""
if said=$(/bin/sh -c "$1" 2>&1 </dev/null); then echo ok; else printf 'no %s' "$said"; fi
"""


class Runner(Protocol):
    """Runs scripts with arguments on a host, as root where that is possible."""

    async def run(
        self,
        doing: str,
        script: str,
        *arguments: str,
        stdin: Iterable[bytes] = ...,
        patience: float = ...,
        changes: bool = ...,
    ) -> bytes: ...


class ConsumerHost(Struct, frozen=True):
    """The host of one consumer. HostFailed if it cannot be reached, or if a script fails."""

    consumer: ConsumerSpec
    runner: Runner

    async def look(self, paths: Sequence[str], texts: Sequence[str]) -> tuple[FileObservation, ...]:
        """Those of the files that exist; with their text for those in `texts`."""
        numbers = " ".join(str(place) for place, path in enumerate(paths, 1) if path in texts)
        printed = await self.runner.run(
            "reading its files", LOOK, numbers, *paths, patience=LOOK_SECONDS, changes=False
        )
        words = printed.decode(errors="surrogateescape").split("\0")[:-1]
        return tuple(file_seen(*words[at : at + 4]) for at in range(0, len(words) - 3, 4))

    async def shared(self, paths: Sequence[str]) -> frozenset[str]:
        """Those of the paths that are links, or that lead to the system's CA bundle."""
        printed = await self.runner.run("looking for links", SHARED, *paths, changes=False)
        return frozenset(printed.decode(errors="surrogateescape").split("\0")[:-1])

    async def system_bundle(self) -> str:
        """The path of the CAs that the whole host trusts; empty if it has none."""
        doing = "looking for the CA bundle of the system"
        printed = await self.runner.run(doing, FIRST_THERE, *SYSTEM_BUNDLES, changes=False)
        return next((path for path in SYSTEM_BUNDLES if path.encode() == printed), "")

    async def keep_copies(self, copies: Mapping[str, str]) -> None:
        """`copies`: by the path of each file, that of its copy in the same directory."""
        if copies:
            words = [word for pair in copies.items() for word in pair]
            await self.runner.run("copying its files", KEEP_COPIES, *words)

    async def write(self, files: Sequence[FileToWrite]) -> None:
        """Existing files keep their owner and mode."""
        words = [word for file in files for word in (file.path, f"{file.mode:o}", file.owner)]
        contents = [base64.b64encode(file.data) + b"\n" for file in files]
        await self.runner.run(
            "writing its files", WRITE, self.consumer.unit, *words, stdin=contents
        )

    async def give(self, path: str, owner: str) -> None:
        await self.runner.run(f"giving {path} to {owner}", GIVE, path, owner)

    async def unit_user(self) -> str:
        """Empty if its unit has none."""
        doing, unit = "reading the user of its unit", f"{self.consumer.unit}.service"
        printed = await self.runner.run(doing, UNIT_USER, unit, changes=False)
        return printed.decode(errors="replace").strip()

    async def clock(self) -> int:
        """Its time, in seconds since 1970."""
        return int(await self.runner.run("reading its clock", "date +%s", changes=False))

    async def remove(self, path: str) -> None:
        await self.runner.run(f"removing {path}", REMOVE, path)

    async def do(self, doing: str, line: str) -> None:
        """Run a command line. HostFailed with its output if it fails."""
        await self.runner.run(doing, RUN_LINE, line, patience=COMMAND_SECONDS)

    async def output_of(self, doing: str, line: str) -> str:
        """Run a command line that changes nothing, and return what it prints."""
        printed = await self.runner.run(doing, RUN_LINE, line, changes=False)
        return printed.decode(errors="replace")

    async def why_not(self, line: str) -> str:
        """Empty if the command line succeeds; otherwise what it printed. Each line is marked,
        because the user of the program may have chosen it."""
        printed = await self.runner.run("checking it", TRY, line, changes=False)
        said = printed.decode(errors="replace")
        if said.startswith("ok"):
            return ""
        lines = said[3:].strip().splitlines()[-6:]
        return "\n".join(f"> {line}" for line in lines) or "its check fails"


def file_seen(path: str, status: str, digest: str, text: str) -> FileObservation:
    mode, size, modified, owner = status.split(" ", 3)
    return FileObservation(
        path,
        int(mode, 8),
        owner,
        int(size),
        digest,
        base64.b64decode(text).decode(errors="surrogateescape"),
        float(modified),
    )


@asynccontextmanager
async def open_consumer(consumer: ConsumerSpec) -> AsyncIterator[ConsumerHost]:
    assert consumer.secret is None, f"{consumer.title} has no host"
    if not consumer.host:
        yield ConsumerHost(consumer, ThisMachine(consumer.title))
        return
    from etcdpilot.hosts.connection.shell import Shell
    from etcdpilot.hosts.connection.ssh_login import SshLogin  # asyncssh takes a while to import

    shell = Shell(consumer.title, SshLogin.of(consumer.host, consumer.ssh))
    try:
        yield ConsumerHost(consumer, shell)
    finally:
        await shell.close()


class ThisMachine(Struct, frozen=True):
    """Runs scripts here, as the user of etcdpilot."""

    name: str

    async def run(
        self,
        doing: str,
        script: str,
        *arguments: str,
        stdin: Iterable[bytes] = (),
        patience: float = COMMAND_SECONDS,
        changes: bool = True,
    ) -> bytes:
        is_of_user = script in (RUN_LINE, TRY)
        try:
            done = await asyncio.to_thread(
                subprocess.run,
                ["/bin/sh", "-c", command(script, *arguments)],
                input=b"".join(stdin),
                env=user_command_environment() if is_of_user else child_environment(),
                capture_output=True,
                timeout=patience,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise self._failed(doing, f"It took longer than {patience:.0f} s.") from error
        if done.returncode:
            last = done.stderr.decode(errors="replace").strip().splitlines()[-6:]
            marked = "\n".join(f"> {line}" for line in last)
            raise self._failed(doing, marked or f"It failed with exit code {done.returncode}.")
        return done.stdout

    def _failed(self, doing: str, why: str) -> HostFailed:
        remedy = "Correct that, then run the same command again. It continues where it stopped."
        return HostFailed(self.name, f"{self.name} failed while {doing}.", why=why, remedy=remedy)
