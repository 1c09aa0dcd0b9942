"""Says what a repair is doing: in a terminal's last line, and elsewhere after each silence."""

import sys
import termios
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO, cast

import click

from etcdpilot.console.changing.dialog import Terminal
from etcdpilot.console.changing.progress_bars import DISPLAY
from etcdpilot.console.text import clean, terminal_width
from etcdpilot.libs.countdown import time_left

ERASE_LINE = "\r\x1b[K"

SILENT_SECONDS = 3.5
CHECKING = "checking the members and their data"


class StatusLine:
    """Shows a text in the last line, until the next text or any other output replaces it."""

    def __init__(self) -> None:
        self.terminal = sys.stdout
        self.lock = threading.RLock()  # the heartbeat has its own thread
        self.is_shown = False

    def show(self, text: str, ending: str = "") -> None:
        """Replace the line. The text is cut to the terminal's width, but `ending` stays whole."""
        room = terminal_width() - 1 - len(ending)
        with self.lock:
            self.is_shown = True
            self.overwrite(" ".join(clean(text).split())[:room] + ending)

    def erase(self) -> None:
        """Remove the status from the terminal, if one is shown."""
        with self.lock:
            if self.is_shown:
                self.is_shown = False
                self.overwrite("")

    def overwrite(self, text: str) -> None:
        """Replace the last line of the terminal with this text, and stay in that line."""
        with suppress(OSError):  # a terminal that has gone must not end a change
            self.terminal.write(ERASE_LINE + text)
            self.terminal.flush()

    @contextmanager
    def below_output(self) -> Iterator[None]:
        """Erase the line before anything is written to stdout or stderr, and after the block."""
        out, err = (cast(TextIO, ErasingStream(each, self)) for each in (sys.stdout, sys.stderr))
        try:
            with redirect_stdout(out), redirect_stderr(err):
                yield
        finally:
            self.erase()


class ErasingStream:
    """Stands in for stdout or stderr, and erases the status line before each write."""

    def __init__(self, stream: TextIO, status_line: StatusLine) -> None:
        self.stream, self.status_line = stream, status_line

    def write(self, text: str) -> int:
        """Erase the status line, and then write to the real stream."""
        with self.status_line.lock:
            self.status_line.erase()
            return self.stream.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


class Heartbeat:
    """Shows that a repair is still at work, so that nobody interrupts it.

    It has a thread, because reading a database or a host can block the command's own.
    """

    def __init__(self) -> None:
        self.doing = CHECKING
        self._status_line: StatusLine | None = None
        self._has_printed = threading.Event()
        self._has_ended = False

    def note_output(self, doing: str = CHECKING) -> None:
        """Count the silence from now on, because something was printed."""
        self.doing = doing
        self._has_printed.set()

    def note_work(self, doing: str) -> None:
        """Name the present work: at once on a terminal, and otherwise in the next heartbeat."""
        self.doing = doing
        if self._status_line is not None and not DISPLAY.bars:
            self._status_line.show(f"… {doing}", time_left())
            self._has_printed.set()

    @contextmanager
    def beating(self, began: float, *, err: bool) -> Iterator[None]:
        """Beat while the block runs. `began` is the start of the command, by `time.monotonic`."""
        if DISPLAY.terminal and sys.stdout.isatty() and not err:
            self._status_line = StatusLine()
        thread = threading.Thread(target=self._beat, args=(began, err), daemon=True)
        with self._status_line.below_output() if self._status_line else nullcontext():
            thread.start()
            try:
                yield
            finally:
                self._has_ended = True
                self._has_printed.set()
                thread.join()
                self._status_line = None

    def _beat(self, began: float, err: bool) -> None:
        """Print the elapsed time and the present work after each silence, until the end."""
        due = began + SILENT_SECONDS
        while not self._has_ended:
            if self._has_printed.wait(due - time.monotonic()):
                self._has_printed.clear()
            elif not (Terminal.is_asking or is_reading_secret() or DISPLAY.bars):
                text = f"… after {time.monotonic() - began:.0f} s: {self._present_work()}"
                with suppress(OSError):
                    if self._status_line is not None:
                        self._status_line.show(text, time_left())
                    else:
                        click.echo(clean(text + time_left()), err=err)
            due = time.monotonic() + SILENT_SECONDS

    def _present_work(self) -> str:
        """Name the running step, and how far a transfer is, such as a snapshot."""
        transfer, moved_at = DISPLAY.latest
        if not transfer or time.monotonic() - moved_at >= SILENT_SECONDS:
            return self.doing
        if self.doing == CHECKING:
            return DISPLAY.line(transfer)
        return (
            f"{self.doing}; {DISPLAY.line(transfer)}" if DISPLAY.is_open(transfer) else self.doing
        )


def is_reading_secret() -> bool:
    """Tell whether the terminal's echo is off, as it is while somebody types a password."""
    with suppress(termios.error):
        return not termios.tcgetattr(0)[3] & termios.ECHO
    return False
