"""Makes a process hang, or crawl, without the state that the kernel shows for a suspended one."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

# A tracer stops each thread until its own input ends. It also reaps them if they are killed.
TRACER = """
import ctypes, os, select, sys, time
SEIZE, INTERRUPT, CONTINUE, ALL = 0x4206, 0x4207, 7, 0x40000000
ptrace, running = ctypes.CDLL(None).ptrace, float(sys.argv[2])
threads = set()
def stop():
    while new := set(map(int, os.listdir(f"/proc/{sys.argv[1]}/task"))) - threads:
        threads.update(new)
        for each in new:
            assert ptrace(SEIZE, each, 0, 0) == 0
            ptrace(INTERRUPT, each, 0, 0)
stop()
print("stopped", flush=True)
while not select.select([0], [], [], 2)[0]:
    while os.waitpid(-1, os.WNOHANG | ALL)[0]:
        pass
    for request in (CONTINUE, INTERRUPT) if running else ():
        for each in threads:
            ptrace(request, each, 0, 0)
        time.sleep(running)
    stop()
"""


@contextmanager
def frozen(pid: int, running: float = 0) -> Iterator[None]:
    """It is `running` for so many seconds after every two. Needs root on Linux."""
    words = [sys.executable, "-c", TRACER, str(pid), str(running)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as tracer:
        assert tracer.stdout.readline()
        yield
