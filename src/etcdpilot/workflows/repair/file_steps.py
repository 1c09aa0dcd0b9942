"""Shows, confirms and records a change of files, for which no cluster has to answer."""

import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime
from functools import partial

from etcdpilot.hosts.lock import held_anyway
from etcdpilot.libs.prompts import ask_in_own_thread
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.plans.events import Done, Event, Failed, Planned, Started
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.planning.checks.copies import affected_members, clearance_refusal
from etcdpilot.planning.checks.general_checks import plan_on_files
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import close_given_up
from etcdpilot.state.journal import Journal
from etcdpilot.state.lock import user
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.runs import RunRecord, recorded
from etcdpilot.workflows.context.time_limit import TIME_LIMIT
from etcdpilot.workflows.repair.interface import RepairRun

Confirm = Callable[[], Awaitable[None]]


class FileSteps:
    """Lets a procedure take the steps of a plan itself, as blocks of its own code."""

    def __init__(self, run: RepairRun, state: LockedState, record: RunRecord, confirm: Confirm):
        """Begin without a plan. `confirm` raises LockLost if the locks are no longer ours."""
        self.run, self._record, self._confirm = run, record, confirm
        self._dialog, self._journal = run.dialog(saves=False), Journal(state, run.id, user())
        self._steps: Sequence[ChangeVolumes] = ()

    async def agree(self, steps: Sequence[ChangeVolumes], clearance: Clearance | None) -> bool:
        """Pass the steps through the gate, show them, and ask. Return False in a dry run.

        Raise Refused if they give up more than `clearance` allows, or if the user declines.
        """
        plan = plan_on_files(steps)
        if refusal := clearance_refusal(affected_members(plan, ()), clearance):
            raise refusal.error
        self._dialog.show_plan(plan)
        if self.run.dry_run:
            return False
        await ask_in_own_thread(partial(self.run.user.confirm, plan))
        self._steps = steps
        self._record.begin(plan)
        self._show(Planned(len(steps)))
        return True

    @asynccontextmanager
    async def taking(self, *actions: VolumeAction) -> AsyncIterator[None]:
        """Run the block as the agreed step with one of these actions, if the locks are ours."""
        step = next(each for each in self._steps if each.action in actions)
        number, began = self._steps.index(step) + 1, time.monotonic()
        with TIME_LIMIT.postponed():
            await self._confirm()
            self._journal.write("started", str(step), datetime.now(UTC))
            self._show(Started(number, step))
            try:
                yield
            except EtcdpilotError as error:
                self._journal.write("failed", str(step), datetime.now(UTC), error.what)
                self._show(Failed(number, step, error.what))
                raise
            self._journal.write("done", str(step), datetime.now(UTC))
            self._show(Done(number, step, time.monotonic() - began))

    def _show(self, event: Event) -> None:
        """Record an event for other commands, and show it to the user."""
        self._record.note(event)
        self._dialog.show_event(event)


@contextmanager
def file_steps(
    run: RepairRun, state: LockedState, confirm: Confirm = held_anyway
) -> Iterator[FileSteps]:
    """Provide the steps of one change. At its end, report the data that it has set aside.

    The record of that data stays until a change succeeds, so that the run which finishes an
    interrupted one shows the way back too.
    """
    with recorded(state, "repair", partial(datetime.now, UTC)) as record:
        try:
            yield FileSteps(run, state, record, confirm)
        finally:
            if not run.dry_run:
                run.report.note_given_up(each for each in state.read(GIVEN_UP) if each.name)
    if not run.dry_run:
        close_given_up(state)
