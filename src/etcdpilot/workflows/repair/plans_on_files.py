"""Gives the engine the plans that change only files and services. No member has to answer."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass, field
from functools import partial

from etcdpilot.applying.engine import carry_out
from etcdpilot.libs.prompts import ask_in_own_thread
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.plans.events import Done
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.state.locks import Progress
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.steps import Step
from etcdpilot.observing.clock import Clock, SystemClock
from etcdpilot.planning.checks.copy_checks import affected_members, clearance_refusal
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import close_given_up
from etcdpilot.state.journal import Journal
from etcdpilot.state.lock import user
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.runs import RunRecord, recorded
from etcdpilot.workflows.context.time_limit import TIME_LIMIT
from etcdpilot.workflows.repair.repair_dialog import RepairDialog
from etcdpilot.workflows.repair.repair_interface import RepairRun

Confirm = Callable[[], Awaitable[None]]  # raises LockLost if the locks are no longer ours
Work = Callable[[Step], Awaitable[bool]]  # takes a step; False if the rest of the plan is outdated


@dataclass
class FileExecutor:
    """Is the engine's `Executor` for one such change, and asks the user about its plans."""

    run: RepairRun
    dialog: RepairDialog
    journal: Journal
    record: RunRecord
    confirm: Confirm
    work: Work
    clock: Clock = field(default_factory=SystemClock)
    goes_on: bool = True
    failure: EtcdpilotError | None = None

    async def agree(self, plan: Plan, clearance: Clearance | None) -> bool:
        """Pass a plan through the gate, show it, and ask. Return False in a dry run.

        Raise Refused if it gives up more than `clearance` allows, or if the user declines.
        """
        require_cleared(plan, clearance)
        self.dialog.show_plan(plan)
        if not self.run.dry_run:
            await ask_in_own_thread(partial(self.run.user.confirm, plan))
        return not self.run.dry_run

    async def follow(self, plan: Plan) -> bool:
        """Carry out an agreed plan. Return False if a step has found the rest of it outdated."""
        self.record.begin(plan)
        with TIME_LIMIT.postponed():
            async with aclosing(carry_out(plan, self)) as events:
                async for event in events:
                    self.record.note(event)
                    self.dialog.show_event(event)
                    if isinstance(event, Done) and not self.goes_on:
                        return False
        return True

    async def membership(self) -> Membership:
        """Return none: these plans rely on no member."""
        return Membership()

    async def confirm_lock(self, progress: Progress, *, first_start: bool) -> None:
        """Confirm the locks. After a failure, refuse every step: the caller takes things back."""
        if self.failure is not None:
            raise self.failure
        await self.confirm()

    async def execute(self, step: Step, show_wait: Callable[[str], None]) -> None:
        """Carry out one step."""
        try:
            self.goes_on = await self.work(step)
        except EtcdpilotError as error:
            self.failure = error
            raise

    def note(self, event: str, step: Step, why: str = "") -> None:
        """Write an event of a step to the journal."""
        self.journal.write(event, str(step), self.clock.now(), why)


def require_cleared(plan: Plan, clearance: Clearance | None) -> None:
    """Raise Refused if the plan gives up more data than the user has allowed."""
    if refusal := clearance_refusal(affected_members(plan, ()), clearance):
        raise refusal.error


@contextmanager
def executor_of(
    work: Work, run: RepairRun, state: LockedState, confirm: Confirm
) -> Iterator[FileExecutor]:
    """Provide the executor of one change. At its end, report the data that it has set aside.

    The record of that data stays until a change succeeds, so that the run which finishes an
    interrupted one shows the way back too.
    """
    journal = Journal(state, run.id, user())
    with recorded(state, run.verb, SystemClock().now) as record:
        try:
            yield FileExecutor(run, run.dialog(saves=False), journal, record, confirm, work)
        finally:
            if not run.dry_run:
                run.report.note_given_up(each for each in state.read(GIVEN_UP) if each.name)
    if not run.dry_run:
        close_given_up(state)
