"""Shows the plans of a repair, saves the data before its first step, and notes each step."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from etcdpilot.model.errors import ClusterFailed, EtcdpilotError
from etcdpilot.model.plans.events import Done, Event, Failed
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.workflows.change.interface import Dialog
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.report import RepairReport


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

        None is saved if this repair has one already, or if the plan saves its own.
        """
        await self.user.ask(context, plan)
        self.report.kept_at = context.kept_at
        self.report.snapshots = context.snapshots
        has_own = any(isinstance(each.step, SaveSnapshot) for each in plan.steps)
        if self.saves and self.report.backup is None and not has_own:
            await self.save_snapshot(context)

    async def save_snapshot(self, context: ClusterContext) -> None:
        """Save a snapshot in the state directory, or warn once that the repair goes on without.

        It stays out of the store: wrong data must not become `latest`.
        """
        from etcdpilot.workflows.backup.backups import save

        file = context.state.root / f"before-repair-{context.clock.now():%Y%m%dT%H%M%SZ}.db"
        try:
            self.report.backup = (await save(context, file)).where
        except EtcdpilotError as error:
            if error.what != self.report.backup_failure:
                self.warn(f"Continuing without a backup. {error.what}")
            self.report.backup_failure = error.what

    def show_event(self, event: Event) -> None:
        """Show an event, and record a finished or failed step among the changes."""
        self.user.show_event(event)
        if isinstance(event, Done | Failed) and Trait.STARTS in event.step.traits:
            self.report.starts += 1
        if isinstance(event, Done):
            self.report.note_step(event.step)
        elif isinstance(event, Failed) and not event.needs_new_plan:
            self.report.changes.append(f"{event.step.title} (begun, but failed)")

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """Keep the given-up copies for the summary, which prints their way back."""
        self.report.note_given_up(each.copy for each in ways)

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """Remember the error of a change that has left the cluster unhealthy, and raise nothing."""
        self.unhealthy = unhealthy  # only the next diagnosis decides the exit code
