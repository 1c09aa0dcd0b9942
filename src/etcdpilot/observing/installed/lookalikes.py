"""Finds failed units and containers that may be etcd, on a machine where no member was found.

They are only shown. Nothing that is found here becomes a member, so no command can change it.
"""

from collections.abc import Iterator
from copy import replace

from etcdpilot.hosts.scripts.script_output import Answers, answers
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.redaction import redacted
from etcdpilot.model.reports.member_blocks import MemberBlock
from etcdpilot.model.spec.containers import ENGINE_LOG, OWN_ENGINE
from etcdpilot.model.state.installed import MachineAccess
from etcdpilot.observing.starts.log_endings import plain_lines
from etcdpilot.observing.starts.log_excerpts import excerpt_of
from etcdpilot.observing.starts.manager_views import (
    HostClock,
    container_process,
    engine_report,
    inspected,
    timed_journal,
    unit_process,
)
from etcdpilot.observing.starts.unit_properties import properties_in

# The arguments are the engines that may be asked. A failed Docker hides its containers.
LOOKALIKES = (
    OWN_ENGINE
    + ENGINE_LOG
    + r"""
say() { printf '%s\0' "$@"; }
say now "$(date +%s)"
systemctl list-units --plain --no-legend --full --type=service --state=failed,activating 2>/dev/null |
    cut -d ' ' -f 1 | grep -iE 'etcd|^(k3s|rke2|k0s|docker\.)' | grep -v etcdpilot | head -n 3 | while read -r unit; do
    say unit-state "$(TZ=UTC systemctl show -- "$unit" | grep -E \
        '^(Id|LoadState|ActiveState|SubState|Result|ExecMain(Code|Status)|NRestarts|StateChangeTimestamp)=')"
    say unit-log "$(journalctl -q --no-pager -a -u "$unit" -n 300 -o json 2>/dev/null | tail -c 1048576)"
done
for engine; do
    # A question would start a Docker that waits for its socket.
    [ "$engine" != docker ] || [ -e /run/docker.pid ] || ! systemctl -q is-active docker.socket 2>/dev/null || continue
    [ "$engine" != podman ] || [ "$(id -u)" = 0 ] || continue
    timeout 10 "$engine" ps -a --format '{{.Names}} {{.Image}} {{.Status}}' 2>/dev/null | grep -i etcd |
        grep -E ' (Restarting|Created|Exited \([1-9])' | cut -d ' ' -f 1 | head -n 3 | while read -r name; do
        say engine "$engine" container "$(timeout 10 "$engine" container inspect -- "$name")"
        say container-log "$(engine_log "$engine" --tail 300 "$name" 2>/dev/null | cut -d ' ' -f 2- | tr -d '\0')"
    done
done
exit 0
"""
)


def find_lookalikes(machine: MachineAccess, *, has_engine: bool = True) -> tuple[MemberBlock, ...]:
    """Return the evidence of each. It is empty if the machine does not answer."""
    engines = ("docker", "podman") if has_engine else ()
    try:
        said = answers(machine.ask("looking for failed services", LOOKALIKES, *engines))
    except HostFailed:
        return ()
    place = f" on {machine.name}" if machine.is_remote else ""
    blocks = (*failed_units(said), *failed_containers(said))
    return tuple(replace(each, member=redacted(each.member + place)) for each in blocks)


def failed_units(said: Answers) -> Iterator[MemberBlock]:
    """Yield the units that have failed, or that never finish their start."""
    clock = HostClock(said)
    for state, journal in zip(said["unit-state"], said["unit-log"], strict=False):
        properties = properties_in(state)
        log = clock.converted(excerpt_of(timed_journal(journal)))
        process = unit_process(properties, clock)
        yield MemberBlock(properties.get("Id", "a unit"), process, log=log, is_member=False)


def failed_containers(said: Answers) -> Iterator[MemberBlock]:
    """Yield the containers that have exited with an error, keep restarting, or never ran."""
    clock = HostClock(said)
    for engine, text, lines in zip(
        said["engine"], said["container"], said["container-log"], strict=False
    ):
        if container := inspected(text):
            process = container_process(container, clock)
            log = excerpt_of((line, None) for line in plain_lines(lines))
            yield MemberBlock(
                f"container {str(container.get('Name', '')).lstrip('/')}",
                process,
                engine_report(container, engine),
                log=clock.converted(log, process.since),
                is_member=False,
            )
