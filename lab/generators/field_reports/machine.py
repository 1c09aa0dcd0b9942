"""The machine of one member, as `doctor` without options sees it.

It is a mount namespace with a systemd unit for the member, so nothing changes outside of it. No
systemd runs there: the unit sends the log to a file, and there is no journal.
"""

from __future__ import annotations

import os
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

from lab.generators.field_reports.cluster import Cluster, Member, NotRecreated

UNITS = "/usr/lib/systemd/system"


@dataclass(frozen=True)
class Machine:
    member: Member
    units: Path
    pid: int  # of the process that keeps the namespace

    @property
    def enter(self) -> tuple[str, ...]:
        """Words before a command that runs on this machine."""
        return ("nsenter", f"--target={self.pid}", "--mount", f"--wdns={self.member.folder}", "--")

    def write_unit(self) -> None:
        member = self.member
        (self.units / "etcd.service").write_text(
            f"[Service]\nUser={member.user}\nExecStart={shlex.join(member.command)}\n"
            f"StandardOutput=append:{member.log}\nStandardError=inherit\n"
        )


def machine_of(member: Member, cluster: Cluster, *, disk: str = "") -> Machine:
    """With `disk`, such as "200m", the member's data is on a file system of that size."""
    if os.geteuid() != 0:
        raise NotRecreated("it needs root")
    units = cluster.folder / "units"
    units.mkdir()
    mounts = [("mount", "--bind", str(units), UNITS)]
    if disk:
        mounts.append(
            ("mount", "-t", "tmpfs", "-o", f"size={disk}", "disk", str(member.data.parent))
        )
    script = " && ".join((*map(shlex.join, mounts), "echo mounted", "exec cat"))
    keeper = subprocess.Popen(
        ("unshare", "--mount", "--propagation=private", "sh", "-c", script),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    cluster.cleanup.enter_context(keeper)  # it ends when its input is closed
    assert keeper.stdout is not None
    if not keeper.stdout.readline():
        raise NotRecreated(f"it needs a mount namespace, and {UNITS}")
    machine = Machine(member, units, keeper.pid)
    member.prefix = machine.enter
    return machine
