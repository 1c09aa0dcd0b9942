"""Restores the data of a member from a snapshot next to its data directory, and then renames it.

etcdutl does the work, or etcdctl in old releases. The result is in `<data>.restoring/ready`, with a
mark that identifies the restore. If the data directory is a mount point, a link or a home, it is
in `member.restoring` inside.
"""

import asyncio
import os
import shutil
import tempfile
from asyncio.subprocess import DEVNULL, PIPE, STDOUT
from contextlib import suppress
from pathlib import Path

from etcdpilot.files.environment import ETCD_PREFIXES, child_environment
from etcdpilot.hosts.data_directory.data import beside, mark_beside
from etcdpilot.hosts.interface import Restoration
from etcdpilot.hosts.scripts.labels import LABEL
from etcdpilot.hosts.scripts.write import GO_TO, MAKE_USER, STAYS
from etcdpilot.libs.durable_files import make_directory, rename_durably, sync
from etcdpilot.model.reports.disk_room import NEW_WAL
from etcdpilot.model.reports.progress import REPORT_EVERY, DownloadProgress, report

PREPARE_SECONDS = 3600.0  # for 8 GB, after the snapshot was sent
PROGRAMS = ("etcdutl", "etcdctl")

# A data directory that is a mount point belongs to etcd's user, who could replace what root has
# created there by a link. So root changes to its own directory and uses relative names.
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

# $1 the data directory, $2 the mark, $3 the snapshot's size, $4 the directory of the programs, $5
# the user; then the flags of the tool. The snapshot is the input. Each run has its own working
# directory, because after a lost connection a second run can start before the first has ended.
PREPARE = (
    MAKE_USER
    + BESIDE
    + rf"""
set -eu
umask 077
data=$1 mark=$2 size=$3 programs=$4 wanted=$4 user=$5
shift 5
beside=$(beside "$data")
[ ! -e "$beside/ready/mark" ] || [ "$(cat -- "$beside/ready/mark")" != "$mark" ] || exit 0
# A member that was never restarted may still run from the former place.
[ -d "$programs" ] || programs=${{programs%/libexec/etcdpilot/*}}/lib/etcdpilot/${{programs##*/}}
tool=
for each in {" ".join(PROGRAMS)}; do
    [ -z "$tool" ] && [ -x "$programs/$each" ] && tool=$each
done
[ -n "$tool" ] || {{ echo "there is neither etcdutl nor etcdctl in $wanted" >&2; exit 1; }}
go_into_own "$programs"
[ -O "$tool" ] || {{ echo "root does not run $programs/$tool, because it belongs to another user" >&2; exit 1; }}
exec 8<"$tool" # kept open: etcd's user may own a directory above, and could replace the program
make_user "$user"
(umask 022 && mkdir -p -- "$(dirname -- "$beside")")
mkdir -p -- "$beside"
go_into_own "$beside"
rm -rf -- work.* ready
work=$(mktemp -d -- work.XXXXXX)
trap 'rm -rf -- "$work"; rmdir -- "$beside" 2>/dev/null || :' EXIT
trap 'exit 1' HUP INT TERM PIPE
free=$(stat -f -c '%a %S' -- "$work")
free=$((${{free% *}} * ${{free#* }}))
needed=$((size * 2 + {NEW_WAL})) # the disk may have filled since the plan
if [ "$free" -lt "$needed" ]; then
    echo "there is not enough space next to $data: $((needed >> 20)) MiB are needed, $((free >> 20)) MiB are free" >&2
    exit 1
fi
cat >"$work/snapshot.db"
[ "$(stat -c %s -- "$work/snapshot.db")" = "$size" ] || {{ echo "the snapshot was not received completely" >&2; exit 1; }}
env -i PATH="$PATH" ETCDCTL_API=3 \
    /proc/self/fd/8 snapshot restore "$work/snapshot.db" --data-dir="$work/new" "$@" >"$work/said" 2>&1 ||
    {{ tail -n 3 -- "$work/said" >&2; exit 1; }}
rm -- "$work/snapshot.db" "$work/said"
mv -T -- "$work/new/member" "$work/member"
rmdir -- "$work/new"
[ "$user" = root ] || chown -R -- "$(with_group "$user")" "$work/member"
printf '%s' "$mark" >"$work/mark"
sync -f -- "$work"
require_lock
mv -T -- "$work" ready
trap - EXIT
"""
)

