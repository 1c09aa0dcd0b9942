"""Finds the change that provably runs while a cluster is looked at."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.state.runs"]

import os
from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.files.file_locks import open_handle, try_lock
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.state.locks import RunningChange
from etcdpilot.state.runs import runs

if TYPE_CHECKING:
    from etcdpilot.model.plans.run_records import RecordedRun
    from etcdpilot.state.directory import StateFolder

RENEWED_SECONDS = 6  # a command renews its lease every two


def running_change(
    state: StateFolder, since: datetime, *, is_quiet: bool = False
) -> RunningChange | None:
    """Return the change that runs now, or has succeeded `since` the members were asked, or None.

    The proof is the kernel's lock on the record of a run, or a lease that was just renewed. If
    the cluster `is_quiet`, this costs only the test of one file's lock, unless that is held.
    """
    if is_quiet and not has_locked_run(state):
        return None
    run = None
    with suppress(OSError):
        if (state.root / "runs").is_dir():
            run = next(runs(state.root, 1), None)
    if run is not None and (run.running or has_succeeded_since(run, since)):
        return change_of(run, since)
    with suppress(EtcdpilotError):
        holder = state.store.holder()
        if holder is None or holder.progress is None or holder.silent > RENEWED_SECONDS:
            return None
        if run is not None and run.interrupted and holder.command == run.command:
            return None  # the lease of a killed command lasts for a while
        step = holder.progress
        return RunningChange(holder.command, step.number, step.total, frozenset(step.stopped))
    return None


def has_locked_run(state: StateFolder) -> bool:
    """Tell whether a command still runs, by the lock on the newest record of a run."""
    newest = max(state.root.glob("runs/*.jsonl"), default=None)
    if newest is not None:
        with suppress(OSError), open_handle(newest, os.O_RDONLY) as handle:
            return not try_lock(handle, shared=True)
    return False


def has_succeeded_since(run: RecordedRun, since: datetime) -> bool:
    """Tell whether this run has ended successfully between that time and now."""
    return run.succeeded and run.ended is not None and since < run.ended <= datetime.now(UTC)


def change_of(run: RecordedRun, since: datetime) -> RunningChange | None:
    """Describe how far a run is, and which members its steps have stopped `since` that time.

    The questions to the members may have met any of those steps. None if the run has no plan yet.
    """
    if not run.plans:
        return None
    plan = run.plans[-1]
    stopped: set[str] = set()
    for step, names in zip(plan.progress, plan.stopped, strict=False):
        if step is plan.progress[-1] or step.at >= since:
            stopped.update(names)
    number, total = max(1, len(plan.progress)), len(plan.outline.steps)
    return RunningChange(run.command, number, total, frozenset(stopped))
