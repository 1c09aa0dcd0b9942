"""One round for one cluster: what a person has asked for, `apply`, `upkeep run`, and the status.

Each part uses the workflow of its command, with the same lock and the same refusals. A round keeps
nothing for the next one, so it can be killed at any moment.
"""

import asyncio
import json
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from math import inf
from pathlib import Path

from etcdpilot.clusterfile.resource import revision_of
from etcdpilot.console.error_output import unforeseen
from etcdpilot.features.operator import backup_status, conditions, on_demand, proposals, upkeep
from etcdpilot.features.operator.agenda import RoundOrder, RoundResult
from etcdpilot.features.operator.approval import Approval, ApprovalState, approval_in
from etcdpilot.features.operator.conditions import ResourceCondition, StatusProblem, for_reader
from etcdpilot.features.operator.drift import client_endpoints, revert_drift
from etcdpilot.features.operator.file_confinement import confine
from etcdpilot.features.operator.first_start import settle_first_start
from etcdpilot.features.operator.log import log
from etcdpilot.features.operator.lookout import run_with_status_updates, write_status
from etcdpilot.features.operator.readiness import expects_endpoints
from etcdpilot.features.operator.requests import DESTROY
from etcdpilot.features.operator.restore_sources import newest_restore
from etcdpilot.features.operator.setback import Setback
from etcdpilot.features.operator.status_warnings import open_problems, write_warnings
from etcdpilot.features.operator.status_writer import ResourceReport, SpecDialog, StatusDialog
from etcdpilot.features.operator.verdict import (
    CHANGE_FAILED,
    PROPOSAL_FAILED,
    REQUEST_FAILED,
    START_FAILED,
    RoundVerdict,
)
from etcdpilot.kube import api_factory
from etcdpilot.kube.api_types import STATEFUL_SET
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, Refused, SpecError, StalePlanError
from etcdpilot.model.facts import LOST_DATA
from etcdpilot.model.json_values import to_json
from etcdpilot.model.next_step import Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.salvaged_copies import RECOVER_QUORUM
from etcdpilot.model.reports.status import Status
from etcdpilot.model.reports.upkeep_tasks import ProblemList
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL
from etcdpilot.model.spec.resources import APPROVE, PAUSED, REQUEST, ResourceName
from etcdpilot.model.steps.steps import StartMembers
from etcdpilot.planning.checks.ownership_checks import lost_state_refusal
from etcdpilot.planning.repair.policy import proposes_rebuild
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import RETENTION, ROLLOUT
from etcdpilot.state.restores import begun
from etcdpilot.state.upkeep_notes import read_proposals
from etcdpilot.workflows.change.applied_retention import cuts_of
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.final_checks import require_complete
from etcdpilot.workflows.change.first_answers import status_of_cluster
from etcdpilot.workflows.change.plan_loop import plan_if_allowed, require_no_refusals
from etcdpilot.workflows.commands import command_changes
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER, cluster_in_force, is_paused
from etcdpilot.workflows.repair.advised_step import advised_status
from etcdpilot.workflows.upkeep.unattended import Proposed

SILENT_SECONDS = 3600  # without a step, a round is killed
RECORDER_SECONDS = 15.0  # between rounds, while a recorder starts
ENDPOINT_SECONDS = 3.0  # the same, while Kubernetes may still add the endpoints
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
    report.name = replace(report.name, has_store=cluster.wanted.backup is not None)
    try:
        return asyncio.run(Round(report, cluster, image, invalid).run())
    except Exception as error:
        problem = StatusProblem.of_error("CannotLook", unforeseen(error))
        return leave_alone(report, "Unknown", problem)


