"""One round for one cluster: what a person has asked for, `apply`, `upkeep run`, and the status.

Each part uses the workflow of its command, with the same lock and the same refusals. A round keeps
nothing for the next one, so it can be killed at any moment.
"""

import asyncio
import json
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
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
from etcdpilot.features.operator.kubectl_advice import for_reader
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.lookout import run_with_status_updates, write_status
from etcdpilot.features.operator.requests import DESTROY
from etcdpilot.features.operator.setback import Setback
from etcdpilot.features.operator.sources import newest_restore
from etcdpilot.features.operator.status_writer import ResourceReport, SpecDialog, StatusDialog
from etcdpilot.kube import api_factory
from etcdpilot.kube.interface import STATEFUL_SET
from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.codec import encode
from etcdpilot.model.errors import Busy, EtcdpilotError, Refused, SpecError, StalePlanError
from etcdpilot.model.facts import LOST_DATA, LOST_QUORUM
from etcdpilot.model.next_step import RESTORES, ManualTask, NextStep, Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.status import Status
from etcdpilot.model.reports.survivors import RECOVER_QUORUM
from etcdpilot.model.spec.pods import CLUSTER_LABEL
from etcdpilot.model.spec.resources import APPROVE, PAUSED, REQUEST, ResourceName
from etcdpilot.model.steps.steps import StartMembers
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import ROLLOUT
from etcdpilot.state.restores import begun
from etcdpilot.state.upkeep import read_proposals
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.final_checks import require_complete
from etcdpilot.workflows.change.plan_loop import plan_if_allowed, require_no_refusals
from etcdpilot.workflows.commands import changes
from etcdpilot.workflows.context.resources import ETCD_CLUSTER, cluster_in_force, is_paused
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.repair.advice import advised_status
from etcdpilot.workflows.upkeep.unattended import Proposed

SILENT_SECONDS = 3600  # without a step, a round is killed
PASSING = (Busy, StalePlanError)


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
        return replace(attend(report, own, order.image), has_reported=True)
    except EtcdpilotError as error:
        log(f"{order.key}: {error.what} {error.why}")
        return RoundResult()


def attend(report: ResourceReport, folder: Path, image: str) -> RoundResult:
    """Run the round by the last valid spec. Whatever fails, no old facts stay in the status."""
    try:
        cluster, invalid = cluster_in_force(report.resource, report.name, folder, image)
    except SpecError as error:
        return leave_alone(report, "Invalid", StatusProblem.of_error("InvalidSpec", error))
    try:
        return asyncio.run(Round(report, cluster, image, invalid).run())
    except Exception as error:
        problem = StatusProblem.of_error("CannotLook", unforeseen(error))
        return leave_alone(report, "Unknown", problem)


def leave_alone(report: ResourceReport, phase: str, problem: StatusProblem) -> RoundResult:
    """Nothing is known about the members. A state that comes back wakes no round, so that is looked
    for."""
    false = ("Progressing", "Available") if phase == "Destroyed" else ("Progressing",)
    known = (ResourceCondition(kind, False, problem.reason) for kind in false)
    unknown = conditions.unknown(problem.reason, *sorted({"Available", "BackupReady"} - {*false}))
    publish(report, {"phase": phase, **conditions.UNSEEN}, [problem], *known, *unknown)
    return RoundResult(settled=phase in ("Invalid", "Destroyed"), changed=True)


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
    fields = {**fields, "problems": documents or None, "observedGeneration": report.generation}
    approval = conditions.approval_needed(approval_in(report.resource), name)
    report.write({"plan": None, **fields}, *others, degraded, approval)
    if problems and documents[0]["what"] not in known:
        report.event(degraded.reason, degraded.message, is_warning=True)
    elif not problems and before.get("status") != "False":
        report.event("Healthy", "The cluster is healthy.")


