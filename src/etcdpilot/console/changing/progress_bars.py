"""Shows how far downloads and copies are: bars on a terminal, now and then a line elsewhere.

Always on stderr: stdout is for results.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from datetime import timedelta
from typing import TYPE_CHECKING

import click

from etcdpilot.console.error_output import wants_json
from etcdpilot.console.text import clean
from etcdpilot.model.reports.progress import DownloadProgress
from etcdpilot.model.units import briefly, size

if TYPE_CHECKING:
    from rich.progress import Progress as Bars
    from rich.progress import TaskID

BAR_AFTER_SECONDS = 0.3  # what is done sooner needs no bar, and rich takes a while to be imported
LINE_EVERY_SECONDS = 10.0


class ProgressDisplay:
    """Shows each running transfer: as a bar on a terminal, and elsewhere as a line now and then."""

    def __init__(self) -> None:
        self.terminal = sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
        self.parts: dict[str, dict[str, DownloadProgress]] = {}
        self.begun: dict[str, tuple[float, int]] = {}  # when it was first seen, and its bytes then
        self.lock = threading.RLock()  # transfers report from their own threads
        self.printed: dict[str, float] = {}
        self.bars: Bars | None = None
        self.tasks: dict[str, TaskID] = {}
        self.latest = ("", 0.0)  # what has moved last, and when

    def __call__(self, progress: DownloadProgress | None) -> None:
        """Show how far a transfer is. None means that all transfers have ended."""
        with self.lock:
            if progress is None:
                self.close()
            else:
                self.show(progress)

    def show(self, progress: DownloadProgress) -> None:
        """Note the progress, and draw or print it if that is due."""
        what, now = self.latest = progress.what, time.monotonic()
        self.parts.setdefault(what, {})[progress.part] = progress
        begun, _ = self.begun.setdefault(what, (now, progress.done))
        if self.terminal:
            if now - begun > BAR_AFTER_SECONDS:
                self.draw(what)
        elif now - self.printed.setdefault(what, begun) > LINE_EVERY_SECONDS and not wants_json():
            click.echo(clean(f"… {self.line(what)}"), err=True)

    def line(self, what: str) -> str:
        """Name a transfer with its bytes and the time left, as far as these are known.

        The caller prints this, so the transfer's next line is put off.
        """
        with self.lock:
            if what not in self.parts:
                return what
            self.printed[what] = time.monotonic()
            return f"{what}: {self.amount(what)}{self.time_left(what)}"

    def is_open(self, what: str) -> bool:
        """Tell whether a transfer is shown, and has bytes left."""
        with self.lock:
            if what not in self.parts:
                return False
            done, total = self.amounts(what)
            return not total or done < total

    def speed(self, what: str) -> float:
        """Return the bytes a second since the transfer was first seen."""
        begun, before = self.begun[what]
        return max(0, self.amounts(what)[0] - before) / max(time.monotonic() - begun, 0.001)

    def time_left(self, what: str) -> str:
        """Estimate the rest of a transfer by its speed, as in ", 12 s left", or return ""."""
        done, total = self.amounts(what)
        speed = self.speed(what)
        if not (speed and done < total):
            return ""
        return f", {briefly(timedelta(seconds=(total - done) / speed))} left"

    def amounts(self, what: str) -> tuple[int, int]:
        """Return the bytes that all parts of a transfer have moved, and their total."""
        parts = self.parts[what].values()
        return sum(each.done for each in parts), sum(each.total for each in parts)

    def amount(self, what: str) -> str:
        """Word the progress of a transfer, as in "12.0 MiB of 60.0 MiB, 6.0 MiB/s".

        If no bytes are counted, return the elapsed time.
        """
        done, total = self.amounts(what)
        if not done:
            return f"{time.monotonic() - self.begun[what][0]:.0f} s"
        of_total = f" of {size(total)}" if total else ""
        speed = round(self.speed(what))
        return f"{size(done)}{of_total}" + (f", {size(speed)}/s" if speed else "")

    def draw(self, what: str) -> None:
        """Update the bar of a transfer, and create it the first time."""
        if self.bars is None:
            self.bars = new_bars()
            # A step that has begun may have left its name on this line.
            click.echo("\r\x1b[K", nl=False, err=True)
            self.bars.start()
        if what not in self.tasks:
            self.tasks[what] = self.bars.add_task(clean(what), total=None, amount="")
        done, total = self.amounts(what)
        self.bars.update(
            self.tasks[what], completed=done, total=total or None, amount=self.amount(what)
        )

    def close(self) -> None:
        """Remove the bars: something else is about to be printed."""
        if self.bars is not None:
            self.bars.stop()
        self.bars = None
        for kept in (self.parts, self.begun, self.printed, self.tasks):
            kept.clear()


DISPLAY = ProgressDisplay()  # there is one terminal


def new_bars() -> Bars:
    """Create the display of rich for progress bars on stderr, which vanishes when it stops."""
    from rich.console import Console
    from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

    return Progress(
        TextColumn("{task.description}", markup=False),
        BarColumn(bar_width=None),
        TextColumn("{task.fields[amount]}", markup=False),
        TimeRemainingColumn(compact=True),
        console=Console(stderr=True),
        transient=True,
        expand=True,
    )
