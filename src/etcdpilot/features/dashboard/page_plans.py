"""Makes plans for pages, and carries out those that were approved there.

A plan is made in the same way as on the command line, with a user who declines: this changes
nothing, and holds the lock only while the plan is made. After the approval the same command runs
again, with a user who agrees to exactly this plan.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import time
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from etcdpilot.console.changing.dialog import require_named_removals
from etcdpilot.console.error_output import unforeseen
from etcdpilot.console.recovery.restore_dialog import restore_question
from etcdpilot.features.dashboard.actions import DashboardAction, change_for
from etcdpilot.features.dashboard.layout import FRESH_SECONDS, present_revision
from etcdpilot.features.dashboard.page_queries import ReadTime
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, StalePlanError
from etcdpilot.model.plans.events import Event
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.run_records import PlanOutline, outline
from etcdpilot.model.plans.saved_plans import plan_to_json, without_secrets
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.state.runs import runs
from etcdpilot.workflows.backup.restore_nonce import new_nonce, reserve_nonce
from etcdpilot.workflows.change.change_interface import Goal
from etcdpilot.workflows.change.execute import execute, preview
from etcdpilot.workflows.change.final_checks import require_complete
from etcdpilot.workflows.change.plan_loop import require_no_refusals
from etcdpilot.workflows.context.cluster_context import ClusterContext

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.losses import LossReport

MOST = 50  # proposals that are remembered
BEGIN_SECONDS = 120.0  # to fetch programs before the first step


def digest(plan: Plan) -> str:
    """Of everything that a plan does, with the contents of files. Reasons may be worded differently
    the next time."""
    document = plan_to_json(replace(without_secrets(plan), warnings=()))
    for planned in document["steps"]:
        planned["step"].pop("because", None)
    return hashlib.sha256(json.dumps(document).encode()).hexdigest()


@dataclass
class Approving:
    """A user who agrees to exactly one plan. `begun` is set with the first step."""

    approved: str
    removes: tuple[str, ...] = ()  # members that the user wants to remove
    has_sequel: bool = False  # the plans of later stages need no approval
    begun: asyncio.Event = field(default_factory=asyncio.Event)
    unhealthy: ClusterFailed | None = None  # what the change has left

    def show_plan(self, plan: Plan) -> None: ...

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        is_sequel = self.has_sequel and self.begun.is_set()
        if not is_sequel and digest(plan) != self.approved:
            raise StalePlanError(
                "The cluster has changed since this plan was approved, so other steps are needed.",
                remedy="Check the new plan, and approve it.",
            )
        require_named_removals(plan, self.removes)

    def show_event(self, event: Event) -> None:
        self.begun.set()

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """The page of the run reads them from the state."""

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        self.unhealthy = unhealthy


@dataclass
class PlanForAction:
    """The plan for an action. `plan` is None while it is made, and if none could be made."""

    action: DashboardAction
    plan: PlanOutline | None = None
    loss: LossReport | None = None  # of a restore, as the command shows it
    digest: str = ""  # of the whole plan, which the approval names
    error: EtcdpilotError | None = None
    making: asyncio.Task[None] | None = None
    approving: Approving | None = None  # while the plan is carried out
    notice: str = ""  # why an earlier plan was not carried out
    made: float = field(default_factory=time.monotonic)
    question: str = ""  # of a restore, as the command asks it
    read: ReadTime | None = None
    nonce: str = field(default_factory=new_nonce)  # decides the new IDs in the plan of a restore

    @property
    def running(self) -> bool:
        return self.approving is not None

    @property
    def is_ready(self) -> bool:
        return self.making is not None and self.making.done()

    @property
    def may_be_approved(self) -> bool:
        return self.is_ready and self.plan is not None and self.error is None


class Planner:
    """The proposals and runs of one cluster."""

    def __init__(self, cluster: WatchedCluster) -> None:
        self.cluster = cluster
        self.proposals: dict[DashboardAction, PlanForAction] = {}
        self.afterwards: dict[str, EtcdpilotError] = {}  # by run: what is left to do after it
        self._tasks: set[asyncio.Task[None]] = set()

    def propose(self, action: DashboardAction, *, fresh: bool = False) -> PlanForAction:
        """The plan for an action. It is made in the background if there is none yet, or if a
        `fresh` one is wanted and it is older than a few seconds."""
        known = self.proposals.get(action)
        if known is not None:
            is_old = time.monotonic() - known.made > FRESH_SECONDS
            if known.running or not known.is_ready or not (fresh and is_old):
                return known
        while len(self.proposals) >= MOST:
            self.proposals.pop(next(iter(self.proposals)))
        found = self.proposals[action] = PlanForAction(action)
        found.making = self._in_background(self._make(found))
        return found

    async def approve(self, action: DashboardAction, approved: str) -> str | None:
        """Carry out a plan. Returns the name of the run, or None if it did not begin: then the
        proposal says why."""
        proposal = self.proposals.setdefault(action, PlanForAction(action))
        if proposal.approving is not None:
            return self.run_of(proposal.approving)
        dialog = proposal.approving = Approving(approved, action.removes, action.has_sequel)
        task = self._in_background(self._carry_out(proposal, dialog))
        proposal.making = proposal.making or task  # none was made since the dashboard started
        begun = asyncio.create_task(dialog.begun.wait())
        await asyncio.wait(
            (task, begun), timeout=BEGIN_SECONDS, return_when=asyncio.FIRST_COMPLETED
        )
        begun.cancel()
        return self.run_of(dialog)

    def run_of(self, dialog: Approving) -> str | None:
        """The name of the run in which its plan is carried out; None before the first step."""
        return self._newest() if dialog.begun.is_set() else None

    async def stop(self) -> None:
        await cancel_all(*self._tasks)

    def _in_background(self, doing: object) -> asyncio.Task[None]:
        task: asyncio.Task[None] = asyncio.create_task(doing)  # type: ignore[arg-type]
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _make(self, proposal: PlanForAction) -> None:
        reserve_nonce(proposal.nonce)
        revision = present_revision(self.cluster)
        try:
            async with change_for(proposal.action, self.cluster) as change:
                plan = await preview(chosen := self.cluster.choose(), change)
            proposal.read = ReadTime(time.time(), revision if plan.loss else None)
            proposal.plan, proposal.digest, proposal.loss = outline(plan), digest(plan), plan.loss
            if proposal.action.restores:
                async with chosen.open() as context:
                    proposal.question = restore_question(context, plan)
            require_no_refusals(plan)
            require_named_removals(plan, proposal.action.removes)
        except Exception as error:
            proposal.error = unforeseen(error)
        proposal.made = time.monotonic()  # else a slow one is too old before anybody has seen it
        asyncio.get_running_loop().call_soon(self.cluster.news.tell)  # once this task is done

    async def _carry_out(self, proposal: PlanForAction, dialog: Approving) -> None:
        proposal.error = None
        reserve_nonce(proposal.nonce)
        try:
            async with change_for(proposal.action, self.cluster) as change:
                outcome = await execute(self.cluster.choose(), change, dialog)
            if change.goal is Goal.MATCH_FILE and self.cluster.is_managed and outcome.steps:
                require_complete(outcome)
            proposal.error = dialog.unhealthy
        except Exception as error:
            proposal.error = unforeseen(error)
        if not dialog.begun.is_set() and isinstance(proposal.error, StalePlanError):
            del self.proposals[proposal.action]
            self.propose(proposal.action).notice = proposal.error.what
        elif dialog.begun.is_set():
            if proposal.error is not None and (name := self._newest()):
                self.afterwards[name] = proposal.error
            self.proposals.clear()  # they were made for the cluster as it was
        proposal.approving, proposal.made = None, time.monotonic()
        self.cluster.look_again()
        self.cluster.news.tell()

    def _newest(self) -> str | None:
        root = self.cluster.root
        newest = next(runs(root, 1), None) if root is not None else None
        return newest.id if newest else None
