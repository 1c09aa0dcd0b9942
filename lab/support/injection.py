"""Makes system calls of a running process slow, or lets them fail, with strace from outside the
host. This simulates a slow, failing or full disk for this process only."""

from __future__ import annotations

import os
import select
import subprocess
import time
from dataclasses import dataclass

from lab.support.programs import LabError


@dataclass(frozen=True, slots=True)
class Injection:
    """A strace that is attached to one process. The fault lasts until `stop`."""

    strace: subprocess.Popen[bytes]

    def stop(self) -> None:
        """Detach strace. The process continues without the fault."""
        self.strace.terminate()
        try:
            self.strace.wait(timeout=10)
        except subprocess.TimeoutExpired:
            self.strace.kill()
            self.strace.wait()


def inject(pid: int, fault: str, within: float = 10) -> Injection:
    """Attach strace to all threads of `pid`, also to those that it starts later. Returns when
    strace is attached.

    `fault`: in the format of strace's option `-e inject=`."""
    calls = fault.partition(":")[0]
    argv = [
        "strace",
        "-f",
        "-p",
        str(pid),
        "-o",
        "/dev/null",
        "-e",
        f"trace={calls}",
        "-e",
        f"inject={fault}",
    ]
    strace = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)
    said = b""
    deadline = time.monotonic() + within
    assert strace.stderr is not None
    heard_from = strace.stderr.fileno()
    while b"attached" not in said:
        ready, _, _ = select.select([heard_from], [], [], max(0.0, deadline - time.monotonic()))
        heard = os.read(heard_from, 4096) if ready else b""
        if not heard:
            strace.kill()
            strace.wait()
            raise LabError(
                f"strace could not attach to process {pid}: {said.decode(errors='replace').strip()}"
            )
        said += heard
    return Injection(strace)
