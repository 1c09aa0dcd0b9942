"""Deletes etcd's files in a kept copy, and nothing else. It needs no GNU tools, and no free space.

The database goes first, and then the WAL from its beginning. So whatever an interruption leaves
lacks its database, and cannot pass for an older, complete copy.
"""

from collections.abc import Iterable

from msgspec import Struct

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.reports.pruned_copies import Hold
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.reports.unused_data import KeptPlace
from etcdpilot.model.state.rebuild_record import ACCEPTED_MARK, JOIN_MARK, REBUILD_FILE

# $1 the copy, $2 its real folders and files, one a line, $3 the fingerprint from before the
# question. Then the data directory and the WAL directory of each member on this machine.
#
# Files are compared by inode, which sees through links, bind mounts and containers. A link that has
# appeared since the search is not followed: etcd's user may own the copy.
GUARDS = script_beside(__file__, "deletion_guards.sh")

DELETE_KEPT = (
    GUARDS
    + r"""
flush() { sync -- "$part" 2>/dev/null || sync -- "${part%/*}/" 2>/dev/null || sync; }
# shellcheck disable=SC2086 # a pattern
remove_folder() { [ ! -d "$part" ] || rmdir -- "$part"/$hex-$hex.wal "$part" 2>/dev/null || :; }
for_parts of_kind database rm -f -- && for_parts flush && for_files rm -f -- && for_parts remove_folder || exit
for folder in "$copy/member" "$copy"; do
    [ ! -L "$copy" ] && [ ! -L "$folder" ] && cd -- "$folder" 2>/dev/null || continue
    rm -f -- @NOTES@
    for each in snap wal member; do
        if [ -L "$each" ] && [ ! -e "$each" ]; then rm -f -- "$each"; else rmdir -- "$each" 2>/dev/null; fi
    done
done
cd /
if [ -e "$copy" ]; then rmdir -- "$copy" 2>/dev/null || say left "$copy"; else rm -f -- "$copy"; fi
""".replace("@NOTES@", f"{REBUILD_FILE} {ACCEPTED_MARK} {JOIN_MARK}*")
)


class GuardAnswer(Struct, frozen=True):
    hold: Hold | None = None
    fingerprint: str = ""  # changes with the files
    left: tuple[str, ...] = ()  # directories that still have files which are not etcd's


async def inspect_files(
    run: RunScript, copy: KeptPlace, members: Iterable[MemberLocation]
) -> GuardAnswer:
    """Tell whether the copy must stay. Raises HostFailed."""
    return parse_answer(await run(f"reading {copy.path}", GUARDS, *arguments(copy, "", members)))


async def delete_files(
    run: RunScript, copy: KeptPlace, members: Iterable[MemberLocation], fingerprint: str
) -> GuardAnswer:
    """Ask all guards again, and delete the copy if none holds it. Raises HostFailed."""
    words = arguments(copy, fingerprint, members)
    return parse_answer(await run(f"deleting {copy.path}", DELETE_KEPT, *words))


def arguments(copy: KeptPlace, fingerprint: str, members: Iterable[MemberLocation]) -> list[str]:
    live = (path for each in members for path in (each.data, each.wal))
    parts = "\n".join(each for each in copy.parts if each.isprintable())
    return [copy.path, parts, fingerprint, *live]


def parse_answer(output: bytes) -> GuardAnswer:
    said = answers(output)
    hold = Hold(said.first("hold")) if said["hold"] else None
    return GuardAnswer(hold, said.first("fingerprint"), tuple(said["left"]))