def leave_alone(
    report: ResourceReport, phase: str, problem: StatusProblem, seen: Status | None = None
) -> RoundResult:
    """Report why no member is changed. Nothing is known about them, but what was `seen`.

    A state that comes back wakes no round, so that is looked for.
    """
    false = ("Progressing", "Available") if phase == "Destroyed" else ("Progressing",)
    known = [ResourceCondition(kind, False, problem.reason) for kind in false]
    if seen is not None:
        known.append(conditions.available(seen.quorum, seen.alarms))
    unseen = sorted({"Available", "BackupReady", "Recording"} - {each.type for each in known})
    problems = [problem.document(report.name)]
    fields = {"phase": phase, **conditions.UNSEEN, "nextStep": conditions.message_of(problems[0])}
    if seen is not None:
        fields |= conditions.quorum_fields(seen.quorum)
    if phase != "Destroyed":  # no evidence has ended them
        earlier = report.status.get("problems", ())
        problems += (each for each in earlier if each.get("reason") == "UpkeepFailed")
    report.write_problems(problems, fields, *known, *conditions.unknown(problem.reason, *unseen))
    return RoundResult(settled=phase in ("Invalid", "Destroyed"), changed=True)


@dataclass
class Round:
    report: ResourceReport
    cluster: Cluster
    image: str
    invalid: SpecError | None = None  # then `cluster` is that of the last valid spec
    problems: list[StatusProblem] = field(default_factory=list)
    failed_reverts: list[StatusProblem] = field(default_factory=list)  # they hold up nothing
    waits_for: str = ""  # another command, or a new plan
    changed: bool = False
    failed_request: str = ""
    diagnosed: Status | None = None  # the look that has followed this round's diagnosis
    not_started: StatusProblem | None = None
    status: Status | None = None  # if nothing was changed since it was seen

    def __post_init__(self) -> None:
        self.is_new = self.report.status.get("observedGeneration") != self.report.generation
        self.retries = self.is_new  # the cause of a failed task may be gone
        self.state = StateFolder(self.cluster.state)

    async def run(self) -> RoundResult:
        report = self.report
        if self.invalid is None:
            spec = json.dumps(report.resource["spec"], sort_keys=True)
            report.write({"validSpec": spec, "validGeneration": report.generation})
        if self.is_new or is_paused(report.resource):
            report.write({"setback": None, "requestSetback": None})
        with self.noting("RevertFailed"):
            await revert_drift(report, self.cluster)
        self.failed_reverts, self.problems = self.problems, []
        with self.noting("RoundFailed"):
            work = self.work_in_pause() if is_paused(report.resource) else self.work()
            await run_with_status_updates(work, report, self.cluster)
        if obstacle := self.why_gone() or self.not_started:
            return await self.publish_obstacle(obstacle)
        is_settled = await self.publish() and not self.waits_for
        due_in = ENDPOINT_SECONDS if expects_endpoints(report.status, datetime.now(UTC)) else inf
        if is_paused(report.resource):
            return RoundResult(settled=not self.waits_for, due_in=due_in)
        due_in = min(due_in, upkeep.due_in(self.cluster))
        if report.condition("Recording")["reason"] == "Starting":
            due_in = min(due_in, RECORDER_SECONDS)
        return RoundResult(
            is_settled, self.changed or self.retries or self.diagnosed is not None, due_in=due_in
        )

    async def publish_obstacle(self, obstacle: StatusProblem) -> RoundResult:
        """Write the status of a cluster that has no state. Members that lost it are still asked."""
        seen = None
        if obstacle.reason == "StateLost":
            async with self.cluster.open() as context:
                seen = await status_of_cluster(context)
        else:
            write_warnings(self.report, self.cluster, ProblemList())
        await backup_status.list_backups_if_due(self.report, self.cluster)
        return leave_alone(self.report, obstacle.reason, obstacle, seen)

    async def work_in_pause(self) -> None:
        """Change no member, but keep the status true, and take a backup that is asked for."""
        if self.has_formed():
            await self.run_requested_tasks(retries=self.is_new)
            await self.review()

    async def work(self) -> None:
        if "plan" in self.report.status:  # a round was killed, and its lock may have to expire
            await write_status(self.report, self.cluster)
        await self.run_requested_tasks(retries=self.is_new)  # a backup comes before each change
        if self.waits_for:
            return
        with self.noting(REQUEST_FAILED):
            await self.follow_request()
        self.failed_request = self.report.annotation(REQUEST) if self.problems else ""
        if self.why_gone():
            return
        try:
            if self.invalid is None:
                await settle_first_start(self.report, self.cluster, self.problems)
        except EtcdpilotError as error:
            self.not_started = StatusProblem.of_error("NotStarted", error)
            return
        with self.noting(CHANGE_FAILED):
            await self.match_spec()
        if self.state.identity() is None:
            return
        if not self.waits_for:
            await self.care()
        await self.review()

    async def care(self) -> None:
        """Start stopped members, run the maintenance, and propose what needs a person."""
        was_sick = upkeep.healthy_since(self.report) is None
        await self.recheck_errors()
        status = await self.look()
        # The maintenance may take long. But only the end of the round knows of a failed proposal.
        if status.healthy or all(x.get("key") != PROPOSAL_FAILED for x in self.report.announced):
            await self.publish()
        with self.noting(START_FAILED):
            await self.start_members()
        if was_sick and status.healthy:
            await self.run_requested_tasks(retries=True)
        with self.noting("UpkeepFailed"):
            await self.maintain()
        with self.noting(PROPOSAL_FAILED):
            await self.follow_own_proposal(await self.look())

    async def review(self) -> None:
        """Bring the list of backups and the open problems up to date, after all changes."""
        await backup_status.list_backups_if_due(self.report, self.cluster)
        if self.changed and "drift" in self.report.status:
            with suppress(EtcdpilotError):  # the next round reports it
                await revert_drift(self.report, self.cluster)
        await self.recheck_errors()
        is_due = upkeep.RoundUpkeep(self.report, self.cluster).is_diagnosis_due(await self.look())
        if is_due and self.has_formed() and not self.waits_for:
            await self.diagnose()

    async def recheck_errors(self) -> None:
        """Diagnose again if an error may be cured, so that no status shows it beside its cure."""
        work, status = upkeep.RoundUpkeep(self.report, self.cluster), await self.look()
        if status is not self.diagnosed and work.has_unconfirmed_errors(status):
            await self.diagnose()

    async def diagnose(self) -> None:
        await upkeep.RoundUpkeep(self.report, self.cluster).renew_diagnosis(await self.look())
        self.status = None
        self.diagnosed = await self.look()

    async def look(self) -> Status:
        if self.status is None:
            async with self.cluster.open() as context:
                self.status = await advised_status(self.cluster, context)
        return self.status

    def has_formed(self) -> bool:
        identity = self.state.identity()
        return identity is not None and identity.formed

    async def run_requested_tasks(self, *, retries: bool) -> None:
        if not self.has_formed():
            return
        with self.noting("TaskFailed"):
            if await on_demand.run_pending(self.report, self.cluster, retries=retries):
                self.retries, self.status = True, None

    @contextmanager
    def noting(self, reason: str) -> Iterator[None]:
        """A part that fails does not keep the others from running."""
        try:
            yield
        except PASSING as error:
            self.waits_for, self.status = error.what, None
        except Exception as error:
            problem = StatusProblem.of_error(reason, unforeseen(error))
            is_refused = isinstance(error, Refused)
            self.problems.append(replace(problem, reason="Refused") if is_refused else problem)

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
        if is_open and self.may_try("requestSetback", REQUEST_FAILED):
            with self.trying("requestSetback"):
                if wish := await proposals.wish_for(asked, self.cluster):
                    await self.keep_proposed(wish)
                else:
                    proposals.record(report, Approval(asked, asked, state=ApprovalState.DONE))
                    report.event("NothingToDo", f"The fault is gone, or was never there: {asked}")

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
                report.write({key: to_json(setback)})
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
            return StatusProblem.of_error(
                "StateLost", lost_state_refusal(self.cluster.wanted).error
            )
        has_existed = is_destroyed or "clusterID" in self.report.status
        return conditions.destroyed(name) if has_existed else None

    async def match_spec(self) -> None:
        """Most rounds only look, and leave the lock to the command line."""
        cluster, status = self.cluster, self.report.status
        change = command_changes.apply()
        spec = status["validSpec"]
        is_in_force = not self.invalid or status.get("runningSpec", spec) == spec
        applied = {"setback": None, "triedInOutage": None}
        if is_in_force:
            applied |= {"appliedGeneration": status["validGeneration"], "runningSpec": spec}
        is_held = self.invalid and status.get("appliedGeneration") != status["validGeneration"]
        has_work = any(each.restore is None for each in self.state.operations())
        is_complete: bool | None = None
        if self.state.identity() is not None and not has_work:
            async with cluster.open() as context:
                plan = await plan_if_allowed(context, change)
                is_complete = plan.start.quorum.is_complete
                if is_held and is_complete:
                    return
                require_no_refusals(plan)
                if is_held and is_in_force and plan.start.quorum.holds:
                    return  # `start_members` needs no more of the change
                cuts = cuts_of(cluster.wanted, self.state, self.state.read(RETENTION))
                if only_waits(plan) and (plan.steps or not (self.is_new or cuts)):
                    self.report.write(applied)
                    self.status = await advised_status(cluster, context)
                    return
        # A change that has caused an outage must wait. One that has only met an outage need not.
        has_recovered = is_complete and status.get("triedInOutage")
        if has_recovered or self.may_try("setback", CHANGE_FAILED):
            self.changed = True
            self.report.write({"triedInOutage": is_complete is False or None})
            dialog = StatusDialog(self.report) if self.invalid else SpecDialog(self.report)
            with self.trying("setback", lambda: dialog.has_begun):
                await self.regain_quorum()
                require_complete(await execute(cluster, change, dialog))
            self.report.write(applied)

    async def regain_quorum(self) -> None:
        """Start stopped members as they were, or `apply` would try a new spec on all at once."""
        cluster, status, up = self.cluster, self.report.status, command_changes.up()
        is_untried = status.get("runningSpec") not in (None, status["validSpec"])
        if is_untried and self.state.read(ROLLOUT) is None:
            with suppress(EtcdpilotError):  # the new spec may be the cure
                async with cluster.open() as context:
                    plan = await plan_if_allowed(context, up)
                if not (plan.start.quorum.holds or only_waits(plan)):
                    await execute(cluster, up, StatusDialog(self.report))

    async def start_members(self) -> None:
        """A spec that is refused, or whose change waits, must not keep stopped members down."""
        step = self.status.next_step if self.status else None
        can_start = isinstance(step, Repair) and step.move.cure is Cure.START
        is_refused = any(each.reason == "Refused" for each in self.problems)
        valid = self.report.status["validGeneration"]
        waits = self.report.status.get("appliedGeneration", valid) != valid and not self.changed
        if can_start and (is_refused or waits):
            self.changed, self.status, dialog = True, None, StatusDialog(self.report)
            await execute(self.cluster, command_changes.up(), dialog)

    async def maintain(self) -> None:
        is_sick = self.status is None or not self.status.healthy or bool(self.problems)
        work = upkeep.RoundUpkeep(self.report, self.cluster)
        if await work.run(is_sick=is_sick, retries=self.retries):
            self.changed, self.status = True, None
        if work.has_repaired:
            self.plan_again()

    def plan_again(self) -> None:
        """After a repair, what `apply` was refused for may be gone."""
        self.problems.clear()
        self.report.write({"setback": None})
        self.waits_for = "The cluster was repaired, and is planned again."

    async def follow_own_proposal(self, status: Status) -> None:
        """A request of a person goes first, because the status has one plan."""
        known = approval_in(self.report.resource)
        if known is not None and known.is_open and known.asked:
            return
        if known is not None and known.has_lost_a_survivor(members_without_data(status)):
            proposals.record(self.report, None)
        try:
            if wish := self.own_wish(status, known):
                await self.keep_proposed(wish)
            elif known is not None and known.state is ApprovalState.WAITING:
                proposals.record(self.report, None)
        except EtcdpilotError as error:
            needs_backup = error.ailment == LOST_DATA
            if not error.facts.get("no_data", needs_backup) or self.cluster.wanted.backup is None:
                raise
            self.problems.append(StatusProblem.of_error(PROPOSAL_FAILED, error))
            await self.keep_proposed(Approval(" ".join(await newest_restore(self.cluster))))

    def own_wish(self, status: Status, known: Approval | None) -> Approval | None:
        """Return the rest of a restore, the table's rebuild, or the proposal of the maintenance.

        A rebuild stays proposed while the quorum is lost. Otherwise each start of a crash-looping
        pod could withdraw the plan that a person is about to approve.
        """
        recovery = Approval(RECOVER_QUORUM, without_data=members_without_data(status))
        if restore := begun(self.state):
            source = restore.source
            data = f"--revision {source.revision}" if source.moment else source.name
            return Approval(f"restore {data}") if restore.verb == "restore" else recovery
        is_proposed = known is not None and known.is_open and known.change is None
        if proposes_rebuild(status.next_step) or (is_proposed and not status.quorum.holds):
            return recovery
        for proposal in sorted(
            read_proposals(self.state), key=lambda x: not x.change.action.is_repair
        ):
            change = proposal.change
            return Approval(f"{change.action.value} {change.member}".strip(), change=change)
        return None

    async def publish(self) -> bool:
        """Look at the cluster, and write the status. Whether nothing is wrong."""
        report, status, identity = self.report, await self.look(), self.state.identity()
        if self.problems and not self.has_formed():  # a diagnosis would only guess
            status = replace(status, findings=(), next_step=None)
        stored = open_problems(report, self.state, upkeep.open_record(self.cluster))
        healthy_since = upkeep.healthy_since(report) or datetime.now(UTC)
        verdict = RoundVerdict(
            report.name,
            status,
            [*self.problems, *self.failed_reverts],
            stored.errors,
            on_demand.task_problems(report),
            report.annotation(REQUEST),
            approval_in(report.resource),
            is_paused(report.resource),
            healthy_since if status.healthy else None,
        )
        problems, step = verdict.problems(), verdict.next_step()
        phase = "Degraded" if problems else "Waiting" if self.waits_for else "Healthy"
        is_sound = not problems
        if self.invalid is not None:
            problems.insert(0, conditions.invalid_spec(self.invalid, report.resource))
            phase, step = "Invalid", verdict.step_for_outage() or problems[0].instruction
        fields = conditions.cluster_fields(status) | {
            "phase": "Paused" if verdict.is_paused else phase,
            "nextStep": for_reader(step, report.name) or None,
            "healthySince": healthy_since.isoformat() if status.healthy else None,
            "clientEndpoints": await client_endpoints(self.cluster),
            "toolsImage": self.image or None,
            "failedRequest": self.failed_request or None,
        }
        if identity is not None and identity.formed:
            fields["clusterID"] = identity.cluster_id
        backup_status.write_protection(report, self.state, status)
        write_warnings(report, self.cluster, stored, status.backups if self.has_formed() else None)
        report.write_problems(
            [each.document(report.name) for each in problems],
            fields,
            conditions.available(status.quorum, status.alarms),
            self.progressing(),
            conditions.backup_ready(self.cluster.wanted, status),
        )
        return is_sound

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


def members_without_data(status: Status) -> tuple[str, ...]:
    desired = status.diagnosis.evidence.desired if status.diagnosis else None
    return tuple(name for name, _ in desired.lost) if desired else ()


def only_waits(plan: Plan) -> bool:
    """For members that run. With the lock, that would keep a person from repairing them."""
    steps = (each.step for each in plan.steps)
    return all(isinstance(x, StartMembers) and set(x.members) <= set(x.running) for x in steps)
