"""One round for one cluster: what a person has asked for, `apply`, `upkeep run`, and the status.

Each part uses the workflow of its command, with the same lock and the same refusals. A round keeps
nothing for the next one, so it can be killed at any moment.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.clusterfile.resource import revision_of
from etcdpilot.console.errors import unforeseen
from etcdpilot.features.operator import conditions, proposals, upkeep
from etcdpilot.features.operator.agenda import RoundOrder, RoundResult
from etcdpilot.features.operator.approval import Approval, ApprovalState, approval_in
from etcdpilot.features.operator.conditions import ResourceCondition, StatusProblem
from etcdpilot.features.operator.file_confinement import confine
from etcdpilot.features.operator.first_start import settle_first_start
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.requests import DESTROY
from etcdpilot.features.operator.setback import Setback
from etcdpilot.features.operator.status_writer import ResourceReport, StatusDialog
from etcdpilot.kube import api_factory
from etcdpilot.kube.interface import STATEFUL_SET
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, Refused, SpecError, StalePlanError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.status import Status
from etcdpilot.model.reports.survivors import RECOVER_QUORUM
from etcdpilot.model.spec.pods import CLUSTER_LABEL
from etcdpilot.model.spec.resources import APPROVE, PAUSED, REQUEST, ResourceName
from etcdpilot.model.steps.steps import StartMembers
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import begun
from etcdpilot.state.upkeep import read_proposals
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.final_checks import require_complete
from etcdpilot.workflows.change.interface import Change
from etcdpilot.workflows.change.plan_loop import plan_if_allowed, require_no_refusals
from etcdpilot.workflows.commands import changes
from etcdpilot.workflows.context.resources import ETCD_CLUSTER, cluster_of, is_paused
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.repair.advice import advised_status

SILENT_SECONDS = 3600  # without a step, a round is killed


def run_round(order: RoundOrder) -> RoundResult:
    """In a process of its own."""
    namespace, _, word = order.key.partition("/")
    name = ResourceName(namespace, word, order.context)
    signal.alarm(SILENT_SECONDS)
    try:
        api = api_factory.open_api(context=order.context)
        resource = api.blocking(api.get(ETCD_CLUSTER, namespace, word))
        if resource is None or "deletionTimestamp" in resource["metadata"]:
            return RoundResult(settled=True, is_gone=resource is None)
        report = ResourceReport(api, name, resource, lambda: signal.alarm(SILENT_SECONDS))
        own = Path(order.folder, "clusters", resource["metadata"]["uid"])
        confine(own, may_start_programs=not api.inside)
        try:
            cluster = cluster_of(resource, name, own, order.image)
        except SpecError as error:
            return leave_alone(report, "Invalid", StatusProblem.of_error("InvalidSpec", error))
        return asyncio.run(Round(report, cluster, order.image).run())
    except EtcdpilotError as error:
        log(f"{order.key}: {error.what} {error.why}")
        return RoundResult()


def leave_alone(report: ResourceReport, phase: str, problem: StatusProblem) -> RoundResult:
    """Nothing is known about the members. A state that comes back wakes no round, so that is looked
    for."""
    unseen = "The operator does not look at the members."
    publish(
        report,
        {"phase": phase},
        [problem],
        ResourceCondition(
            "Available", False if phase == "Destroyed" else None, problem.reason, unseen
        ),
        ResourceCondition("Progressing", False, problem.reason),
    )
    return RoundResult(settled=phase != conditions.STATE_LOST, changed=True)


def publish(
    report: ResourceReport,
    fields: dict[str, object],
    problems: list[StatusProblem],
    *others: ResourceCondition,
) -> None:
    """Write the status, and an event if what is wrong has changed."""
    name, before = report.name, report.condition("Degraded")
    degraded = conditions.degraded(problems, name)
    documents = [each.document(name) for each in problems[: conditions.MOST_PROBLEMS]]
    known = [each.get("what") for each in report.status.get("problems", ())]
    generation = report.resource["metadata"]["generation"]
    fields = {**fields, "problems": documents or None, "observedGeneration": generation}
    approval = conditions.approval_needed(approval_in(report.resource), name)
    report.write({"plan": None, **fields}, *others, degraded, approval)
    if problems and problems[0].what not in known:
        report.event(degraded.reason, degraded.message, is_warning=True)
    elif not problems and before.get("status") != "False":
        report.event("Healthy", "The cluster is healthy.")


@dataclass
class Round:
    report: ResourceReport
    cluster: SelectedCluster
    image: str
    problems: list[StatusProblem] = field(default_factory=list)
    waits_for: str = ""  # another command, or a new plan
    changed: bool = False
    failed_request: str = ""
    status: Status | None = None  # if nothing was changed since it was seen

    def __post_init__(self) -> None:
        generation = self.report.resource["metadata"]["generation"]
        self.is_new = self.report.status.get("observedGeneration") != generation

    @property
    def state(self) -> StateFolder:
        return StateFolder(self.cluster.state)

    async def run(self) -> RoundResult:
        if is_paused(self.report.resource):
            self.report.write({"setback": None})
            await self.publish()
            return RoundResult(settled=True)
        with self.noting("RequestFailed"):
            await self.follow_request()
        self.failed_request = self.report.annotation(REQUEST) if self.problems else ""
        if gone := self.why_gone():
            return leave_alone(self.report, gone.reason, gone)
        try:
            await settle_first_start(self.report, self.cluster)
        except EtcdpilotError as error:
            problem = StatusProblem.of_error("NotStarted", error)
            return replace(leave_alone(self.report, problem.reason, problem), settled=False)
        with self.noting("ChangeFailed"):
            await self.match_spec()
        if self.changed or self.problems:
            await self.publish()  # the maintenance may take long
        if self.state.identity() is not None and not self.waits_for:
            with self.noting("UpkeepFailed"):
                await self.maintain()
            with self.noting("ProposalFailed"):
                await self.follow_own_proposal()
        is_healthy = await self.publish()
        due_in = upkeep.due_in(self.cluster)
        return RoundResult(is_healthy and not self.waits_for, self.changed, due_in=due_in)

    @contextmanager
    def noting(self, reason: str) -> Iterator[None]:
        """A part that fails does not keep the others from running."""
        try:
            yield
        except (Busy, StalePlanError) as error:
            self.waits_for = error.what
        except Exception as error:
            known = error if isinstance(error, EtcdpilotError) else unforeseen(error)
            is_refusal = isinstance(known, Refused)
            self.problems.append(StatusProblem.of_error("Refused" if is_refusal else reason, known))

    async def follow_request(self) -> None:
        """Plan what the annotation asks for, and carry out or continue an approved plan."""
        report, asked = self.report, self.report.annotation(REQUEST)
        approval = approval_in(report.resource)
        if approval and approval.state is ApprovalState.RUNNING:
            if proposals.has_ended(approval, self.state):
                proposals.finish(report, approval)
            elif asked == approval.asked or (not asked and self.cannot_go_back()):
                await self.pursue(approval)
                return
        if report.status.get("finishedRequest") != asked:
            report.write({"finishedRequest": None})
        approval = approval_in(report.resource)
        if approval and approval.is_open and approval.asked not in ("", asked):
            proposals.record(report, approval := None)
        if asked and "finishedRequest" not in report.status:
            await self.plan_request(asked)
        else:
            report.write({"requestSetback": None})

    async def plan_request(self, asked: str) -> None:
        report = self.report
        is_repeated = report.status.get("failedRequest") == asked and not self.is_new
        setback = Setback.read(report.status.get("requestSetback")) if is_repeated else None
        if setback is not None and datetime.now(UTC) < setback.until:
            self.problems.append(setback.problem("RequestFailed"))
            return
        try:
            await self.keep_proposed(Approval(asked, asked))
        except (Busy, StalePlanError):
            raise
        except EtcdpilotError as error:
            self.note_setback("requestSetback", setback, error)
            raise
        report.write({"requestSetback": None})

    def note_setback(self, key: str, before: Setback | None, error: EtcdpilotError) -> None:
        setback = Setback.after(before, error, self.report.name, datetime.now(UTC))
        self.report.write({key: setback.document})

    def cannot_go_back(self) -> bool:
        return begun(self.state) is not None or self.state.is_being_destroyed

    async def keep_proposed(self, wish: Approval) -> None:
        """A plan that waits is made again only when it is approved, or the spec changes: that
        fetches a backup, or copies the data of members."""
        known = approval_in(self.report.resource)
        if known is None or not known.is_open or cause_of(known) != cause_of(wish):
            await self.pursue(wish)
        elif known.digest == self.report.annotation(APPROVE):
            await self.pursue(known)
        elif known.revision != revision_of(self.report.resource):
            await self.pursue(wish)

    async def pursue(self, wish: Approval) -> None:
        self.changed, self.status = True, None
        await proposals.plan_or_carry_out(self.report, self.cluster, wish)

    def why_gone(self) -> StatusProblem | None:
        """A cluster that was destroyed, or has lost its state, is never built again unasked."""
        if self.state.identity() is not None:
            return None
        name, approval = self.report.name, approval_in(self.report.resource)
        is_destroyed = approval is not None and approval.request.startswith(DESTROY)
        if not (self.report.status.get("clusterID") or is_destroyed):
            return None
        api, own = self.report.api, f"{CLUSTER_LABEL}={name.name}"
        has_members = api.blocking(api.list(STATEFUL_SET, name.namespace, labels=own))
        return conditions.state_lost(name) if has_members else conditions.destroyed(name)

    async def match_spec(self) -> None:
        """Most rounds only look, and leave the lock to the command line."""
        cluster = self.cluster
        change = changes.apply()
        if self.state.identity() is not None and not self.state.operations():
            async with cluster.open() as context:
                plan = await plan_if_allowed(context, change)
                require_no_refusals(plan)
                if only_waits(plan) and (plan.steps or not self.is_new):
                    self.report.write({"setback": None})
                    self.status = await advised_status(cluster, context)
                    return
        await self.apply(change)

    async def apply(self, change: Change) -> None:
        cluster, report, now = self.cluster, self.report, datetime.now(UTC)
        if self.is_new:
            report.write({"setback": None})
        setback = Setback.read(report.status.get("setback"))
        if setback is not None and now < setback.until:
            self.problems.append(setback.problem("ChangeFailed"))
            return
        self.changed = True
        dialog = StatusDialog(report, cluster.state)
        try:
            require_complete(await execute(cluster.file, cluster.state, change, dialog))
        except (Busy, StalePlanError):
            raise
        except EtcdpilotError as error:
            if dialog.was_called_off:
                raise Busy("The change was stopped between two steps.") from error
            if dialog.has_begun:
                self.note_setback("setback", setback, error)
            raise
        report.write({"setback": None})

    async def maintain(self) -> None:
        is_sick = self.status is None or not self.status.healthy or bool(self.problems)
        work = upkeep.RoundUpkeep(self.report, self.cluster)
        if await work.run(is_sick=is_sick, is_new=self.is_new):
            self.changed, self.status = True, None
        if work.has_repaired:  # what `apply` was refused for may be gone
            self.problems.clear()
            self.report.write({"setback": None})
            self.waits_for = "The cluster was repaired, and is planned again."

    async def follow_own_proposal(self) -> None:
        """A request of a person goes first, because the status has one plan."""
        known = approval_in(self.report.resource)
        if known is not None and known.is_open and known.asked:
            return
        if wish := self.own_wish():
            await self.keep_proposed(wish)
        elif known is not None and known.state is ApprovalState.WAITING:
            proposals.record(self.report, None)

    def own_wish(self) -> Approval | None:
        """The recovery that a refusal advises, or the first proposal of the maintenance."""
        advised = (each for x in self.problems for each in Remedy(x.remedy).commands)
        if any(each.verb == RECOVER_QUORUM and not each.arguments for each in advised):
            return Approval(RECOVER_QUORUM)
        for proposal in read_proposals(self.state):
            change = proposal.change
            return Approval(f"{change.action.value} {change.member}".strip(), change=change)
        return None

    async def publish(self) -> bool:
        """Look at the cluster, and write the status. Whether nothing is wrong."""
        cluster, problems = self.cluster, list(self.problems)
        try:
            if self.status is None:
                async with cluster.open() as context:
                    self.status = await advised_status(cluster, context)
        except EtcdpilotError as error:
            leave_alone(self.report, "Unknown", StatusProblem.of_error("CannotLook", error))
            return False
        status, identity = self.status, self.state.identity()
        step = status.next_step
        problems = [each.in_line_with(step) for each in problems]
        said = {each.what for each in problems}
        found = (*conditions.problems_of(status), *upkeep.left_to_people(cluster))
        problems += {each.what: each for each in found if each.what not in said}.values()
        available, progressing = conditions.available(status), self.progressing()
        phase = "Degraded" if problems else "Waiting" if self.waits_for else "Healthy"
        fields = conditions.cluster_fields(status) | {
            "phase": "Paused" if progressing.reason == "Paused" else phase,
            "nextStep": conditions.for_reader(step.remedy, self.report.name) if step else None,
            "toolsImage": self.image or None,
            "failedRequest": self.failed_request or None,
        }
        if identity is not None and identity.formed:
            fields["clusterID"] = identity.cluster_id
        backup = conditions.backup_ready(cluster.wanted, status)
        publish(self.report, fields, problems, available, progressing, backup)
        return not problems

    def progressing(self) -> ResourceCondition:
        name = self.report.name
        if is_paused(self.report.resource):
            going_on = Remedy("The operator only looks. To go on:", name.annotate(PAUSED, None))
            return ResourceCondition(
                "Progressing", False, "Paused", conditions.for_reader(going_on, name)
            )
        if self.waits_for:
            return ResourceCondition("Progressing", True, "Waiting", self.waits_for)
        if self.problems:
            return ResourceCondition(
                "Progressing", False, self.problems[0].reason, self.problems[0].what
            )
        return ResourceCondition("Progressing", False, "MatchesSpec")


def only_waits(plan: Plan) -> bool:
    """For members that run. With the lock, that would keep a person from repairing them."""
    steps = (each.step for each in plan.steps)
    return all(isinstance(x, StartMembers) and set(x.members) <= set(x.running) for x in steps)


def cause_of(approval: Approval) -> tuple[str, ...]:
    if approval.asked:
        return ("asked", approval.asked)
    return (approval.request, approval.change.key if approval.change else "")
