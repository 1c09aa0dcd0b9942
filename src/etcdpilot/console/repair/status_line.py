"""Keeps one line of status at the bottom of a terminal, which leaves no trace in the output."""

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO, cast

from etcdpilot.console.text import clean, terminal_width

ERASE_LINE = "\r\x1b[K"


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
