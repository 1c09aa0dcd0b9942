"""Measures the processor time of this process and of everything that it starts.

`os.times` counts only children that were waited for, so it misses members, test hosts and forked
commands. Linux's task clock follows all descendants, except through a setuid program such as sudo.
"""

from __future__ import annotations

import ctypes
import os
import platform
import struct
import sys

# From perf_event_open(2).
SYSTEM_CALLS = {("linux", "x86_64"): 298, ("linux", "aarch64"): 241}
SOFTWARE, TASK_CLOCK = 1, 1
INHERIT, UNPRIVILEGED = 0x02, 0x60  # the task clock includes the kernel's time in any case
CLOSE_ON_EXEC = 8
ATTRIBUTES = struct.pack("IIQ24xQ16x", SOFTWARE, 64, TASK_CLOCK, INHERIT | UNPRIVILEGED)


class ProcessorClock:
    """Covers this thread, and the threads and processes that it starts from now on."""

    def __init__(self) -> None:
        self.counter = -1
        if number := SYSTEM_CALLS.get((sys.platform, platform.machine())):
            self.counter = ctypes.CDLL(None).syscall(number, ATTRIBUTES, 0, -1, -1, CLOSE_ON_EXEC)

    def seconds(self) -> float:
        """Return the time so far. NaN if this system has no task clock, or forbids its use."""
        if self.counter < 0:
            return float("nan")
        return int.from_bytes(os.read(self.counter, 8), sys.byteorder) / 1e9