@dataclass
class Round:
    report: ResourceReport
    cluster: SelectedCluster
    image: str
    invalid: SpecError | None = None  # then `cluster` is that of the last valid spec
    problems: list[StatusProblem] = field(default_factory=list)
    waits_for: str = ""  # another command, or a new plan
    changed: bool = False
    failed_request: str = ""
    request_problems: tuple[StatusProblem, ...] = ()  # their remedies are about that request
    failed_proposal: StatusProblem | None = None
    not_started: StatusProblem | None = None
    status: Status | None = None  # if nothing was changed since it was seen

    def __post_init__(self) -> None:
        self.is_new = self.report.status.get("observedGeneration") != self.report.generation
        self.state = StateFolder(self.cluster.state)

    async def run(self) -> RoundResult:
        report = self.report
        if self.invalid is None:
            spec = json.dumps(report.resource["spec"], sort_keys=True)
            warnings = [f"spec.{each.path} — {each.what}" for each in self.cluster.warnings]
            valid = {"validSpec": spec, "validGeneration": report.generation}
            report.write({**valid, "warnings": warnings or None})
        if self.is_new or is_paused(report.resource):
            report.write({"setback": None, "requestSetback": None})
        if not is_paused(report.resource):
            with self.noting("RoundFailed"):
                await run_with_status_updates(self.work(), report, self.cluster)
        if obstacle := self.why_gone() or self.not_started:
            return leave_alone(report, obstacle.reason, obstacle)
        is_settled = await self.publish() and not self.waits_for
        if is_paused(report.resource):
            return RoundResult(settled=True)
        return RoundResult(is_settled, self.changed, due_in=upkeep.due_in(self.cluster))

    async def work(self) -> None:
        if "plan" in self.report.status:  # a round was killed, and its lock may have to expire
            await write_status(self.report, self.cluster)
        with self.noting("RequestFailed"):
            await self.follow_request()
        self.failed_request = self.report.annotation(REQUEST) if self.problems else ""
        self.request_problems = tuple(self.problems)
        if self.why_gone():
            return
        try:
            if self.invalid is None:
                await settle_first_start(self.report, self.cluster)
        except EtcdpilotError as error:
            self.not_started = StatusProblem.of_error("NotStarted", error)
            return
        with self.noting("ChangeFailed"):
            await self.match_spec()
        if self.state.identity() is not None and not self.waits_for:
            await self.publish()  # the maintenance may take long
            without_data = members_without_data(self.status)
            with self.noting("StartFailed"):
                await self.start_members()
            with self.noting("UpkeepFailed"):
                await self.maintain()
            earlier = len(self.problems)
            with self.noting("ProposalFailed"):
                await self.follow_own_proposal(without_data)
            if len(self.problems) > earlier:
                self.failed_proposal = self.problems[-1]

    @contextmanager
    def noting(self, reason: str) -> Iterator[None]:
        """A part that fails does not keep the others from running."""
        try:
            yield
        except PASSING as error:
            self.waits_for, self.status = error.what, None
        except Exception as error:
            reason = "Refused" if isinstance(error, Refused) else reason
            self.problems.append(StatusProblem.of_error(reason, unforeseen(error)))

    async def follow_request(self) -> None:
        """Plan what the annotation asks for, and carry out or continue an approved plan."""
        report, asked = self.report, self.report.annotation(REQUEST)
        approval = approval_in(report.resource)
        if approval and approval.state is ApprovalState.RUNNING:
            void = proposals.why_void(report, approval)
            if proposals.has_ended(approval, self.state):
                proposals.finish(report, approval)
            elif void and not await proposals.cannot_go_back(approval, self.cluster):
                proposals.expire(report, approval, void)
            elif asked in ("", approval.asked, report.status.get("finishedRequest")):
                await self.pursue(approval)
                return
        if report.status.get("finishedRequest") != asked:
            report.write({"finishedRequest": None})
        approval = approval_in(report.resource)
        if approval and approval.is_open and approval.asked not in ("", asked):
            proposals.record(report, None)
        is_open = asked and "finishedRequest" not in report.status
        if not is_open or report.status.get("failedRequest") != asked:
            report.write({"requestSetback": None})
        if is_open and self.may_try("requestSetback", "RequestFailed"):
            with self.trying("requestSetback"):
                await self.keep_proposed(Approval(asked, asked))

    def may_try(self, key: str, reason: str) -> bool:
        """Tell whether the wait after a setback is over. Until then, that is reported."""
        setback = Setback.read(self.report.status.get(key))
        if setback is None or setback.until <= datetime.now(UTC):
            return True
        self.problems.append(setback.problem(reason))
        return False

    @contextmanager
    def trying(self, key: str, was_costly: Callable[[], bool] = lambda: True) -> Iterator[None]:
        """Record a failure as a setback, and forget that after a success."""
        report = self.report
        try:
            yield
        except EtcdpilotError as error:
            if was_costly() and not isinstance(error, PASSING):
                before = Setback.read(report.status.get(key))
                setback = Setback.after(before, error, report.name, datetime.now(UTC))
                report.write({key: encode(setback, tagged=False)})
            raise
        report.write({key: None})

    async def keep_proposed(self, wish: Approval) -> None:
        """A plan that waits is made again only when it is approved, or the spec changes: that
        fetches a backup, or copies the data of members."""
        known = approval_in(self.report.resource)
        if known is None or not known.is_open or known.cause != wish.cause:
            await self.pursue(wish)
        elif known.digest == self.report.annotation(APPROVE):
            await self.pursue(known)
        elif known.revision != revision_of(self.report.resource):
            await self.pursue(wish)

    async def pursue(self, wish: Approval) -> None:
        self.changed, self.status = True, None
        try:
            await proposals.plan_or_carry_out(self.report, self.cluster, wish)
        except Proposed:
            return
        except Exception as error:
            if wish.digest and not isinstance(error, PASSING):
                await proposals.expire_after(unforeseen(error), self.report, self.cluster)
            raise
        if not wish.asked:
            self.plan_again()

    def why_gone(self) -> StatusProblem | None:
        """A cluster that was destroyed, or has lost its state, is never built again unasked."""
        if self.state.identity() is not None:
            return None
        name, approval = self.report.name, approval_in(self.report.resource)
        is_destroyed = approval is not None and approval.request.startswith(DESTROY)
        api, own = self.report.api, f"{CLUSTER_LABEL}={name.name}"
        if api.blocking(api.list(STATEFUL_SET, name.namespace, labels=own)):
            return conditions.state_lost(name)
        has_existed = is_destroyed or "clusterID" in self.report.status
        return conditions.destroyed(name) if has_existed else None

    async def match_spec(self) -> None:
        """Most rounds only look, and leave the lock to the command line."""
        cluster, status = self.cluster, self.report.status
        change = changes.apply()
        spec = status["validSpec"]
        is_in_force = not self.invalid or status.get("runningSpec", spec) == spec
        applied = {"setback": None}
        if is_in_force:
            applied |= {"appliedGeneration": status["validGeneration"], "runningSpec": spec}
        is_held = self.invalid and status.get("appliedGeneration") != status["validGeneration"]
        has_work = any(each.restore is None for each in self.state.operations())
        if self.state.identity() is not None and not has_work:
            async with cluster.open() as context:
                plan = await plan_if_allowed(context, change)
                if is_held and plan.start.quorum.is_complete:
                    return
                require_no_refusals(plan)
                if is_held and is_in_force and plan.start.quorum.holds:
                    return  # `start_members` needs no more of the change
                if only_waits(plan) and (plan.steps or not self.is_new):
                    self.report.write(applied)
                    self.status = await advised_status(cluster, context)
                    return
        if self.may_try("setback", "ChangeFailed"):
            self.changed = True
            dialog = StatusDialog(self.report) if self.invalid else SpecDialog(self.report)
            with self.trying("setback", lambda: dialog.has_begun):
                await self.regain_quorum()
                require_complete(await execute(cluster.file, cluster.state, change, dialog))
            self.report.write(applied)

    async def regain_quorum(self) -> None:
        """Start stopped members as they were, or `apply` would try a new spec on all at once."""
        cluster, status, up = self.cluster, self.report.status, changes.up()
        is_untried = status.get("runningSpec") not in (None, status["validSpec"])
        if is_untried and self.state.read(ROLLOUT) is None:
            with suppress(EtcdpilotError):  # the new spec may be the cure
                async with cluster.open() as context:
                    plan = await plan_if_allowed(context, up)
                if not (plan.start.quorum.holds or only_waits(plan)):
                    await execute(cluster.file, cluster.state, up, StatusDialog(self.report))

    async def start_members(self) -> None:
        """A spec that is refused, or whose change waits, must not keep stopped members down."""
        if self.status is None or self.status.next_step is None:
            return
        step = self.status.next_step
        can_start = isinstance(step, Repair) and step.move.cure is Cure.START
        is_refused = any(each.reason == "Refused" for each in self.problems)
        valid = self.report.status["validGeneration"]
        waits = self.report.status.get("appliedGeneration", valid) != valid and not self.changed
        if can_start and (is_refused or waits):
            self.changed, self.status, dialog = True, None, StatusDialog(self.report)
            await execute(self.cluster.file, self.cluster.state, changes.up(), dialog)

    async def maintain(self) -> None:
        is_sick = self.status is None or not self.status.healthy or bool(self.problems)
        work = upkeep.RoundUpkeep(self.report, self.cluster)
        if await work.run(is_sick=is_sick, is_new=self.is_new):
            self.changed, self.status = True, None
        if work.has_repaired:
            self.plan_again()

    def plan_again(self) -> None:
        """After a repair, what `apply` was refused for may be gone."""
        self.problems.clear()
        self.report.write({"setback": None})
        self.waits_for = "The cluster was repaired, and is planned again."

    async def follow_own_proposal(self, without_data: tuple[str, ...]) -> None:
        """A request of a person goes first, because the status has one plan."""
        known = approval_in(self.report.resource)
        if known is not None and known.is_open and known.asked:
            return
        if known is not None and known.has_lost_a_survivor(without_data):
            proposals.record(self.report, None)
        try:
            if wish := self.own_wish(without_data):
                await self.keep_proposed(wish)
            elif known is not None and known.state is ApprovalState.WAITING:
                proposals.record(self.report, None)
        except EtcdpilotError as error:
            needs_backup = error.ailment == LOST_DATA
            if not error.facts.get("no_data", needs_backup) or self.cluster.wanted.backup is None:
                raise
            self.problems.append(StatusProblem.of_error("ProposalFailed", error))
            await self.keep_proposed(Approval(" ".join(await newest_restore(self.cluster))))

    def own_wish(self, without_data: tuple[str, ...]) -> Approval | None:
        """The rest of a restore, the recovery of a lost quorum, or the first proposal of the
        maintenance."""
        recovery = Approval(RECOVER_QUORUM, without_data=without_data)
        if restore := begun(self.state):
            source = restore.source
            data = f"--revision {source.revision}" if source.moment else source.name
            return Approval(f"restore {data}") if restore.verb == "restore" else recovery
        if any(each.ailment == LOST_QUORUM for each in self.problems):
            return recovery
        for proposal in read_proposals(self.state):
            change = proposal.change
            return Approval(f"{change.action.value} {change.member}".strip(), change=change)
        return None

    async def publish(self) -> bool:
        """Look at the cluster, and write the status. Whether nothing is wrong."""
        cluster, problems = self.cluster, list(self.problems)
        if self.status is None:
            async with cluster.open() as context:
                self.status = await advised_status(cluster, context)
        status, identity = self.status, self.state.identity()
        if problems and not (identity and identity.formed):  # a diagnosis would only guess
            status = replace(status, findings=(), next_step=None)
        own_step = self.step_after_proposal(status.next_step)
        step = own_step or status.next_step
        problems = [x if x in self.request_problems else x.in_line_with(step) for x in problems]
        said = {each.what for each in problems}
        found = conditions.problems_of(status)
        found += upkeep.left_to_people(cluster, is_sick=not status.healthy)
        for problem in found:  # the present findings come before the stored ones
            if problem.what not in said:
                said.add(problem.what)
                is_superseded = advises_rebuild(problem.remedy)
                problems.append(problem.in_line_with(own_step) if is_superseded else problem)
        available = conditions.available(status.quorum, status.alarms)
        progressing = self.progressing()
        phase = "Degraded" if problems else "Waiting" if self.waits_for else "Healthy"
        is_sound = not problems
        if self.invalid is not None:
            phase = "Invalid"
            problems.insert(0, conditions.invalid_spec(self.invalid, self.report.resource))
        fields = conditions.cluster_fields(status) | {
            "phase": "Paused" if progressing.reason == "Paused" else phase,
            "nextStep": for_reader(step.remedy, self.report.name) if step else None,
            "toolsImage": self.image or None,
            "failedRequest": self.failed_request or None,
        }
        if identity is not None and identity.formed:
            fields["clusterID"] = identity.cluster_id
        backup = conditions.backup_ready(cluster.wanted, status)
        publish(self.report, fields, problems, available, progressing, backup)
        return is_sound

    def step_after_proposal(self, diagnosed: NextStep | None) -> ManualTask | None:
        """Return the next step if the operator's own proposal knows better than the diagnosis,
        which has read neither the volumes nor the store."""
        if diagnosed is None:
            return None
        plan = approval_in(self.report.resource)
        if plan and plan.state is ApprovalState.WAITING and not plan.asked:
            how = conditions.approval_needed(plan, self.report.name).message
            return ManualTask(diagnosed.cause, Remedy(how))
        if (failure := self.failed_proposal) and advises_rebuild(diagnosed.remedy):
            return ManualTask(diagnosed.cause, Remedy(failure.remedy or failure.what))
        return None

    def progressing(self) -> ResourceCondition:
        name, reason, message = self.report.name, "MatchesSpec", ""
        if is_paused(self.report.resource):
            going_on = Remedy("The operator is paused. To resume:", name.annotate(PAUSED, None))
            reason, message = "Paused", for_reader(going_on, name)
        elif self.waits_for:
            reason, message = "Waiting", self.waits_for
        elif self.problems:
            reason, message = self.problems[0].reason, for_reader(self.problems[0].what, name)
        elif self.invalid:
            reason = "InvalidSpec"
        return ResourceCondition("Progressing", reason == "Waiting", reason, message)


def members_without_data(status: Status | None) -> tuple[str, ...]:
    desired = status.diagnosis.evidence.desired if status and status.diagnosis else None
    return tuple(name for name, _ in desired.lost) if desired else ()


def advises_rebuild(advice: Advice) -> bool:
    return any(each.verb in RESTORES for each in Remedy(advice).commands)


def only_waits(plan: Plan) -> bool:
    """For members that run. With the lock, that would keep a person from repairing them."""
    steps = (each.step for each in plan.steps)
    return all(isinstance(x, StartMembers) and set(x.members) <= set(x.running) for x in steps)
