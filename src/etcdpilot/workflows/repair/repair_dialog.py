"""Shows the plans of a repair, saves the data before its first step, and notes each step."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from etcdpilot.model.errors import ClusterFailed, EtcdpilotError
from etcdpilot.model.plans.events import Done, Event, Failed
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.model.steps.member_steps import voters_to_compare
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.workflows.change.change_interface import Dialog
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.report import RepairReport

if TYPE_CHECKING:
    from etcdpilot.backups.saving import Saved


@dataclass
class RepairDialog:
    """Passes one change on to the user's dialog, and records it in the report of the repair."""

    user: Dialog
    warn: Callable[[str], None]
    report: RepairReport
    saves: bool
    unhealthy: ClusterFailed | None = None

    def show_plan(self, plan: Plan) -> None:
        """Show a plan, and keep it for the JSON document."""
        self.report.plans.append(plan)
        self.user.show_plan(plan)

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """Get the user's consent to a plan, and then save a snapshot if the dialog `saves`.

        None is saved if the plan saves its own. One that compares the voters while a learner fills
        gives up no data, and saves the snapshot then, because the comparison reads it too.
        """
        await self.user.ask(context, plan)
        steps = [each.step for each in plan.steps]
        if not (voters_to_compare(steps) or any(isinstance(step, SaveSnapshot) for step in steps)):
            await self.save_snapshot(context)

    async def save_snapshot(self, context: ClusterContext) -> Saved | None:
        """Save a snapshot in the state directory, or warn once that the repair goes on without.

        A repair saves only one. It stays out of the store: wrong data must not become `latest`.
        """
        from etcdpilot.workflows.backup.backups import save

        if not self.saves or self.report.backup is not None:
            return None
        file = context.state.root / f"before-repair-{context.clock.now():%Y%m%dT%H%M%SZ}.db"
        try:
            saved = await save(context, file)
        except EtcdpilotError as error:
            if error.what != self.report.backup_failure:
                self.warn(f"Continuing without a backup. {error.what}")
            self.report.backup_failure = error.what
            return None
        self.report.backup = saved.where
        return saved

    def show_event(self, event: Event) -> None:
        """Show an event, and record a finished or failed step among the changes."""
        self.user.show_event(event)
        if isinstance(event, Done | Failed) and Trait.STARTS in event.step.traits:
            self.report.starts += 1
        if isinstance(event, Done):
            self.report.note_step(event.step, event.kept_at)
            self.report.backup = self.report.backup or event.snapshot or None
        elif isinstance(event, Failed) and not event.needs_new_plan:
            self.report.changes.append(f"{event.step.title} (begun, but failed)")

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """Keep the given-up copies for the summary, which prints their way back."""
        self.report.note_given_up(each.copy for each in ways)

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """Remember the error of a change that has left the cluster unhealthy, and raise nothing."""
        self.unhealthy = unhealthy  # only the next diagnosis decides the exit code
