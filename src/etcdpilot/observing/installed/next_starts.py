"""Compares the process of an installed member with what its next start would find."""

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.scripts.script_output import Answers
from etcdpilot.model.state.installed import FileRole, InstalledMember, NextStart
from etcdpilot.observing.installed.start_needs import (
    CHECK_NEEDS,
    NeedKind,
    StartNeed,
    mismatched_keys,
    start_needs,
    unmet_needs,
)

TICKS = 100  # in a second, for the times in /proc
# For a script that has $data, $unit, $pid, $addresses, and the `start_arguments`.
# The process of a container is found by $inside, its first process, and a static pod's by $flag.
COMPARE_START = CHECK_NEEDS + script_beside(__file__, "compare_start.sh")


def start_arguments(member: InstalledMember) -> tuple[str, str, str, str, str]:
    """Return $files and $needed, which have an item in each line, $inside, $flag and $wal."""
    paths = dict.fromkeys((*(each.path for each in member.files), *launchers_of(member)))
    files = "\n".join(each for each in paths if each.startswith("/"))
    needed = "\n".join(map(str, start_needs(member)))
    engine = member.engine or member.seen.container
    flag = f"--name={member.name}" if member.is_static_pod else ""
    wal = member.path("wal-dir") or f"{member.data.rstrip('/')}/member/wal"
    return files, needed, str(engine.pid) if engine else "", flag, wal


def launchers_of(member: InstalledMember) -> list[str]:
    """List the files that decide more than the options of etcd, such as its user and mounts."""
    if member.engine and member.engine.unit_file:
        return [member.engine.unit_file]
    roles = (FileRole.UNIT, FileRole.SHELL, FileRole.SUPERVISOR)
    return [each.path for each in member.files if each.role in roles]


def changed_since(moment: float, lines: list[str]) -> set[str]:
    """Return the paths of the lines of `stat` that have a later time."""
    stamped = (each.partition(" ") for each in lines)
    return {path for time, _, path in stamped if float(time.replace(",", ".")) > moment}


async def next_start_from(said: Answers, member: InstalledMember) -> NextStart | None:
    """Return None unless the process still had a database open at the end of the look."""
    if not (said["uses"] or said["database"]):
        return None
    try:
        age = float(said.first("uptime")) - int(said.first("status").split()[19]) / TICKS
        began = float(said.first("now")) - age
        changed, renewed = (changed_since(began, said[each]) for each in ("changed", "renewed"))
    except ValueError, IndexError:
        return None
    is_contained = member.engine or member.is_static_pod
    needs, unmet = start_needs(member), list(unmet_needs(said))
    is_compared = not is_contained and StartNeed(NeedKind.PROGRAM, member.program) in needs
    if changed or renewed:
        unmet += await mismatched_keys(member, needs)
    is_on_host = said["uses"] and not member.data.startswith("/proc/")
    is_self_mounting = said.first("filesystem") == "zfs"
    return NextStart(
        age < 0 or bool(changed),
        uses_its_data=bool(said["uses"]),
        other_data=said.first("database").removesuffix("/member/snap/db"),
        fleeting=fleeting_place(member, member.data, said.first("filesystem"))
        if said["uses"]
        else "",
        fleeting_wal=fleeting_place(member, member.wal, said.first("wal-filesystem")),
        other_wal="" if is_contained else said.first("wal"),
        manual_mount=said.first("by-hand") if is_on_host and not is_self_mounting else "",
        unmet=tuple(unmet),
        changed_launcher=min(changed.intersection(launchers_of(member)), default=""),
        missing=tuple(said["missing"]),
        is_enabled=bool(said["wanted"]) or not member.log.unit,
        is_masked=bool(said["masked"]),
        has_other_binary=is_compared and not said["binary"],
    )


def fleeting_place(member: InstalledMember, path: str, filesystem: str) -> str:
    if member.engine and member.engine.unkept:
        return ""  # its engine has told more
    if filesystem in ("tmpfs", "ramfs"):
        return f"in memory ({filesystem})"
    return "below /tmp" if path.startswith("/tmp/") and member.log.unit else ""
