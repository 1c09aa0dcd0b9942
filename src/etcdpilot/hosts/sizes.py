"""Measures a directory of a host, to show how much data a new member has received."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from etcdpilot.hosts.interface import Host
from etcdpilot.hosts.local import LocalHost

# $1 a directory.
SIZE = 'du -sb -- "$1" 2>/dev/null | cut -f 1'


async def size_of(host: Host, directory: str) -> int:
    if not isinstance(host, LocalHost):
        from etcdpilot.hosts.ssh import SshHost

        assert isinstance(host, SshHost)
        output = await host.shell.run("measuring its data", SIZE, directory, changes=False)
        return int(output or b"0")
    total = 0
    for path in Path(directory).rglob("*"):
        with suppress(OSError):  # etcd renames and removes files meanwhile
            total += path.stat().st_size
    return total
