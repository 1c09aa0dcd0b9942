"""Runs the command line, and kills (SIGKILL) or pauses (SIGSTOP) it at a certain line of its
journal.

    python -P lab/support/crash_injection.py MOMENT apply --yes

MOMENT is one of:

    after:3         when the third line is written: a step is about to begin
    before:4        before the fourth line: the step is complete, but this is not recorded
    after:3+0.05    0.05 s after the third line: during the step
    stop:after:3    pause instead of kill, until SIGCONT

Each step writes two lines, `started` and `done`. If the journal gets fewer lines, the command ends
normally."""

from __future__ import annotations

import os
import re
import signal
import sys
import threading
from pathlib import Path
from typing import Any

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import Journal, entries

# Arguments of Python that run this file in any directory. With -P, lab/ hides no other module.
WITH_CRASH = ("-P", __file__)
MOMENT = re.compile(r"(stop:)?(before|after):(\d+)(?:\+([\d.]+))?")


def later(moment: str, lines: int) -> str:
    """The same moment, but `lines` lines later in the journal: after:1+0.01 becomes
    after:3+0.01."""
    word, _, rest = moment.rpartition(":")
    number, plus, seconds = rest.partition("+")
    return f"{word}:{int(number) + lines}{plus}{seconds}"


def last_begun(journal: Path) -> str:
    """The step that was in progress when the command was killed. Empty if none had begun."""
    return next(
        (
            entry.step
            for entry in reversed(list(entries(StateFolder(journal.parent))))
            if entry.event == "started"
        ),
        "",
    )


def prepare(moment: str) -> None:
    """Make the journal kill this process at the given moment. Lines before the first step also
    count."""
    match = MOMENT.fullmatch(moment)
    if match is None:
        raise SystemExit(f"not a valid moment: {moment}")
    sent = signal.SIGSTOP if match[1] else signal.SIGKILL
    side, number, delay = match[2], int(match[3]), float(match[4] or 0)
    write, lines = Journal.write, 0

    def die() -> None:
        os.kill(os.getpid(), sent)

    def write_and_die(self: Journal, *words: Any, **more: Any) -> None:
        nonlocal lines
        lines += 1
        if side == "before" and lines == number:
            die()
        write(self, *words, **more)
        if side == "after" and lines == number:
            threading.Timer(delay, die).start() if delay else die()

    Journal.write = write_and_die  # type: ignore[method-assign]


if __name__ == "__main__":
    prepare(sys.argv.pop(1))
    from etcdpilot.cli.main import run

    run()
