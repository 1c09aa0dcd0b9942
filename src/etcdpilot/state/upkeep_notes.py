"""The notes of `upkeep run`, and the lock that keeps two of its runs apart."""

import os
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Any

from etcdpilot.files.file_locks import open_handle, try_lock
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.saved_plans import change_in, plan_from_document, plan_to_document
from etcdpilot.model.reports.upkeep_tasks import AcceptedWarning, ProblemList, UpkeepRecord
from etcdpilot.model.spec.upkeep_policy import AutomaticChange, ChangeHistory, Proposal, SentNotices
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.record_types import Note
from etcdpilot.state.records import SIZES
from etcdpilot.state.store import RecordDirectory, RecordPlaces

SIZES_APART, SIZES_KEPT = 600.0, 7 * 86400.0  # seconds


def damaged_history(places: RecordPlaces, name: str, why: str) -> SpecError:
    return SpecError(
        f"{places.of(name)} cannot be read, so nothing is changed automatically.",
        why=why,
        remedy=Remedy(
            "This file lists the changes that etcdpilot has made by itself, so that it makes none of them twice. "
            "Look in the journal whether the last one was completed, then delete the file:",
            Command("journal"),
            places.removal(name),
        ),
    )


# The results of its tasks, and the open problems. Without them, every task is due.
TASKS = Note("upkeep.json", UpkeepRecord, UpkeepRecord(), if_damaged=None)
# What people were told. Without it, messages are sent twice, not never.
NOTICES = Note("notices.json", SentNotices, SentNotices(), if_damaged=None)
# Without it, the warnings that people have accepted are shown again.
ACCEPTED = Note("accepted-warnings.json", tuple[AcceptedWarning, ...], (), if_damaged=None)
# The changes that it has made by itself.
HISTORY = Note(
    "automatic-changes.json",
    ChangeHistory,
    ChangeHistory(),
    if_damaged=damaged_history,
)
RUN_LOCK = "upkeep.lock"
PROPOSALS = "proposals"  # a folder of saved plans


def read_problems(state: StateFolder) -> ProblemList:
    return ProblemList.of(state.read(TASKS), state.read(ACCEPTED))


def end_problems(state: StateFolder, keys: Collection[str]) -> None:
    """End these problems on the word of a person, without waiting for the next run."""
    if any(each.key in keys for each in state.read(TASKS).problems):
        state.amend(TASKS, lambda record: record.without_problems(keys))


def proposal_note(key: str) -> Note[dict[str, Any]]:
    """A damaged one is written again by the next run."""
    return Note(f"{PROPOSALS}/{key}.json", dict[str, Any], {}, if_damaged=None)


def save_proposal(state: StateFolder, change: AutomaticChange, plan: Plan) -> None:
    """An earlier one for the same cause is replaced."""
    state.note(proposal_note(change.key), plan_to_document(plan, change))


def drop_proposal(state: StateFolder, key: str) -> None:
    state.note(proposal_note(key), {})


def read_proposals(state: StateFolder) -> tuple[Proposal, ...]:
    found = []
    for name in state.store.names(PROPOSALS):
        note = proposal_note(name.removesuffix(".json"))
        document = state.read(note)
        with suppress(ValueError):
            change, plan = change_in(document), plan_from_document(document)
            if change is not None:
                steps = tuple(str(step) for step in plan.bare_steps)
                found.append(Proposal(change, steps, str(state.places.file(note.name))))
    return tuple(found)


@contextmanager
def only_run(state: StateFolder) -> Iterator[bool]:
    """Whether no other run is at work on this machine. The kernel ends this when the process
    dies."""
    RecordDirectory(state.root).make()
    with open_handle(state.root / RUN_LOCK) as handle:
        if not try_lock(handle):
            yield False
            return
        with suppress(OSError):  # the disk may be full
            os.ftruncate(handle, 0)
            os.write(handle, f"{os.getpid()} {datetime.now(UTC).isoformat()}".encode())
        try:
            yield True
        finally:
            with suppress(OSError):
                os.ftruncate(handle, 0)


def other_run(state: StateFolder) -> tuple[int, datetime] | None:
    """Return the process ID and the start of the run that has the lock, if it has noted them."""
    try:
        pid, began = (state.root / RUN_LOCK).read_text().split()
        return int(pid), datetime.fromisoformat(began)
    except OSError, ValueError:
        return None


def record_size(state: StateFolder, at: float, used: int) -> tuple[tuple[float, int], ...]:
    """The sizes of the last week, with the present one at the end. The file is written every ten
    minutes at most."""
    before = tuple(each for each in state.read(SIZES) if at - SIZES_KEPT <= each[0] < at)
    sizes = (*before, (at, used))
    if not before or at - before[-1][0] >= SIZES_APART:
        state.note(SIZES, sizes)
    return sizes
