"""The journal: a JSON line for the beginning and the end of every step, flushed before the next."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime

from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import JOURNAL

UPKEEP = "upkeep"  # in `by`, for changes of the automatic maintenance


@dataclass(frozen=True, slots=True)
class JournalEntry:
    """`event` is started, done, failed or stale; `run` is one invocation of etcdpilot."""

    at: str
    run: str
    by: str
    event: str
    step: str
    why: str = ""
    command: str = ""  # of a step that has started; earlier releases did not record it


class Journal:
    """Only appended to. An incomplete line after a crash is ignored."""

    def __init__(self, state: LockedState, run: str, by: str) -> None:
        self.state, self.run, self.by = state, run, by

    def write(self, event: str, step: str, now: datetime, why: str = "") -> None:
        entry = {
            "at": now.isoformat(timespec="milliseconds"),
            "run": self.run,
            "by": self.by,
            "event": event,
            "step": step,
        }
        entry |= {"command": self.state.command} if event == "started" else {}
        line = json.dumps({**entry, "why": why} if why else entry) + "\n"
        self.state.append(JOURNAL, line.encode())


def entries(state: StateFolder) -> Iterator[JournalEntry]:
    """Everything in a journal, oldest first."""
    return entries_in(lines_of(state))


def unfinished_step(state: StateFolder) -> str:
    """The step that was begun last, unless it has ended."""
    last = next(entries_in(reversed(lines_of(state))), None)
    return last.step if last is not None and last.event == "started" else ""


def lines_of(state: StateFolder) -> list[str]:
    return (state.read(JOURNAL) or b"").decode(errors="replace").splitlines()


def entries_in(lines: Iterable[str]) -> Iterator[JournalEntry]:
    for line in lines:
        try:
            yield JournalEntry(**json.loads(line))
        except (ValueError, TypeError):
            continue