# $1 the data directory, $2 the mark, $3 the user.
PLACE = (
    BESIDE
    + LABEL
    + r"""
set -eu
umask 077
data=$1 mark=$2 user=$3
beside=$(beside "$data")
[ -e "$beside/ready" ] || [ ! -e "$data/member" ] || exit 0
[ -e "$beside/ready/mark" ] && go_into_own "$beside" && [ "$(cat -- ready/mark)" = "$mark" ] ||
    { echo "the restored data next to $data is missing" >&2; exit 1; }
[ ! -e "$data/member" ] || { echo "$data still contains other data" >&2; exit 1; }
[ -d "$data" ] || (umask 022 && mkdir -p -- "$(dirname -- "$data")" && mkdir -m 0700 -- "$data")
give_away "$data" "$user"
mv -T -- ready/member "$data/member"
relabel -R "$data"
sync -f -- "$data"
rm -rf -- "$beside"
"""
)

# $1 the data directory. The mark goes first, so that a part is never taken for the whole.
DISCARD = (
    BESIDE
    + r"""
set -eu
beside=$(beside "$1")
[ -e "$beside" ] || exit 0
go_into_own "$beside"
rm -f -- ready/mark && sync -f . && rm -rf -- "$beside"
"""
)


# The same on this machine. Failures are raised as OSError and RuntimeError.


async def prepare_here(restoration: Restoration) -> None:
    ready = beside(Path(restoration.data)) / "ready"
    if mark_beside(Path(restoration.data)) == restoration.mark:
        return
    tool = await working_tool(Path(restoration.programs))
    work = await asyncio.to_thread(make_room, ready.parent, restoration.size)
    try:
        flags = (f"--data-dir={work / 'new'}", *restoration.flags)
        reporting = asyncio.create_task(report_growth(work / "new", restoration.size))
        try:
            await run_tool(tool, "snapshot", "restore", restoration.snapshot, *flags)
        finally:
            reporting.cancel()
        rename_durably(work / "new" / "member", work / "member")
        (work / "new").rmdir()
        (work / "mark").write_text(restoration.mark)
        for restored in work.rglob("*"):
            sync(restored)
        rename_durably(work, ready)
    finally:
        shutil.rmtree(work, ignore_errors=True)


async def report_growth(data: Path, total: int) -> None:
    """Report how much of the database etcd's tool has written, until this is cancelled."""
    while total > REPORT_EVERY:
        with suppress(OSError):  # it is not there yet
            done = min(total, (data / "member/snap/db").stat().st_size)
            report(DownloadProgress("unpacking the snapshot", done, total, str(data)))
        await asyncio.sleep(0.2)


async def working_tool(programs: Path) -> Path:
    """The first of etcd's tools that runs; RuntimeError if none does.

    The directory may be that of a virtual environment whose `etcdutl` is a script that fails.
    """
    for name in PROGRAMS:
        tool = programs / name
        if not os.access(tool, os.X_OK):
            continue
        with suppress(RuntimeError):
            await run_tool(tool, "version")
            return tool
    raise RuntimeError(f"{programs} contains no etcdutl or etcdctl that works")


def make_room(folder: Path, size: int) -> Path:
    """Create a working directory, and remove what interrupted runs have left."""
    make_directory(folder)
    for left in (*folder.glob("work.*"), folder / "ready"):
        shutil.rmtree(left, ignore_errors=True)
    needed = size + NEW_WAL  # the snapshot is not copied
    if (free := shutil.disk_usage(folder).free) < needed:
        raise RuntimeError(
            f"there is not enough space in {folder}: {needed >> 20} MiB are needed, {free >> 20} MiB are free"
        )
    return Path(tempfile.mkdtemp(prefix="work.", dir=folder))


async def run_tool(tool: Path, *words: str) -> None:
    environment = child_environment(*ETCD_PREFIXES) | {"ETCDCTL_API": "3"}
    process = await asyncio.create_subprocess_exec(
        tool, *words, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT, env=environment
    )
    try:
        output, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    if process.returncode:
        raise RuntimeError("\n".join(output.decode(errors="replace").splitlines()[-3:]))


def discard_here(data: Path) -> None:
    folder = beside(data)
    if (mark := folder / "ready" / "mark").exists():
        mark.unlink()
        sync(mark.parent)
    if folder.exists():
        shutil.rmtree(folder)


def place_here(data: Path, mark: str) -> None:
    ready = beside(data) / "ready"
    if not ready.exists() and (data / "member").exists():
        return
    if mark_beside(data) != mark:
        raise RuntimeError(f"the restored data next to {data} is missing")
    if (data / "member").exists():
        raise RuntimeError(f"{data} still contains other data")
    make_directory(data)
    rename_durably(ready / "member", data / "member")
    shutil.rmtree(ready.parent, ignore_errors=True)
