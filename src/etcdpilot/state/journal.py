"""The journal: a JSON line for the beginning and the end of every step, flushed before the next."""

import json
from collections.abc import Iterable, Iterator
from datetime import datetime

from msgspec import Struct

from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import JOURNAL

UPKEEP = "upkeep"  # in `by`, for changes of the automatic maintenance
ABOUT_STATE = "state"  # in `run`, for changes of a shared state that are no steps


class JournalEntry(Struct, frozen=True):
    """`event` is started, done, failed or stale; `run` is one invocation of etcdpilot."""

    at: str
    run: str
    by: str
    event: str
    step: str
    why: str = ""
    command: str = ""  # of a step that has started


class Journal:
    """Only appended to. An incomplete line after a crash is ignored."""

    def __init__(self, state: LockedState, run: str, by: str) -> None:
        self.state, self.run, self.by = state, run, by

    def write(self, event: str, step: str, now: datetime, why: str = "") -> None:
        command = self.state.command if event == "started" else ""
        line = line_of(now, self.run, self.by, event, step, command=command, why=why)
        self.state.append(JOURNAL, line)


def line_of(now: datetime, run: str, by: str, event: str, step: str, **more: str) -> bytes:
    """Empty ones of the `more` fields are left out."""
    at = now.isoformat(timespec="milliseconds")
    entry = {"at": at, "run": run, "by": by, "event": event, "step": step}
    return (json.dumps(entry | {name: each for name, each in more.items() if each}) + "\n").encode()


def appended(journal: bytes | None, line: bytes) -> bytes:
    """A write whose answer was lost is repeated. Each line has its own time."""
    return journal if journal and journal.endswith(line) else (journal or b"") + line


def shortened(journal: bytes, room: int) -> bytes:
    """Its oldest lines make room. The last one stays: it tells whether a step was interrupted."""
    if len(journal) <= room:
        return journal
    last = journal.rfind(b"\n", 0, -1)
    end = journal.find(b"\n", len(journal) - max(room, 0) - 1)
    return journal[(last if end < 0 else min(end, last)) + 1 :]


def entries(state: StateFolder) -> Iterator[JournalEntry]:
    """Everything in a journal, oldest first."""
    return entries_in(lines_of(state))


def unfinished_step(state: StateFolder) -> str:
    """The step that was begun last, unless it has ended."""
    newest_first = entries_in(reversed(lines_of(state)))
    last = next((each for each in newest_first if each.run != ABOUT_STATE), None)
    return last.step if last is not None and last.event == "started" else ""


def lines_of(state: StateFolder) -> list[str]:
    return (state.read(JOURNAL) or b"").decode(errors="replace").splitlines()


def entries_in(lines: Iterable[str]) -> Iterator[JournalEntry]:
    for line in lines:
        try:
            yield JournalEntry(**json.loads(line))
        except ValueError, TypeError:
            continue
