"""Checks what the next start of a member needs of its host.

A running process proves none of it: it keeps its user, its sockets and its open files.
`doctor` and the plan of a correction use the same list and the same script.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from enum import StrEnum
from typing import NamedTuple

from etcdpilot.hosts.scripts.script_output import Answers, answers
from etcdpilot.libs.systemd_files import ServiceUnit
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.state.installed import FileRole, InstalledMember

# Takes a kind and a value in each argument. Only root can tell a missing path from a hidden one.
CHECK_NEEDS = r"""
is_met() {
    case $1 in
    program) [ -x "$2" ] ;;
    pem) [ -s "$2" ] ;;
    passwd | group) getent "$1" "$2" >/dev/null || [ $? != 2 ] ;;
    address)
        case " $addresses " in *" $2 "*) return 0 ;; esac
        case $2 in *:*) family=ipv6 ;; *) family=ipv4 ;; esac
        binds_any=$(cat "/proc/sys/net/$family/ip_nonlocal_bind")
        [ "$binds_any" != 0 ] || ! assigned=$(ip -o address show to "$2") || [ -n "$assigned" ] ;;
    esac
}
check_needs() {
    [ -O / ] || return 0
    for need; do
        value=${need#* }
        case $value in /*) [ -e "$value" ] || { say missing "$value"; continue; } ;; esac
        is_met "${need%% *}" "$value" || say unmet "$need"
    done
}
"""
# $1 the process, $2 its program; then the needs.
BEFORE_RESTART = r"""
say() { printf '%s\0' "$@"; }
addresses=''
[ "$2" -ef "/proc/$1/exe" ] || cmp -s -- "$2" "/proc/$1/exe" || [ $? != 1 ] || say replaced "$2"
shift 2
check_needs "$@"
"""
READ_PAIR = r'for each; do [ -f "$each" ] && head -c 1000000 -- "$each"; printf "\0"; done'
# Below these, systemd creates directories at each start.
CREATED = {
    "StateDirectory": "/var/lib",
    "LogsDirectory": "/var/log",
    "CacheDirectory": "/var/cache",
}
PREPARES_HOST = re.compile(
    r"(?m)^[^#\n]*(\b(mkdir|install|ip) |NetworkNamespacePath|PrivateNetwork)"
)


class NeedKind(StrEnum):
    PATH = "path"
    PROGRAM = "program"
    PEM = "pem"
    USER = "passwd"
    GROUP = "group"
    ADDRESS = "address"


UNMET = {
    NeedKind.PROGRAM: "{} is not executable.",
    NeedKind.PEM: "{} is empty.",
    NeedKind.USER: "Its unit has User={}, which does not exist.",
    NeedKind.GROUP: "Its unit has Group={}, which does not exist.",
    NeedKind.ADDRESS: "It is to listen on {}, but its host does not have that address.",
}


class StartNeed(NamedTuple):
    kind: NeedKind
    value: str

    def __str__(self) -> str:
        return f"{self.kind} {self.value}"

    @property
    def can_be_checked(self) -> bool:
        if not (self.value and set("%$*?\n").isdisjoint(self.value)):
            return False
        if self.kind in (NeedKind.USER, NeedKind.GROUP, NeedKind.ADDRESS):
            return not self.value.isdecimal()
        return self.value.startswith("/") and not self.value.startswith(("/proc/", "/run/"))


def start_needs(member: InstalledMember) -> list[StartNeed]:
    """List them, without paths that may not be those of the host, or that a manager writes."""
    units = [each.text for each in member.files if each.role is FileRole.UNIT]
    has_own_paths = member.seen.container or any("\nBind" in each for each in units)
    if not member.files or member.is_data_guessed or has_own_paths:
        return []
    unit = ServiceUnit(units)
    config = ["config-file"] if member.path("config-file") else []
    tls = [f"{side}{x}-file" for side in tls_sides(member) for x in ("cert", "key", "trusted-ca")]
    needs = [
        StartNeed(NeedKind.PROGRAM, member.program),
        *(StartNeed(NeedKind.PATH, each) for each in next_paths(member, config)),
        *(StartNeed(NeedKind.PEM, each) for each in next_paths(member, tls)),
        *needs_of_unit(unit),
    ]
    if not (member.engine or member.is_static_pod or may_prepare_host(member, unit)):
        needs += (StartNeed(NeedKind.PATH, each) for each in needed_folders(member, unit))
        needs += (StartNeed(NeedKind.ADDRESS, each) for each in bound_addresses(member))
    return [each for each in dict.fromkeys(needs) if each.can_be_checked]


def tls_sides(member: InstalledMember) -> list[str]:
    """Return the prefixes of the TLS options that its listeners use."""
    sides = {"": "listen-client-urls", "peer-": "listen-peer-urls"}
    return [side for side, urls in sides.items() if "https:" in member.options.get(urls, "")]


def needs_of_unit(unit: ServiceUnit) -> Iterator[StartNeed]:
    for path in unit.environment_files:
        if path in unit.words("EnvironmentFile"):  # an optional one begins with a dash
            yield StartNeed(NeedKind.PATH, path)
    for program in unit.words("ExecStartPre")[:1]:  # it may create the later ones
        yield StartNeed(NeedKind.PROGRAM, program.lstrip("+!@:"))
    if not unit.setting("DynamicUser"):
        yield StartNeed(NeedKind.USER, unit.setting("User"))
        yield StartNeed(NeedKind.GROUP, unit.setting("Group"))


def may_prepare_host(member: InstalledMember, unit: ServiceUnit) -> bool:
    """Tell whether its start may create directories or addresses before etcd needs them."""
    starters = (x.text for x in member.files if x.role in (FileRole.UNIT, FileRole.SHELL))
    return bool(unit.words("ExecStartPre")) or any(map(PREPARES_HOST.search, starters))


def needed_folders(member: InstalledMember, unit: ServiceUnit) -> list[str]:
    logs = [unit.setting(each).partition(":")[2] for each in ("StandardOutput", "StandardError")]
    if member.options.get("enable-log-rotation", "false") == "false":  # that creates its folder
        logs += member.urls("log-outputs")
    folders = [unit.setting("WorkingDirectory"), *map(posixpath.dirname, logs)]
    created = tuple(f"{root}/{x}" for name, root in CREATED.items() for x in unit.words(name))
    return [each for each in folders if not each.startswith(created)]


def bound_addresses(member: InstalledMember) -> list[str]:
    lists = (member.options.get(f"listen-{x}-urls", "") for x in ("peer", "client", "metrics"))
    return [x.host for x in urls_in(*lists) if is_address(x.host) and not is_own_machine(x.host)]


def next_paths(member: InstalledMember, options: list[str]) -> list[str]:
    """A container has the options of its creation, and its files may name other paths by now."""
    engine = member.engine
    if engine is None or engine.is_reproduced or not options:
        return [member.path(each) for each in options]
    from etcdpilot.lint.installed_files import MemberFiles

    start, paths = MemberFiles(member.files).in_force, []
    for option in options:
        path = (start and start.value(option)) or ""
        above = (x for x in engine.mounts if f"{path}/".startswith(f"{x.path}/"))
        if mount := max(above, key=lambda each: len(each.path), default=None):
            paths.append(mount.on_host + path.removeprefix(mount.path))
    return paths


def unmet_needs(said: Answers) -> Iterator[str]:
    """Yield a sentence for each need that `check_needs` has reported, except missing paths."""
    for need in said["unmet"]:
        kind, _, value = need.partition(" ")
        yield UNMET[NeedKind(kind)].format(value)


async def mismatched_keys(member: InstalledMember, needs: Iterable[StartNeed]) -> list[str]:
    """Return a sentence for each needed key that belongs to another certificate.

    Both files are read anew: one that was read earlier may be from before a renewal.
    """
    needed, sentences = {each.value for each in needs}, []
    options = ([f"{side}cert-file", f"{side}key-file"] for side in tls_sides(member))
    for pair in sorted({tuple(next_paths(member, each)) for each in options}):
        if len(pair) != 2 or not needed.issuperset(pair):
            continue
        from etcdpilot.pki.certificate_parser import key_matches  # loads cryptography

        with suppress(EtcdpilotError, ValueError):
            printed = await member.machine.run(
                "comparing a key with its certificate", READ_PAIR, *pair
            )
            certificate, key, _ = printed.split(b"\0")
            if not key_matches(key, certificate):
                sentences.append(f"The key {pair[1]} does not match the certificate {pair[0]}.")
    return sentences


async def obstacles_on_host(member: InstalledMember, corrected: Collection[str]) -> list[str]:
    """Say why a member that runs must not be restarted, apart from the `corrected` paths.

    Raises HostFailed.
    """
    needs = [each for each in start_needs(member) if each.value not in corrected]
    has_binary = StartNeed(NeedKind.PROGRAM, member.program) in needs and not member.is_static_pod
    pid = member.process.pid if member.process and has_binary else 0
    arguments = (str(pid), member.program, *map(str, needs))
    script = CHECK_NEEDS + BEFORE_RESTART
    said = answers(await member.machine.run("checking its next start", script, *arguments))
    return [
        *(f"{path} is missing." for path in said["missing"]),
        *(
            f"{path} is not the binary that runs, and no start has tried it."
            for path in said["replaced"]
        ),
        *unmet_needs(said),
        *await mismatched_keys(member, needs),
    ]
