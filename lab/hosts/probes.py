"""Tries whether a test host can be reached."""

from __future__ import annotations

import socket
import subprocess

from lab.hosts.host import Host
from lab.hosts.laboratory import Lab


def ssh(
    lab: Lab, host: Host | str, command: str, *, user: str = "root", port: int = 22
) -> subprocess.CompletedProcess[str]:
    """Run a command with OpenSSH from the controller. It may fail."""
    argv = lab.ssh_argv(host, command, user=user, port=port)
    return subprocess.run(
        argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=30, check=False
    )


def reaches(lab: Lab, source: str, target: str, *, ipv6: bool = False) -> bool:
    """Whether `source` can connect to the SSH port of `target` within half a second."""
    where = lab.inside_controller() if source == "ctl" else lab.inside_host(source)
    host = lab.host(target)
    with where:
        try:
            socket.create_connection(
                (host.address6 if ipv6 else host.address, 22), timeout=0.5
            ).close()
        except OSError:
            return False
    return True
