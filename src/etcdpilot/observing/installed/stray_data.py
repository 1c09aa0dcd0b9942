"""Finds the data of an etcd that has no service, such as one that was started by hand."""

import posixpath

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.state.installed import MachineAccess

PLACES = ("/", "/root", "/opt", "/opt/etcd", "/data", "/srv", "/var/lib", "/var/lib/etcd")


def stray_data_advice(machine: MachineAccess, *folders: str) -> Remedy:
    """Return nothing if there is no such data. Without options, etcd writes ./default.etcd."""
    homes = (f"/home/{name}" for name in sorted(machine.names("/home"))[:20])
    candidates = (
        posixpath.join(folder, name)
        for folder in dict.fromkeys((*folders, *PLACES, *homes))
        for name in sorted(machine.names(folder))[:500]
        if "etcd" in folder + name or name == "data" or folder in folders
    )
    paths = [each for each in candidates if machine.names(f"{each}/member/wal")]
    if not paths:
        return Remedy()
    return Remedy(
        f"There is data of etcd on {machine.name}, but no service for it. An etcd with another data directory starts empty.",
        "Only the usual places were searched, and this may be an old copy. See when it was last written:",
        Command.shell("ls -l {}", [f"{each}/member/wal" for each in paths]),
        "Unless it runs, or belongs to a container, start it with its former options and the right directory:",
        Command.shell("etcd --data-dir DIR"),
    )
