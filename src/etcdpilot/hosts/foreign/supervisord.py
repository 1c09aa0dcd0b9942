"""Asks supervisord what runs in a member's group. Its files may differ from what it has loaded."""

import re
from copy import replace

from etcdpilot.model.spec.other_managers import Supervisord

# $1 supervisorctl, $2 its configuration. It exits with 3 if a program is stopped.
STATUS = 'timeout 10 "$1" -c "$2" status 2>/dev/null; case $? in 0 | 3) echo complete ;; esac'
# Prints the groups that `update` would touch, and touches none.
REREAD = '"$1" -c "$2" reread || :'
# Runs its arguments, an `update`. With an invalid file, a start would use the old options.
UPDATE = (
    """said=$("$@" 2>&1); case $said in *CANT_REREAD*) printf '%s\\n' "$said" >&2; exit 1 ;; esac"""
)
PROCESS = re.compile(r"(\S+) +([A-Z]{5,})\b")
AT_REST = ("STOPPED", "EXITED", "FATAL")


def with_status(manager: Supervisord, printed: bytes) -> Supervisord:
    """Add the other running processes of its group, from the output of STATUS."""
    *lines, last = printed.decode(errors="replace").splitlines() or [""]
    processes = [match.groups() for match in map(PROCESS.match, lines) if match]
    if last != "complete" or (lines and not processes):
        return replace(manager, running=None)
    running = []
    for name, state in processes:
        is_in_group = manager.group in (name.partition(":")[0], "all")  # `update all` means all
        if is_in_group and name != manager.unit and state not in AT_REST:
            running.append(name)
    return replace(manager, running=tuple(running))


def has_pending_edit(manager: Supervisord, printed: bytes) -> bool:
    """Tell from the output of REREAD whether the group's files differ from what is loaded."""
    lines = printed.decode(errors="replace").splitlines()
    return any(line.startswith(f"{manager.group}: ") for line in lines)
