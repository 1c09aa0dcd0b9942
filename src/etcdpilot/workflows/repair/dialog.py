"""Shows the plans of a repair, saves the data before its first step, and notes each step."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from etcdpilot.model.errors import ClusterFailed, EtcdpilotError
from etcdpilot.model.plans.events import Done, Event, Failed
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.workflows.change.interface import Dialog
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.report import RepairReport


@dataclass
class RepairDialog:
    user: Dialog
    warn: Callable[[str], None]
    report: RepairReport
    saves: bool
    unhealthy: ClusterFailed | None = None

    def show_plan(self, plan: Plan) -> None:
        self.report.plans.append(plan)
        self.user.show_plan(plan)

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """The snapshot stays out of the store: wrong data must not become `latest`."""
        await self.user.ask(context, plan)
        self.report.kept_at = context.kept_at
        has_own = any(isinstance(each.step, SaveSnapshot) for each in plan.steps)
        if self.saves and self.report.backup is None and not has_own:
            from etcdpilot.workflows.backup.backups import save

            file = context.state.root / f"before-repair-{context.clock.now():%Y%m%dT%H%M%SZ}.db"
            try:
                self.report.backup = (await save(context, file)).where
            except EtcdpilotError as error:
                self.warn(f"Continuing without a backup. {error.what}")

    def show_event(self, event: Event) -> None:
        self.user.show_event(event)
        if isinstance(event, Done):
            self.report.note_step(event.step)
        elif isinstance(event, Failed) and not event.needs_new_plan:
            self.report.changes.append(f"{event.step.title} (begun, but failed)")

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        self.report.note_given_up(each.copy for each in ways)

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        self.unhealthy = unhealthy  # only the next look decides the exit code
