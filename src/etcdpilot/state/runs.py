"""Records of changes: the plan that the user agreed to, and how far it is.

Each run of a command has its own file in `runs/`, with one JSON object per line. The file is locked
while the command runs. The kernel removes the lock when the process ends, so others can see whether
a change is in progress or was interrupted.
"""

import json
import os
import re
import secrets
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from copy import replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from etcdpilot.files.file_locks import open_handle, try_lock, wait_for_lock
from etcdpilot.libs.durable_files import sync
from etcdpilot.model.advice import Advice
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.run_records import (
    PlanOutline,
    RecordedPlan,
    RecordedRun,
    StepProgress,
    out_of_service,
    outline,
)
from etcdpilot.state.directory import LockedState
from etcdpilot.state.lock import user

if TYPE_CHECKING:
    from etcdpilot.model.plans.events import Event

FOLDER = "runs"
KEPT = 200
NAME = re.compile(r"[0-9]{8}T[0-9]{6}Z-[0-9a-f]{8}")
STOP = ".stop"  # a file with this ending asks the run to stop after its current step
WAIT_SECONDS = 0.3  # between two records of what a step waits for


class RunRecord:
    """Records one run. The file is created when the first plan begins. If it cannot be written, the
    change continues."""

    def __init__(self, state: LockedState, command: str, now: Callable[[], datetime]) -> None:
        self.state, self.command, self.now = state, command, now
        self._file: int | None = None
        self._path = Path()
        self._waited = 0.0

    def begin(self, plan: Plan) -> None:
        if self._file is None:
            with suppress(OSError):
                self._open()
        stopped = [out_of_service(plan, each) for each in plan.steps]
        leaderless = plan.start.quorum.leaderless
        self._write("plan", plan=to_json(outline(plan)), leaderless=leaderless, stopped=stopped)

    def _open(self) -> None:
        folder = self.state.root / FOLDER
        folder.mkdir(mode=0o700, exist_ok=True)
        for old in sorted(folder.glob("*.jsonl"))[: -KEPT + 1]:
            old.unlink(missing_ok=True)
        # The names are in the order of time, also within a second.
        now = self.now()
        name = f"{now:%Y%m%dT%H%M%SZ}-{now.microsecond:05x}{secrets.token_hex(2)[1:]}"
        self._path = folder / f"{name}.jsonl"
        file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_APPEND, 0o600)
        wait_for_lock(file)
        self._file = file
        self._write("run", command=self.command, by=user())

    def note(self, event: Event) -> None:
        from etcdpilot.model.plans.events import Done, Failed, PlanBecameStale, Started, Waiting

        match event:
            case Started(number):
                self._write("started", number=number)
            case Waiting(number, _, on) if time.monotonic() - self._waited >= WAIT_SECONDS:
                self._waited = time.monotonic()
                self._write("waiting", number=number, on=on)
            case Done(number, _, seconds, problem=""):
                self._write("done", number=number, seconds=round(seconds, 2))
            case Done(number) | Failed(number):
                self._write("failed", number=number)
            case PlanBecameStale(number):
                self._write("stale", number=number)

    def require_going_on(self, done: int, steps: int) -> None:
        """Refused if somebody has asked this run to stop, and steps are left."""
        if self._file is None or done == steps:
            return
        if self._path.with_suffix(STOP).exists():
            raise Refused(
                f"Stopped after step {done} of {steps}, as requested.",
                remedy="To continue, run the same command again.",
                code="REF-002",
            )

    def end(self, error: BaseException | None) -> None:
        if self._file is None:
            return
        if isinstance(error, EtcdpilotError):
            self._write("end", error=to_json((error.what, error.why, error.advice)))
        elif error is None:
            self._write("end")
        # else it was interrupted: without an end, it is shown as such
        with suppress(OSError):
            sync(self._path)
            sync(self._path.parent)
        os.close(self._file)
        self._file = None
        self._path.with_suffix(STOP).unlink(missing_ok=True)

    def _write(self, event: str, **more: object) -> None:
        line = {"at": self.now().isoformat(timespec="milliseconds"), "event": event, **more}
        if self._file is not None:
            with suppress(OSError):
                os.write(self._file, (json.dumps(line) + "\n").encode())


@contextmanager
def recorded(state: LockedState, command: str, now: Callable[[], datetime]) -> Iterator[RunRecord]:
    record = RunRecord(state, command, now)
    try:
        yield record
    except BaseException as error:
        record.end(error)
        raise
    record.end(None)


def runs(root: Path, most: int = KEPT) -> Iterator[RecordedRun]:
    """The runs of a state directory, the newest first. Files that cannot be read are left out."""
    for path in sorted((root / FOLDER).glob("*.jsonl"), reverse=True)[:most]:
        found = read_run(root, path.stem)
        if found is not None:
            yield found


def stopped_by_down(root: Path) -> datetime | None:
    """Return when `down` has ended, if it was the last run and has succeeded."""
    last = next(runs(root, 1), None)
    return last.ended if last and last.succeeded and last.command == "down" else None


def read_run(root: Path, name: str) -> RecordedRun | None:
    """None if there is no such run, or if another release has written it in another form."""
    if NAME.fullmatch(name) is None:
        return None
    path = root / FOLDER / f"{name}.jsonl"
    try:
        running = is_locked(path)  # checked first, because the run may end while its file is read
        lines = [json.loads(line) for line in path.read_text().split("\n")[:-1]]
        return run_of(name, lines, running=running, stop=path.with_suffix(STOP).exists())
    except OSError, ValueError, KeyError, TypeError, IndexError:
        return None


def is_locked(path: Path) -> bool:
    with open_handle(path, os.O_RDONLY) as handle:
        return not try_lock(handle, shared=True)


def run_of(name: str, lines: list[dict[str, Any]], *, running: bool, stop: bool) -> RecordedRun:
    first, last = lines[0], lines[-1]
    ended = last["event"] == "end"
    return RecordedRun(
        id=name,
        command=first["command"],
        by=first["by"],
        began=datetime.fromisoformat(first["at"]),
        running=running and not ended,
        plans=tuple(plans_of(lines)),
        ended=datetime.fromisoformat(last["at"]) if ended else None,
        error=from_json(tuple[str, str, Advice], last["error"])
        if ended and "error" in last
        else None,
        stop_requested=stop,
    )


def plans_of(lines: list[dict[str, Any]]) -> Iterator[RecordedPlan]:
    plan: PlanOutline | None = None
    progress: list[StepProgress] = []
    stopped: tuple[tuple[str, ...], ...] = ()
    for line in lines:
        at, event = datetime.fromisoformat(line["at"]), line["event"]
        if event == "plan":
            if plan is not None:
                yield RecordedPlan(plan, tuple(progress), stopped)
            plan, progress = from_json(PlanOutline, line["plan"]), []
            plan = replace(plan, start=replace(plan.start, leaderless=line.get("leaderless", 0)))
            stopped = tuple(map(tuple, line.get("stopped", ())))
        elif event == "waiting":
            progress[-1] = StepProgress("started", progress[-1].at, line["on"])
        elif event in ("started", "done", "failed", "stale"):
            del progress[line["number"] - 1 :]
            progress.append(StepProgress(event, at, seconds=line.get("seconds", 0.0)))
    if plan is not None:
        yield RecordedPlan(plan, tuple(progress), stopped)


def request_stop(root: Path, name: str) -> bool:
    """Ask a run to stop after its current step. False if it does not run any more."""
    found = read_run(root, name)
    if found is None or not found.running:
        return False
    (root / FOLDER / f"{name}{STOP}").touch(mode=0o600)
    return True
