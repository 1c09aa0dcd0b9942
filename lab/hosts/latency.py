"""Delays what a node sends. For this, a process (`wire.py`) is put between the node and the bridge.

Many small kernels lack the netem scheduler, which is the usual tool for this. So the lab uses this
process on all machines.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from lab.hosts.network import BRIDGE, Node, switch_namespace
from lab.support.programs import LabError, run, succeeds


def slow_down(prefix: str, folder: Path, node: Node, milliseconds: float) -> None:
    """Delay everything that `node` sends. 0 ends the delay."""
    speed_up(prefix, folder, node)
    if milliseconds <= 0:
        return
    switch = switch_namespace(prefix)
    wire = Path(__file__).with_name("wire.py")
    argv = [
        "ip",
        "netns",
        "exec",
        switch,
        sys.executable,
        "-I",
        str(wire),
        node.name,
        tap(node),
        str(milliseconds),
    ]
    with (folder / f"wire-{node.name}.log").open("wb") as log:
        process = subprocess.Popen(
            argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    _pid_file(folder, node).write_text(str(process.pid), encoding="ascii")
    _wait_until(
        lambda: _tap_stands(switch, node),
        f"the process that delays the packets of {node.name} did not start; see {log.name}",
    )
    run(["ip", "-n", switch, "link", "set", node.name, "nomaster"])
    run(["ip", "-n", switch, "link", "set", tap(node), "master", BRIDGE, "up"])


def speed_up(prefix: str, folder: Path, node: Node) -> None:
    """End the delay, and connect the node directly to the bridge again."""
    file = _pid_file(folder, node)
    if not file.exists():
        return
    with suppress(ProcessLookupError):
        os.kill(
            int(file.read_text(encoding="ascii")), signal.SIGKILL
        )  # also removes its tap device
    file.unlink()
    _wait_until(
        lambda: not _tap_stands(switch_namespace(prefix), node),
        f"the process that delays the packets of {node.name} did not end",
    )
    run(["ip", "-n", switch_namespace(prefix), "link", "set", node.name, "master", BRIDGE])


def _tap_stands(switch: str, node: Node) -> bool:
    return succeeds(["ip", "-n", switch, "link", "show", tap(node)])


def _wait_until(condition: Callable[[], bool], otherwise: str, within: float = 10) -> None:
    deadline = time.monotonic() + within
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(otherwise)
        time.sleep(0.005)


def _pid_file(folder: Path, node: Node) -> Path:
    return folder / f"wire-{node.name}.pid"


def tap(node: Node) -> str:
    """The port of the bridge to which a node with a delay is connected."""
    return f"{node.name}-slow"
