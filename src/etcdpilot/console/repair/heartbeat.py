"""Says what a repair is doing whenever it has printed nothing for some seconds."""

import sys
import termios
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import click

from etcdpilot.console.dialog import Terminal
from etcdpilot.console.progress import DISPLAY
from etcdpilot.console.text import clean
from etcdpilot.libs.countdown import time_left

SILENT_SECONDS = 3.5
CHECKING = "checking the members and their data"


class Heartbeat:
    """It has a thread, because reading a database or a host can block the command's own."""

    def __init__(self) -> None:
        self.doing = CHECKING
        self._has_printed = threading.Event()
        self._has_ended = False

    def note_output(self, doing: str = CHECKING) -> None:
        self.doing = doing
        self._has_printed.set()

    @contextmanager
    def beating(self, began: float, *, err: bool) -> Iterator[None]:
        thread = threading.Thread(target=self._beat, args=(began, err), daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._has_ended = True
            self._has_printed.set()
            thread.join()

    def _beat(self, began: float, err: bool) -> None:
        due = began + SILENT_SECONDS
        # A step that has begun leaves its name on the last line of a terminal.
        erase = "\r\x1b[K" if DISPLAY.terminal and sys.stdout.isatty() else ""
        while not self._has_ended:
            if self._has_printed.wait(due - time.monotonic()):
                self._has_printed.clear()
            elif not (Terminal.is_asking or is_reading_secret() or DISPLAY.bars):
                line = f"… after {time.monotonic() - began:.0f} s: {self._work()}{time_left()}"
                with suppress(OSError):
                    click.echo(erase + clean(line), err=err)
            due = time.monotonic() + SILENT_SECONDS

    def _work(self) -> str:
        """Name a transfer that is under way between the steps, such as a snapshot."""
        transfer, moved_at = DISPLAY.latest
        is_moving = transfer and time.monotonic() - moved_at < SILENT_SECONDS
        return transfer if is_moving and self.doing == CHECKING else self.doing


def is_reading_secret() -> bool:
    with suppress(termios.error):
        return not termios.tcgetattr(0)[3] & termios.ECHO
    return False
