"""Asks the engine of a member what `inspect` does not tell. Changes nothing."""

import json
import re
from contextlib import suppress
from copy import replace

from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.containers import OWN_ENGINE, Engine
from etcdpilot.model.state.installed import HostInspection, InstalledMember
from etcdpilot.observing.installed.containers import find_containers, parse_check
from etcdpilot.observing.installed.own_machine import client_url, is_loopback, web_urls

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
