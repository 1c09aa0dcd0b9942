"""The journal for people: one line for each step, with its result."""

from __future__ import annotations

from datetime import datetime

from etcdpilot.console.text import clean, mark
from etcdpilot.state.journal import JournalEntry


def journal_line(start: JournalEntry, end: JournalEntry | None) -> str:
    at = datetime.fromisoformat(start.at)
    good = end is not None and end.event == "done"
    if end is None:
        result = "unfinished"
    elif good:
        result = f"{(datetime.fromisoformat(end.at) - at).total_seconds():.1f} s"
    else:
        result = end.event
    why = f": {clean(end.why)}" if end and end.why else ""
    return f"{at:%Y-%m-%d %H:%M:%S}  {clean(start.by)}  {mark(good)} {result:<10}  {clean(start.step)}{why}"
