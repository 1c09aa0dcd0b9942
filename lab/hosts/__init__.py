"""Test hosts. They all run on this machine, but each has its own systemd, sshd, journal, addresses
and file system.

systemd-nspawn boots them in network namespaces, so tests use real SSH, services, files, addresses
and network partitions. This needs root on Debian or Ubuntu. `lab/bin/prepare` installs what is
missing.

    with Lab.up(3) as lab:
        lab.host("h1").run("systemctl is-system-running")
        lab.controller(["etcdpilot", "apply", "--yes"])
        lab.isolate("h2")

Read `laboratory.py` first, then `host.py`.
"""

from __future__ import annotations

from lab.hosts.host import Host
from lab.hosts.laboratory import Lab
from lab.hosts.names import Address, Service, Text
from lab.hosts.readiness import why_not
from lab.support.programs import LabError

__all__ = ["Address", "Host", "Lab", "LabError", "Service", "Text", "why_not"]
