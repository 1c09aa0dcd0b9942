"""Asks the host of an installed member what its files cannot tell. Changes nothing."""

import posixpath
import re
from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from itertools import product

from etcdpilot.hosts.scripts.failed_start_scripts import TLS_FILES
from etcdpilot.hosts.scripts.same_process import SAME_PROCESS
from etcdpilot.hosts.scripts.script_output import UNLESS_KILLED, Answers, complete_answers
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.spec.containers import OWN_ENGINE, TAKEN_PORT
from etcdpilot.model.state.installed import HostInspection, InstalledMember
from etcdpilot.observing.installed.container_views import with_container, with_inner_view
from etcdpilot.observing.installed.etcd_processes import is_etcd
from etcdpilot.observing.installed.next_starts import (
    COMPARE_START,
    next_start_from,
    start_arguments,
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
