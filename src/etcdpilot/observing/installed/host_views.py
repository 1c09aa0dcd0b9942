"""Asks the host of an installed member what its files cannot tell. Changes nothing."""

import json
import posixpath
import re
from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from itertools import product

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.scripts.failed_start_scripts import SAME_PROCESS, TLS_FILES
from etcdpilot.hosts.scripts.script_output import UNLESS_KILLED, Answers, answers, complete_answers
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.spec.containers import OWN_ENGINE, TAKEN_PORT, Engine
from etcdpilot.model.state.installed import FileRole, HostInspection, InstalledMember, NextStart
from etcdpilot.observing.installed.container_members import find_containers, parse_check
from etcdpilot.observing.installed.etcd_processes import is_etcd
from etcdpilot.observing.installed.own_machine import client_url, is_loopback, web_urls
from etcdpilot.observing.installed.start_needs import (
    CHECK_NEEDS,
    NeedKind,
    StartNeed,
    mismatched_keys,
    start_needs,
    unmet_needs,
)
from etcdpilot.rendering.process_options import environment_options, flag_options

ENDINGS = (".crt", ".key", ".pem", "-key.pem")
# Prints pairs of a word and a value. $1 data, $2 working directory, $3 unit, $4 process, five
# `start_arguments`; then host names.
SCRIPT = r"""
say() { printf '%s\0' "$@"; }
data=$1 directory=$2 unit=$3 pid=$4 files=$5 needed=$6 inside=$7 flag=$8 wal=$9
shift 9
disk=$(stat -f -c '%a*%S %T' -- "$data") && say free "$((${disk%% *}))" filesystem "${disk#* }"
for each in "$data"/member/wal/*.wal "$data"/member/snap/*.snap; do [ -e "$each" ] && say log 1; done
addresses=$(hostname -I)
say addresses "$addresses"
for each in "$data" "$data"/* "${data%/*}" "${data%/*}"/*etcd* "${directory%/}"/*.etcd /var/lib/etcd /var/lib/etcd/*; do
    [ "$each" -ef "$data" ] && each=$data
    [ -d "$each/member/wal" ] && say data "$each"
done
for name; do
    answer=$(timeout 1 getent ahosts "$name")
    [ $? = 2 ] && say unresolved "$name" || say name "$name" answer "$answer"
done
[ -d "/proc/$pid" ] || [ -z "$unit" ] || pid=$(systemctl show --value -p MainPID -- "$unit")
life_of "$pid" && cd "/proc/$pid" &&
    sed -zn '/^ETCD_/s/^/variable\x00/p' environ && sed -z 's/^/word\x00/' cmdline &&
    still_runs "$pid" "$life" && say same yes
compare_start 2>/dev/null
say end yes
"""
# A question would start a Docker that waits for its socket, so it must have a process already.
FAILED_CONTAINERS = (
    OWN_ENGINE
    + r"""
[ -e /run/docker.pid ] && {
    # shellcheck disable=SC2086 # a list of IDs
    idle=$(timeout 1 docker ps -q -n 50 -f status=created -f status=exited) && [ -n "$idle" ] &&
        printf 'containers\0%s\0' "$(timeout 1 docker inspect -f '{{.Name}} {{.State.Error}}' $idle)"
} 2>/dev/null
"""
)

# $1 a service; then the command of Compose. Variables from the shell leave no label.
CONFIG = OWN_ENGINE + 'x=$1; shift; timeout 25 "$@" config --hash "$x" && timeout 25 "$@" config'
# $1 the engine, $2 the container, $3 its repository, $4 the name of its user, $5 a URL that works
# only inside, $6 its data, $7 its image, $8 set if it has a health check; then its mounts. Data may
# be elsewhere in those, or in one beside them.
LOOK = r"""
say() { printf '%s\0' "$@"; }
engine="timeout 9 $1" name=$2 data=$6
[ -z "$3" ] || say images "$($engine images --format '{{.Tag}}' "$3")"
[ -z "$4" ] || say uid "$($engine cp "$name:/etc/passwd" - | tar -xO | grep "^$4:" | cut -d : -f 3)"
[ -z "$5" ] || say inside "$($engine exec "$name" etcdctl --endpoints "$5" get '' --from-key --keys-only --limit 1 -w fields)"
say tagged "$($engine image inspect -f '{{.Id}}' "$7")"
[ -z "$8" ] || say state "$($engine inspect -f '{{json .State}}' "$name")"
shift 8
for mount; do
    volume=${mount%/_data}
    for each in "$mount" "$mount"/* "${volume%/*}"/*"${data#"$volume"}"; do
        [ -d "$each/member/wal" ] && ! [ "$each" -ef "$data" ] && say data "$each"
    done
done
exit 0
"""

