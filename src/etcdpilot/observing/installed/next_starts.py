"""Compares the process of an installed member with what its next start would find."""

from etcdpilot.hosts.script_output import Answers
from etcdpilot.model.state.installed import FileRole, InstalledMember, NextStart

TICKS = 100  # in a second, for the times in /proc
# For a script that has $data, $unit and $pid. $files and $needed have a path in each line.
# The process of a container is found by $inside, its first process, and a static pod's by $flag.
COMPARE_START = r"""
uses_data() {
    for open in "/proc/$1/fd"/*; do [ "$open" -ef "$data/member/snap/db" ] && return; done
}
compare_start() {
    own=${inside:-$pid}
    uses_data "$own" || for each in $(pidof etcd); do
        [ ! -d "/proc/$own/fd" ] && uses_data "$each" && own=$each
        [ "/proc/$each/ns/mnt" -ef "/proc/${inside:-0}/ns/mnt" ] && own=$each
        [ -n "$flag" ] && grep -qzxFe "$flag" "/proc/$each/cmdline" && own=$each
    done
    read -r status <"/proc/$own/stat" && read -r uptime _ </proc/uptime || return
    say status "${status##*) }" uptime "$uptime" now "$(date +%s.%N)"
    set -f
    IFS='
'
    [ -z "$files" ] || stat -L --printf 'changed\0%.3Z\0' -- $files || say changed inf
    for each in $needed; do
        [ -e "$each" ] || [ ! -O / ] || say missing "$each"
        [ ! "$each" -ef "/proc/$own/exe" ] || say binary "$each"
    done
    for each in /etc /run; do [ ! "$each/systemd/system/$unit" -ef /dev/null ] || say masked yes; done
    set +f
    unset IFS
    for each in /etc/systemd/system/*/"$unit" /lib/systemd/system/*/"$unit"; do
        [ -L "$each" ] && say wanted yes
    done
    uses_data "$own" && say uses yes && return
    find "/proc/$own/fd" -lname '*/member/snap/db' -printf 'database\0%l\0'
}
"""


def start_arguments(member: InstalledMember) -> tuple[str, str, str, str]:
    """Return $files, $needed, $inside and $flag."""
    files = "\n".join(each.path for each in member.files if each.path.startswith("/"))
    engine = member.engine or member.seen.container
    flag = f"--name={member.name}" if member.is_static_pod else ""
    return files, "\n".join(needed_files(member)), str(engine.pid) if engine else "", flag


def needed_files(member: InstalledMember) -> list[str]:
    """Leave out all paths that may not be those of the host, or that a manager writes again."""
    if not member.files or member.is_data_guessed or member.seen.container:
        return []
    options = ["config-file"] if member.path("config-file") else []
    for side, listen in (("", "listen-client-urls"), ("peer-", "listen-peer-urls")):
        if "https:" in member.options.get(listen, ""):
            options += (f"{side}{each}-file" for each in ("cert", "key", "trusted-ca"))
    paths = [member.program, *next_paths(member, options)]
    units = [each.text for each in member.files if each.role is FileRole.UNIT]
    if any("\nBind" in each for each in units):
        return []
    if units:
        from etcdpilot.libs.systemd_files import ServiceUnit

        unit = ServiceUnit(units)  # as a word, an optional file begins with a dash
        paths += (each for each in unit.environment_files if each in unit.words("EnvironmentFile"))
    plain = (x for x in paths if x.startswith("/") and set("%$*?").isdisjoint(x))
    return [each for each in dict.fromkeys(plain) if not each.startswith(("/proc/", "/run/"))]


def next_paths(member: InstalledMember, options: list[str]) -> list[str]:
    """A container has the options of its creation, and its files may name other paths by now."""
    engine = member.engine
    if engine is None or engine.is_reproduced or not options:
        return [member.path(each) for each in options]
    from etcdpilot.lint.member_files import MemberFiles

    start, paths = MemberFiles(member.files).in_force, []
    for option in options:
        path = (start and start.value(option)) or ""
        above = (x for x in engine.mounts if f"{path}/".startswith(f"{x.path}/"))
        if mount := max(above, key=lambda each: len(each.path), default=None):
            paths.append(mount.on_host + path.removeprefix(mount.path))
    return paths


def parse_next_start(said: Answers, member: InstalledMember) -> NextStart | None:
    """Return None unless the process still had a database open at the end of the look."""
    if not (said["uses"] or said["database"]):
        return None
    try:
        age = float(said.first("uptime")) - int(said.first("status").split()[19]) / TICKS
        began = float(said.first("now")) - age
        has_changed = age < 0 or any(float(x.replace(",", ".")) > began for x in said["changed"])
    except (ValueError, IndexError):
        return None
    is_contained = member.engine or member.is_static_pod
    is_compared = not is_contained and member.program in needed_files(member)
    return NextStart(
        has_changed,
        uses_its_data=bool(said["uses"]),
        other_data=said.first("database").removesuffix("/member/snap/db"),
        fleeting=fleeting_place(member, said.first("filesystem")) if said["uses"] else "",
        missing=tuple(said["missing"]),
        is_enabled=bool(said["wanted"]) or not member.log.unit,
        is_masked=bool(said["masked"]),
        has_other_binary=is_compared and not said["binary"],
    )


def fleeting_place(member: InstalledMember, filesystem: str) -> str:
    if member.engine and member.engine.unkept:
        return ""  # its engine has told more
    if filesystem in ("tmpfs", "ramfs"):
        return f"in memory ({filesystem})"
    return "below /tmp" if member.data.startswith("/tmp/") and member.log.unit else ""
