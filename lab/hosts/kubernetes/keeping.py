"""The command `lab/bin/pods`, which keeps a `Playground` for manual tests. While it runs, the tests
in tests/kubernetes/pods use it, and need not build their own."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Sequence

from lab.hosts import ledger
from lab.hosts.kubernetes.playground import KEPT, Playground
from lab.support.programs import LabError


def pods(arguments: Sequence[str]) -> int:
    """lab/bin/pods up [N]: build a Kubernetes with N nodes (default: 3), and keep it.
    lab/bin/pods run COMMAND …: run a command on the laptop, which has a kubeconfig and kubectl.
    lab/bin/pods image: give the nodes an image of this working copy, and print its name.
    lab/bin/pods down: remove it."""
    match arguments:
        case ["up", *count] if len(count) < 2:
            _down()
            _up(int(count[0]) if count else 3)
        case ["run", *command] if command:
            lab = _kept().lab
            os.execvpe("ip", lab.controller_argv(command), lab.environment())
        case ["image"]:
            print(_kept().image())
        case ["down"]:
            _down()
        case _:
            raise LabError("name up, run, image or down: see lab/bin/pods --help")
    return 0


def _up(nodes: int) -> None:
    nothing = subprocess.DEVNULL
    keeper = subprocess.Popen(
        ["sleep", "infinity"], stdin=nothing, stdout=nothing, stderr=nothing, start_new_session=True
    )
    try:
        Playground.build(nodes, owner=keeper.pid)
    except BaseException:
        keeper.kill()
        raise


def _down() -> None:
    for record in ledger.runs():
        if record.purpose == KEPT and record.owner.lives:
            os.kill(record.owner.pid, signal.SIGKILL)
            ledger.remove_lab(record)


def _kept() -> Playground:
    if (playground := Playground.kept()) is None:
        raise LabError("no Kubernetes is running: run lab/bin/pods up")
    return playground