TICKS = 100  # in a second, for the times in /proc
# For a script that has $data, $unit, $pid, $addresses, and the `start_arguments`.
# The process of a container is found by $inside, its first process, and a static pod's by $flag.
COMPARE_START = CHECK_NEEDS + script_beside(__file__, "compare_start.sh")


async def with_host_view(member: InstalledMember, *, has_shell: bool = True) -> InstalledMember:
    if not has_shell:
        return replace(member, seen=replace(member.seen, is_skipped=True))
    member = await with_container(member)
    if not (member.files or member.host):
        return member
    urls = urls_in(*(value.replace("=", ",") for value in member.options.values()))
    names = {url.host for url in urls if not (is_address(url.host) or member.engine)}
    pid = str(member.process.pid if member.process else 0)
    arguments = (
        member.data.rstrip("/"),
        member.directory,
        member.log.unit,
        pid,
        *start_arguments(member),
        *names,
    )
    script = SCRIPT if member.engine else FAILED_CONTAINERS + SCRIPT
    try:
        printed = await member.machine.run(
            "looking at its etcd", UNLESS_KILLED + SAME_PROCESS + COMPARE_START + script, *arguments
        )
        said = complete_answers(printed)
    except HostFailed, ValueError:
        return unseen(member)
    variables = dict(each.partition("=")[::2] for each in said["variable"])
    options = environment_options(variables) | flag_options(tuple(said["word"][1:]))
    is_comparable = is_etcd(said.first("word")) and "config-file" not in options
    view = HostInspection(
        free_bytes=int(said["free"][0]) if said["free"] else None,
        addresses=frozenset(" ".join(said["addresses"]).split()),
        unresolved=frozenset(said["unresolved"]),
        data_folders=frozenset(said["data"]),
        distant_data=distant_data(member, said["data"]),
        resolved=dict(zip(said["name"], said["answer"], strict=True)),
        log_files=len(said["log"]),
        running=options if is_comparable and said["same"] else None,
        container=member.seen.container,
        next_start=await next_start_from(said, member),
        blocked_containers=parse_blocked_containers(said),
    )
    if member.engine:
        with suppress(HostFailed):
            return await with_inner_view(member, member.engine, view)
        return unseen(member)
    try:
        return replace(member, seen=replace(view, has_proxy=await has_proxy(member)))
    except HostFailed, TimeoutError:
        return replace(member, seen=view)


async def has_proxy(member: InstalledMember) -> bool:
    """Try the advertised URL from the host of a member that listens only on loopback."""
    listeners = urls_in(*member.urls_or_default("listen-client-urls"))
    advertised = urls_in(*member.urls("advertise-client-urls"))
    outer = [x for x in advertised if is_address(x.host) and not is_own_machine(x.host)]
    if not (member.process and outer and all(each.is_loopback for each in listeners)):
        return False
    from etcdpilot.observing.probes.port_access import QUICK_SECONDS, knock_from

    return bool(await knock_from(member.machine.run, outer[0], QUICK_SECONDS))


def distant_data(member: InstalledMember, folders: Sequence[str]) -> tuple[str, ...]:
    """Keep the unused data directories that the search beside its own does not reach."""
    data = member.data.rstrip("/")
    near = {data, posixpath.dirname(data)}
    unused = set(folders) - near - set(member.data_on_host)
    return tuple(sorted(each for each in unused if posixpath.dirname(each) not in near))


def parse_blocked_containers(said: Answers) -> dict[str, int]:
    """Return the port by the name of the container."""
    blocked = {}
    for line in said.first("containers").splitlines():
        name, _, error = line.partition(" ")
        if name.startswith("/") and (port := TAKEN_PORT.search(error)):
            blocked[name[1:]] = int(port[1])
    return blocked


def unseen(member: InstalledMember) -> InstalledMember:
    return replace(member, seen=replace(member.seen, has_failed=True))


