"""Measures the disks of a member, and what its files take there. It needs no GNU tools."""

import re

from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.scripts.script_output import Answers, answers
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.disk_room import DiskSpace, DiskUse
from etcdpilot.model.reports.starts import MemberLocation

# $1 the data directory, $2 that of the WAL, then further paths. A directory that is missing will
# be on the disk of the nearest one above it, or above the target of its link.
MEASURE = r"""
data=$1 wal=$2 snap=$1/member/snap
shift 2
say() { printf '%s\0%s\0' "$1" "$2"; }
device() { stat -L -c %d -- "$1" 2>/dev/null || stat -L -f %d -- "$1"; }
taken() { word=$1; shift; for each; do [ ! -e "$each" ] || say "$word" "$(du -sk -- "$each")"; done; }
for path in "$data" "$snap" "$wal" "$@"; do
    [ -e "$path" ] || path=$(readlink -m -- "$path" 2>/dev/null || printf %s "$path")
    while [ ! -e "$path" ] && [ "$path" != . ]; do path=$(dirname -- "$path"); done
    say disk "$(device "$path") $(df -Pk -- "$path" | tail -n 1)"
done
taken database "$snap/db" "$snap"/*.snap.db
taken log "$wal"/*.wal
taken spare "$wal"/*.tmp
taken unpacked "$data.restoring" "$data/member.restoring"
taken staged "$data/member.repair" "${data%/*}/member.repair"
taken leftover "$snap"/tmp* "$snap"/db.tmp* "$data/member.copying"
for each in "$snap"/*.snap; do [ ! -e "$each" ] || say snapshot ""; done
[ ! -d "$wal" ] || { [ ! -L "$wal" ] && [ "$(device "$wal")" = "$(device "$wal/..")" ]; } || say fixed ""
"""
# The device, and a line of df. A file system without a limit, such as ramfs, has the size 0.
DISK = re.compile(r"(\d+) .*? [1-9]\d* +\d+ +(-?\d+) +\d+% +(.+)")


async def disk_use(run: RunScript, place: MemberLocation) -> Known[DiskUse] | Unknown:
    try:
        said = answers(await run(f"measuring {place.data}", MEASURE, place.data, place.wal))
    except HostFailed as error:
        return Unknown(error.what)
    disks = [disk for line in said["disk"] if (disk := parse_disk(line, place.host))]
    if len(disks) != 3:
        return Unknown("df did not tell the free space.")

    def total(word: str) -> int:
        return sum(size for _, size in sizes_in(said, word))

    use = DiskUse(
        data=disks[0],
        snap=disks[1],
        wal=disks[2],
        database=total("database"),
        log=total("log"),
        spare=total("spare"),
        unpacked=total("unpacked"),
        staged=total("staged"),
        is_young=not said["snapshot"],
        is_wal_fixed=bool(said["fixed"]),
        leftovers=sizes_in(said, "leftover"),
    )
    return Known(use)


async def disks_of(
    run: RunScript, place: MemberLocation, paths: list[str]
) -> dict[str, DiskSpace | None]:
    """Tell on which disk each of these paths is. Raises HostFailed."""
    said = answers(await run(f"measuring {place.data}", MEASURE, place.data, place.wal, *paths))
    disks = (parse_disk(line, place.host) for line in said["disk"][3:])
    return dict(zip(paths, disks, strict=False))


def parse_disk(line: str, host: str) -> DiskSpace | None:
    match = DISK.fullmatch(line)
    return DiskSpace(host, match[1], match[3], max(0, int(match[2])) << 10) if match else None


def sizes_in(said: Answers, word: str) -> tuple[tuple[str, int], ...]:
    """Parse lines of du. A file that has vanished meanwhile has none."""
    lines = (line.partition("\t") for line in said[word])
    return tuple((path, int(kib) << 10) for kib, _, path in lines if kib.isdecimal())
