"""Connects the test itself to a host over SSH."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.host_interface import HostQuery
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.model.spec.host_files import FileToWrite
from lab.hosts import Lab

UNIT = """[Service]
ExecStart=/bin/sleep infinity
[Install]
WantedBy=multi-user.target
"""


@asynccontextmanager
async def over_ssh(lab: Lab, name: str = "h1", **login: object) -> AsyncIterator[SshHost]:
    host = SshHost(name, SshLogin(**{"host": lab.host(name).address, **login}))  # type: ignore[arg-type]
    try:
        yield host
    finally:
        await host.close()


def question(**changes: object) -> HostQuery:
    asked = {
        "unit": "etcd",
        "etcd": "/usr/local/bin/etcd",
        "data": "/var/lib/etcd",
        "files": (),
        "texts": (),
        "ports": (),
    }
    return HostQuery(**{**asked, **changes})  # type: ignore[arg-type]


def unit_file(text: str = UNIT) -> FileToWrite:
    return FileToWrite("/etc/systemd/system/etcd.service", 0o644, "root", text.encode())