def with_right_cas(member: InstalledMember, everyone: Sequence[InstalledMember]) -> InstalledMember:
    """Find the CA files that all others have alike, if only theirs has signed its certificate."""
    from etcdpilot.pki.certificate_parser import chain

    others = [each for each in everyone if each.machine is not member.machine]
    right = []
    for side in ("", "peer-"):
        with suppress(OSError, EtcdpilotError, ValueError):
            option = f"{side}trusted-ca-file"
            (path,) = {each.path(option) for each in everyone}
            (theirs,) = {each.machine.read(path) for each in others}
            leaf = member.machine.read(member.path(f"{side}cert-file"))
            folder, _, name = path.rpartition("/")
            own = member.machine.read(path) if name in member.machine.names(folder) else None
            is_public = b"PRIVATE" not in theirs + (own or b"")
            if is_public and chain(leaf, theirs) and not (own and chain(leaf, own)):
                right.append((path, None if own is None else own.decode(), theirs.decode()))
    return replace(member, seen=replace(member.seen, right_cas=tuple(dict.fromkeys(right))))


def with_key_pairs(member: InstalledMember) -> InstalledMember:
    """Match the certificates and keys that its options name, also with another ending."""
    from etcdpilot.pki.certificate_parser import key_matches

    named = {member.path(each) for each in TLS_FILES if "-ca-" not in each} - {""}
    stems = {re.sub(r"(-key)?\.\w+$", "", each) for each in named}
    paths = sorted(named | {stem + ending for stem in stems for ending in ENDINGS})
    pairs = []
    with suppress(EtcdpilotError):
        member.machine.expect(paths)
        for certificate, key in product(paths, paths):
            with suppress(OSError, EtcdpilotError):
                if key_matches(member.machine.read(key), member.machine.read(certificate)):
                    pairs.append((certificate, key))
    return replace(member, seen=replace(member.seen, key_pairs=tuple(pairs)))


# Asks the engine of a member what `inspect` does not tell. Changes nothing.


async def with_container(member: InstalledMember) -> InstalledMember:
    """Add what a new container would keep. A unit that runs one creates it at each start."""
    engine, machine = member.engine, member.machine
    if engine and engine.signs:
        with suppress(HostFailed):
            shown = await machine.run(
                "asking Compose", CONFIG, engine.service, *engine.compose, seconds=60
            )
            is_same = engine.signs <= set(shown.decode(errors="replace").split())
            return replace(member, manager=replace(engine, is_reproduced=is_same))
    for each in find_containers(machine) if member.program.endswith(("docker", "podman")) else ():
        if each.engine and each.engine.is_up and member.name in (each.name, each.engine.unit):
            return replace(
                member, seen=HostInspection(container=replace(each.engine, is_lasting=False))
            )
    return member


async def with_inner_view(
    member: InstalledMember, engine: Engine, host: HostInspection
) -> InstalledMember:
    """A container has its own names, addresses, users and paths. Raises HostFailed."""
    is_closed = engine.address and all(map(is_loopback, web_urls(member, "listen-client-urls")))
    arguments = (
        *(engine.program, engine.unit, engine.repository if engine.has_failed else ""),
        *("" if member.user else engine.user, client_url(member) if is_closed else ""),
        *(member.data, engine.image, "checked" if engine.check else ""),
        *(each.on_host for each in engine.mounts),
    )
    said = answers(await member.machine.run("looking into it", OWN_ENGINE + LOOK, *arguments))
    count = re.search(r'^"Count" : (\d+)', said.first("inside"), re.MULTILINE)
    view = HostInspection(
        host.free_bytes,
        addresses=engine.aliases,
        data_folders=host.data_folders & {member.data},
        distant_data=host.distant_data,
        log_files=host.log_files,
        next_start=host.next_start,
        unused_data=tuple(sorted(set(said["data"]) - set(member.data_on_host))),
        image_tags=tuple(said.first("images").split()),
        keys_inside=int(count[1]) if count else None,
    )
    with suppress(ValueError):  # repeated looks need its present verdict
        command = engine.check.command if engine.check else ()
        engine = replace(engine, check=parse_check(json.loads(said.first("state")), command))
    tagged = said.first("tagged")
    engine = replace(engine, is_tag_moved=bool(tagged) and engine.image_id not in tagged)
    return replace(member, manager=engine, seen=view, user=member.user or said.first("uid"))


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
