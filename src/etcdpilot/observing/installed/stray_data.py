"""Finds the data of an etcd that has no service, such as one that was started by hand."""

import posixpath
from contextlib import suppress
from typing import NamedTuple

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.installed import MachineAccess

PLACES = ("/", "/root", "/opt", "/opt/etcd", "/data", "/srv", "/var/lib", "/var/lib/etcd")
# Prints data directories, logs and start scripts. The shallow search ends in time.
SEARCH = r"""
disks=$(findmnt -rn -o TARGET -t ext2,ext3,ext4,xfs,btrfs,zfs,f2fs | grep -vE '^/(run/|var/lib/(docker|kubelet)|$)')
for depth in 5 8; do
    # shellcheck disable=SC2086 # a list, in which findmnt has escaped spaces
    timeout 3 find / $disks -xdev -maxdepth "$depth" \( -path '/usr/*' ! -path '/usr/local*' -o -name '.?*' \
        -o -path '/var/lib/container*' -o -name overlay2 -o -path /var/log/pods \) -prune \
        -o -type d -path '*/member/wal' -printf 'data %U %h\0' \
        -o -type f \( -name nohup.out -o -path '*etcd*.log' -o -path '*etcd*.out' \) ! -perm -002 \
        -printf 'log %Ts %U %p\0' \
        -o -type f \( -name '*.sh' -o -name rc.local -o -path '*etcd*' -perm -100 \) ! -perm -002 -size -64 \
        -exec grep -lIE -Z '(nohup|setsid) .*(etcd|ETCD)|etcd .*& *$' {} + || [ $? != 124 ] || break
done 2>/dev/null
exit 0
"""


class DiskTraces(NamedTuple):
    data: dict[str, int]  # directories, and their owners
    logs: list[tuple[str, int]]  # the same for files; the newest comes first
    scripts: set[str]


def search_disks(machine: MachineAccess) -> DiskTraces:
    traces = DiskTraces({}, [], set())
    with suppress(HostFailed, ValueError):
        printed = machine.ask("looking for data of etcd", SEARCH).decode(errors="replace")
        for entry in sorted(set(printed.split("\0")), reverse=True):
            if entry.startswith("data "):
                _, uid, member = entry.split(" ", 2)
                traces.data[posixpath.dirname(member)] = int(uid)
            elif entry.startswith("log "):
                _, _, uid, path = entry.split(" ", 3)
                traces.logs.append((path, int(uid)))
            elif entry:
                traces.scripts.add(entry)
    return traces


def in_usual_places(machine: MachineAccess, folders: tuple[str, ...]) -> list[str]:
    """Without options, etcd writes ./default.etcd."""
    homes = (f"/home/{name}" for name in sorted(machine.names("/home"))[:20])
    candidates = (
        posixpath.join(folder, name)
        for folder in dict.fromkeys((*folders, *PLACES, *homes))
        for name in sorted(machine.names(folder))[:500]
        if "etcd" in folder + name or name == "data" or folder in folders
    )
    return [each for each in candidates if machine.names(f"{each}/member/wal")]


def stray_data_advice(machine: MachineAccess, *folders: str) -> Remedy:
    """Return nothing if there is no such data. Only a host that the user has named is searched."""
    paths = (
        [*search_disks(machine).data] if machine.is_remote else in_usual_places(machine, folders)
    )
    if not paths:
        return Remedy()
    return Remedy(
        f"There is data of etcd on {machine.name}, but no service for it. An etcd with another data directory starts empty.",
        "There may be more, and this may be an old copy. See when it was last written:",
        Command.shell("ls -l {}", [f"{each}/member/wal" for each in paths]),
        "Unless it runs, or belongs to a container, start it with its former options and the right directory:",
        Command.shell("etcd --data-dir DIR"),
    )
