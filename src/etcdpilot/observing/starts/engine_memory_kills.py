"""Asks the engine of a container for kills for lack of memory. Changes nothing.

`inspect` is not enough: a restart clears OOMKilled, and a unit removes the whole container. The
engine's events outlast both. But Docker keeps only the last 256, and each health check makes three,
so the kernel's log is read too.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from etcdpilot.hosts.scripts.script_output import Answers, answers
from etcdpilot.model.edits import EditTarget
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.memory_kills import MemoryKills
from etcdpilot.model.spec.containers import OWN_ENGINE, Engine
from etcdpilot.model.state.installed import InstalledMember

SIGKILL = "137"
CREATIONS = ("create", "rename")  # Compose creates a replacement under another name
BY_KERNEL = "logged by the kernel"
KILL = re.compile(r"(?m)^(\d+\.\d+) .*,task=etcd,")  # not that of a health check
HOUR = 3600
TOGETHER = 2  # seconds between an exit and the event that explains it, in either order

# $1 the engine, $2 the container, $3 the file that creates it; then its other files.
# `docker` may be Podman.
SCRIPT = r"""
say() { printf '%s\0' "$@"; }
now=$(date +%s.%N) fields='{{.HostConfig.Memory}} {{.State.OOMKilled}} {{.State.ExitCode}}'
say now "$now" state "$(timeout 9 "$1" container inspect -f "$fields" "$2")"
for end in --stream=false "--until=$now"; do
    events=$(timeout 9 "$1" events --since 1h "$end" --filter "container=$2" --format '{{json .}}') && break
done
say events "$(printf '%s\n' "$events" | grep -E '"(die|died|oom|kill|stop|create|rename|update)"' | tail -n 1000)"
id=$(timeout 9 "$1" container inspect -f '{{.Id}}' "$2") && [ -n "$id" ] &&
    say kernel "$(timeout 9 journalctl -k -q --since=-1h -o short-unix | grep "oom-kill:.*task_memcg=[^,]*$id" | tail -n 1000)"
[ ! -f "$3" ] || say script "$(head -c 100000 -- "$3")"
shift 2
for file; do [ ! -f "$file" ] || say edited "$(stat -L -c %.6Y -- "$file")"; done
"""


class EngineEvent(NamedTuple):
    at: float
    action: str
    code: str


async def memory_kills(member: InstalledMember, engine: Engine) -> MemoryKills | None:
    files = [each.path for each in member.files] if engine.unit_file else []
    arguments = (engine.program, engine.unit, engine.unit_file, *files)
    try:
        printed = await member.machine.run("reading its events", OWN_ENGINE + SCRIPT, *arguments)
        return parse_kills(
            answers(printed), EditTarget(member.name, member.host, member.where), engine
        )
    except HostFailed, ValueError:
        return None


def parse_kills(said: Answers, target: EditTarget, engine: Engine) -> MemoryKills | None:
    logged = (EngineEvent(float(at), BY_KERNEL, "") for at in KILL.findall(said.first("kernel")))
    events = sorted((*parse_events(said.first("events"), engine.unit), *logged))
    events = since_last_change(events, said, engine)

    def comes_with(ending: EngineEvent, *actions: str) -> bool:
        return any(x.action in actions and abs(x.at - ending.at) <= TOGETHER for x in events)

    exits = [each for each in events if each.action in ("die", "died")]
    killed = (each for each in exits if each.code == SIGKILL)
    kills = [x for x in killed if comes_with(x, "oom") or not comes_with(x, "kill", "stop")]
    by_kernel = [each for each in events if each.action == BY_KERNEL]
    kills = sorted(by_kernel + [each for each in kills if not comes_with(each, BY_KERNEL)])
    state = re.search(r"^(\d+) (true|false) (-?\d+)$", said.first("state"), re.MULTILINE)
    is_marked = state is not None and state[2] == "true" and state[3] != "0"
    if not (kills or is_marked):
        return None
    return MemoryKills(
        target,
        count=len(kills) or 1,
        seconds_ago=float(said.first("now")) - kills[-1].at if kills else 0,
        is_confirmed=is_marked or any(comes_with(each, "oom", BY_KERNEL) for each in kills),
        is_last_exit=is_marked or any(each.code == SIGKILL for each in exits[-1:]),
        limit=int(state[1]) if state else None,
        script=said.first("script"),
    )


def since_last_change(
    events: list[EngineEvent], said: Answers, engine: Engine
) -> list[EngineEvent]:
    """Drop those that may have had another limit.

    A unit creates its container at each start, so only the first after an edit of its files counts.
    """
    changes = ("update", *CREATIONS) if engine.is_lasting and not engine.unit_file else ("update",)
    times = [each.at for each in events if each.action in changes]
    now, edited = float(said.first("now")), max(map(float, said["edited"]), default=0)
    if edited and now - edited < HOUR:
        creations = (x.at for x in events if x.action in CREATIONS and x.at > edited)
        times.append(next(creations, 0 if said.first("state") else now))
    return [each for each in events if each.at > max(times, default=0)]


def parse_events(text: str, container: str) -> Iterator[EngineEvent]:
    """Read those of Docker and of Podman. Docker's filter also matches longer names."""
    for line in text.splitlines():
        with suppress(ValueError, LookupError):
            event = json.loads(line)
            if "Actor" in event:
                details = event["Actor"]["Attributes"]
                name, action, code = details["name"], event["Action"], details.get("exitCode")
            else:
                name, action, code = event["Name"], event["Status"], event.get("ContainerExitCode")
            at = event.get("timeNano", 0) / 10**9 or event.get("time")
            if name == container:
                yield EngineEvent(
                    at or datetime.fromisoformat(event["Time"]).timestamp(), action, str(code)
                )
