"""The journal for people: one line for each step, with its result."""

from collections.abc import Iterable, Iterator
from datetime import datetime

import click

from etcdpilot.console.text import clean, mark, wrapped
from etcdpilot.model.units import time_text
from etcdpilot.state.journal import ABOUT_STATE, JournalEntry

# The command, by the run.
SINGLE_ENTRIES = {
    "client": "pki client",
    "delivered": "pki delivered",
    "forget": "pki forget",
    ABOUT_STATE: "state",
}


def journal_line(start: JournalEntry, end: JournalEntry | None) -> str:
    at = datetime.fromisoformat(start.at)
    good = end is not None and end.event == "done" and not end.why
    if end is None:
        result = "unfinished"
    elif good:
        result = f"{(datetime.fromisoformat(end.at) - at).total_seconds():.1f} s"
    else:
        result = end.event
    why = f": {clean(end.why)}" if end and end.why else ""
    head = f"{time_text(at)}  {clean(start.by)}  {mark(good)} {result:<10}  "
    room = " " * len(click.unstyle(head))
    return head + wrapped(room, f"{clean(start.step)}{why}").removeprefix(room)


def journal_lines(steps: Iterable[tuple[JournalEntry, JournalEntry | None]]) -> Iterator[str]:
    """The steps of each run stand below its command."""
    run = ""
    for start, end in steps:
        if start.run != run and (start.command or run):
            command = start.command or SINGLE_ENTRIES.get(start.run, "another command")
            run = start.run
            yield click.style(f"{clean(command)}:", bold=True)
        yield journal_line(start, end)
