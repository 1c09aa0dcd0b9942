"""Makes the single file behave like one process, although its launcher stays as the parent.

The launcher passes each signal on. So one Ctrl-C, which goes to the whole process group, would
arrive twice, and the second would interrupt the release of the locks. It cannot pass SIGKILL on, so
a killed command would go on changing the cluster. A process between the two corrects both.
"""

import ctypes
import os
import signal
import time
from typing import NoReturn

RELAYED = {signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM}
ECHO_SECONDS = 1.0
PR_SET_PDEATHSIG = 1


def follow_launcher() -> None:
    """Return in the process that runs the command."""
    die_with_parent()
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {*RELAYED, signal.SIGCHLD})
    if child := os.fork():
        relay_to(child)
    die_with_parent()
    signal.pthread_sigmask(signal.SIG_SETMASK, before)


def die_with_parent() -> None:
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def relay_to(child: int) -> NoReturn:
    """Pass on the signals that only the launcher got, and end with the child."""
    echoes_until: dict[int, float] = {}
    while True:
        received = signal.sigwaitinfo({*RELAYED, signal.SIGCHLD})
        if received.si_signo == signal.SIGCHLD:
            ended, status = os.waitpid(child, os.WNOHANG)
            if ended:
                code = os.waitstatus_to_exitcode(status)
                os._exit(code if code >= 0 else 128 - code)
        elif received.si_pid != os.getppid():
            echoes_until[received.si_signo] = time.monotonic() + ECHO_SECONDS
        elif time.monotonic() > echoes_until.pop(received.si_signo, 0.0):
            os.kill(child, received.si_signo)
