"""The commands `lab/bin/up`, `lab/bin/reset`, `lab/bin/list`, `lab/bin/sh` and `lab/bin/down`.

They all use the same lab. Tests start their own ones. A lab is removed when its owner has ended, so
the owner of this one is a process that only sleeps, until `lab/bin/down` kills it.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress

from lab.hosts import ledger
from lab.hosts.kubernetes.cluster import Kubeadm
from lab.hosts.kubernetes.node_image import node_folder, why_no_nodes
from lab.hosts.laboratory import Lab
from lab.hosts.readiness import why_not
from lab.support.programs import LabError

_PURPOSE = "terminal"


def up(arguments: Sequence[str]) -> int:
    """lab/bin/up [--kubernetes] [N]: boot N clean hosts (default: 3). Hosts of an earlier
    lab/bin/up are reset. With --kubernetes, kubeadm builds a cluster on them."""
    count = int(next((each for each in arguments if each != "--kubernetes"), 3))
    kubernetes = "--kubernetes" in arguments
    if kubernetes and (reason := why_no_nodes()) is not None:
        raise LabError(reason)
    node_image = str(node_folder()) if kubernetes else ""
    began = time.monotonic()
    ledger.clear_leftovers()
    if (record := _record()) is not None and record.node_image == node_image:
        Lab.existing(record).clean(count)
    else:
        down([])
        _up_anew(count, node_image)
    if kubernetes:
        Kubeadm(_lab()).build(count)
    print(f"{count} hosts up in {time.monotonic() - began:.1f} s", file=sys.stderr)
    return show([])


def down(arguments: Sequence[str]) -> int:
    """lab/bin/down: remove these hosts, and what killed test runs have left behind."""
    for prefix in ledger.clear_leftovers():
        print(f"removed {prefix}, which a killed process had left behind")
    if (record := _record()) is not None:
        with suppress(ProcessLookupError):
            os.kill(record.owner.pid, signal.SIGKILL)
        ledger.remove_lab(record)
    return 0


def reset(arguments: Sequence[str]) -> int:
    """lab/bin/reset: reset all hosts to clean ones, boot them, and end all faults."""
    began = time.monotonic()
    lab = _lab()
    lab.clean()
    print(f"{len(lab.hosts)} clean hosts in {time.monotonic() - began:.1f} s", file=sys.stderr)
    return 0


def show(arguments: Sequence[str]) -> int:
    """lab/bin/list: show the hosts of all labs on this machine, and how to reach them."""
    for record in ledger.runs():
        lab = Lab.existing(record)
        print(
            f"{record.prefix}  {record.purpose}, owner {record.owner.pid}{'' if record.owner.lives else ' (ended)'}"
        )
        for host in lab.hosts:
            print(
                f"  {host.name:4} {host.address:12} {host.address6:14} {'on' if host.on else 'off'}"
            )
        print(f"  {'ctl':4} HOME={lab.home} {' '.join(lab.controller_argv(['COMMAND', '…']))}")
    return 0


def sh(arguments: Sequence[str]) -> int:
    """lab/bin/sh HOST [COMMAND …]: open a root shell on a host, or run a command there, without
    SSH. The host `ctl` is the controller, from which etcdpilot reaches the others."""
    if not arguments:
        raise LabError("name a host: lab/bin/sh HOST [COMMAND …]")
    lab, (name, *command) = _lab(), arguments
    if name == "ctl":
        os.execvpe("ip", lab.controller_argv(command or ["/bin/sh"]), lab.environment())
    argv = lab.host(name).shell_argv(command)
    os.execvpe(argv[0], argv, {**os.environ, "HOME": "/root"})


def main(command: Callable[[Sequence[str]], int]) -> int:
    """Run one of these commands and return its exit code. Errors are printed in one line."""
    if sys.argv[1:2] in (["-h"], ["--help"]):
        print(command.__doc__)
        return 0
    if (reason := why_not()) is not None:
        print(f"lab: {reason}", file=sys.stderr)
        return 1
    try:
        return command(sys.argv[1:])
    except (LabError, ValueError, OSError) as problem:
        print(f"lab: {problem}", file=sys.stderr)
        return 1


def _up_anew(count: int, node_image: str) -> None:
    sleep = shutil.which("sleep") or "/bin/sleep"
    nothing = subprocess.DEVNULL
    keeper = subprocess.Popen(
        [sleep, "infinity"], stdin=nothing, stdout=nothing, stderr=nothing, start_new_session=True
    )
    try:
        Lab.up(count, owner=keeper.pid, purpose=_PURPOSE, node_image=node_image)
    except BaseException:
        keeper.kill()
        raise


def _record() -> ledger.Run | None:
    return next(
        (record for record in ledger.runs() if record.purpose == _PURPOSE and record.owner.lives),
        None,
    )


def _lab() -> Lab:
    record = _record()
    if record is None:
        raise LabError("no test hosts are running: run lab/bin/up")
    return Lab.existing(record)
