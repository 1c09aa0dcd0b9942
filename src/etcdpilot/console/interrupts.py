"""Makes Ctrl-C stop a command wherever it arrives.

Python raises KeyboardInterrupt in whatever code is running, and that does not always reach us. A
class definition turns it into a RuntimeError, asyncio into a CancelledError, and a finalizer drops
it. So the signal itself is recorded. Python's handler stays: asyncio cancels its task only if it
finds that one.
"""

import _thread
import os
import signal
import sys
import time


class CtrlC:
    """Of this process. Without `watch`, it was never pressed."""

    def __init__(self) -> None:
        self._pipe: int | None = None
        self._signals = b""

    def watch(self) -> None:
        self._pipe, written = os.pipe()
        os.set_blocking(self._pipe, False)
        os.set_blocking(written, False)
        signal.set_wakeup_fd(written, warn_on_full_buffer=False)
        sys.unraisablehook = self._finalizer_failed

    def was_pressed(self) -> bool:
        if self._pipe is None:
            return False
        try:
            self._signals += os.read(self._pipe, 1 << 16)
        except BlockingIOError:
            pass  # no signal since the last look
        return signal.SIGINT in self._signals

    def _finalizer_failed(self, failure: sys.UnraisableHookArgs) -> None:
        if issubclass(failure.exc_type, KeyboardInterrupt):
            # `threading` takes locks, which the interrupted code may hold.
            _thread.start_new_thread(_interrupt_again, (_thread.get_ident(),))
        elif not self.was_pressed():  # which leaves half-built objects, whose finalizers fail
            sys.__unraisablehook__(failure)


def _interrupt_again(thread: int) -> None:
    time.sleep(0.01)  # until the hook has returned, which would drop it too
    signal.pthread_kill(thread, signal.SIGINT)


CTRL_C = CtrlC()
