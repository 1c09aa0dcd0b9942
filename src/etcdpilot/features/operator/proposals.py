"""Proposes the changes that need a person, and carries out those that were approved.

Proposing and carrying out are the same call of the workflow, under the lock of the cluster. Only
its dialog differs in the answer: it agrees if the plan has the approved digest, and otherwise
publishes the plan and declines.
"""

import secrets
from collections.abc import Callable
from contextlib import AsyncExitStack
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from etcdpilot.clusterfile.resource import revision_of
from etcdpilot.features.operator.approval import (
    Approval,
    ApprovalState,
    approval_in,
    digest_of,
    plan_digest,
)
from etcdpilot.features.operator.conditions import (
    FOLLOW_NEXT_STEP,
    approval_needed,
    degraded,
    for_reader,
    timestamp,
)
from etcdpilot.features.operator.consents import (
    PendingConsent,
    consent_to_ended_cluster,
    consent_to_lost_writes,
)
from etcdpilot.features.operator.requests import (
    ACCEPT_LOSS,
    DESTROY,
    END_OLD_CLUSTER,
    NOSPACE,
    REPLACE,
    RESTORE,
    OperatorRequest,
    read_request,
)
from etcdpilot.features.operator.restore_sources import source_of, with_newest_data
from etcdpilot.features.operator.status_writer import ResourceReport, StatusDialog
from etcdpilot.kube.api_types import CLAIM, KubeObject
from etcdpilot.kube.objects import annotations_of
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError, SpecError, StalePlanError
from etcdpilot.model.facts import LOST_DATA
from etcdpilot.model.json_values import to_json
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.salvaged_copies import RECOVER_QUORUM
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, GROUP
from etcdpilot.model.spec.resources import APPROVE, MOST_MEMBERS, REQUEST
from etcdpilot.model.spec.upkeep_policy import NEW_VOLUME, Action, AutomaticChange
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import begun, under_way, unfinished
from etcdpilot.state.upkeep_notes import drop_proposal
from etcdpilot.workflows.backup.recovery import QuorumRecovery, recover_quorum
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.backup.snapshot_restore import SnapshotRestore
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.first_answers import status_of_cluster
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.operated_clusters import is_paused
from etcdpilot.workflows.members.cluster_removal import destroy
from etcdpilot.workflows.members.member_edits import NO_MEMBER
from etcdpilot.workflows.upkeep.unattended import Proposed, change_for

WAITING, RUNNING = ApprovalState.WAITING, ApprovalState.RUNNING
LIFETIME = timedelta(hours=1)  # of an approval whose plan was interrupted while it could go back


@dataclass
class ApprovalGate(StatusDialog):
    """`wish`: what is planned. `restore` gives what a restore or a recovery has settled on."""

    wish: Approval = field(kw_only=True)
    state: StateFolder = field(kw_only=True)
    restore: Callable[[], Restore | None] = lambda: None

    def is_superseded(self, now: KubeObject | None) -> bool:
        approval = approval_in(self.report.resource) or self.wish
        if has_passed_switch(approval, self.state) or self.state.is_being_destroyed:
            return self.may_pause and super().is_superseded(now)
        return now is None or wishes_of(now) != wishes_of(self.report.resource)

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """Reads the resource again: only what it says under the lock counts."""
        name, now = self.report.name, self.report.read_again()
        if now is None or is_paused(now) or wishes_of(now) != wishes_of(self.report.resource):
            raise StalePlanError(f"{name.as_file} was changed while its plan was made.")
        known, subject = approval_in(now), self.subject()
        is_same = known is not None and known.digest == plan_digest(plan, subject, known.salt)
        version = now["metadata"]["resourceVersion"]
        if known is not None and known.state is RUNNING and known.subject == subject:
            if is_same or is_under_way(known, context.state, self.restore()):
                return
        elif known is not None and known.state is WAITING and is_same:
            if self.report.annotation(APPROVE) != known.digest:
                raise Proposed("The plan still waits for a person.")
            record(self.report, replace(known, state=RUNNING), version)
            withdraw_advice(self.report, known)
            self.report.event("Approved", f"The plan {known.digest} begins: {known.request}")
            return
        self.propose(context, plan, known, version)

    def subject(self) -> str:
        """The copy of a running member differs in its bytes each time, but not in its revision."""
        data: tuple[object, ...] = ()
        if restore := self.restore():
            source = restore.source
            content = source.sha256 if restore.verb == RESTORE else source.name
            data = (content, source.revision, source.accepted_loss)
        wish = self.wish
        cause = wish.change.key if wish.change else ""
        return digest_of(revision_of(self.report.resource), wish.request, wish.asked, cause, data)

    def propose(
        self, context: ClusterContext, plan: Plan, before: Approval | None, version: str
    ) -> None:
        salt, subject, name = secrets.token_hex(16), self.subject(), self.report.name
        restore = self.restore()
        losses = (*restore.source.accepted_loss, *self.wish.warnings) if restore else ()
        if before and before.state is ApprovalState.EXPIRED and before.asked == self.wish.asked:
            losses += before.warnings
        # Ages and counts change all the time, so they are in no digest.
        facts = tuple(plan.loss.paragraphs()) if plan.loss else ()
        proposed = Approval(
            self.wish.request,
            self.wish.asked,
            self.wish.change,
            digest=plan_digest(plan, subject, salt),
            salt=salt,
            subject=subject,
            revision=revision_of(self.report.resource),
            cluster=context.identity.cluster_id,
            steps=tuple(each.step.title for each in plan.steps),
            warnings=tuple(for_reader(each, name) for each in (*facts, *losses, *plan.warnings)),
            without_data=self.wish.without_data,
        )
        record(self.report, proposed, version)
        if before and before.is_open and before.digest == self.report.annotation(APPROVE):
            outdated = f"The approved plan {before.digest} is out of date, and was stopped."
            self.report.event("ApprovalOutdated", outdated, is_warning=True)
        self.report.event("ApprovalNeeded", approval_needed(proposed, name).message)
        raise Proposed("The plan waits for a person.")


def wishes_of(resource: dict[str, object]) -> tuple[object, ...]:
    return revision_of(resource), *map(annotations_of(resource).get, (REQUEST, APPROVE))


def is_under_way(approval: Approval, state: StateFolder, planned: Restore | None) -> bool:
    """Whether the plan is the rest of the approved one. Once clients may have written to a restored
    cluster, a restore with yet another identity would be a second one."""
    if planned is None:
        return approval.change is None and state.is_being_destroyed
    before = under_way(state)
    if before is None or before.verb != planned.verb:
        return False
    if before.cluster_id == planned.cluster_id:
        return True
    identity = state.identity()
    return identity is not None and identity.cluster_id == approval.cluster


def has_ended(approval: Approval, state: StateFolder) -> bool:
    """Whether a running plan needs no more steps: the operator may have been killed before it could
    note that. The maintenance finds by itself what is left of its changes."""
    identity = state.identity()
    if approval.change is not None or identity is None:
        return approval.change is not None or approval.request.startswith(DESTROY)
    return unfinished(state) is None and identity.cluster_id != approval.cluster


def has_passed_switch(approval: Approval, state: StateFolder) -> bool:
    """Tell whether the records already describe the restored cluster, or the new member."""
    if approval.change is not None:
        return state.operation(OperationKind.REPLACEMENT) is not None
    identity = state.identity()
    return begun(state) is not None or identity is None or identity.cluster_id != approval.cluster


async def cannot_go_back(approval: Approval, cluster: Cluster) -> bool:
    """Tell whether a plan has passed its point of no return. `destroy` does at its first stop."""
    state = StateFolder(cluster.state)
    if not state.is_being_destroyed:
        return has_passed_switch(approval, state)
    async with cluster.open() as context:
        return not (await status_of_cluster(context)).quorum.is_complete


def why_void(report: ResourceReport, approval: Approval) -> str:
    """Say why an interrupted plan that can still go back must not go on; empty if it may."""
    is_asked = approval.asked in ("", report.annotation(REQUEST))
    if not is_asked or report.annotation(APPROVE) != approval.digest:
        return "It was withdrawn."
    is_old = report.status.get("approvedAt", "") < timestamp(datetime.now(UTC) - LIFETIME)
    return "It is older than an hour." if is_old else ""


def expire(report: ResourceReport, approval: Approval, why: str) -> str:
    """Void an approval, so that the plan is proposed again with a new digest. Return the notice."""
    notice = f"The approval {approval.digest} has expired, and nothing runs without a new one."
    warning = for_reader(f"{notice} {why}", report.name)
    record(report, replace(approval, state=ApprovalState.EXPIRED, warnings=(warning,)))
    report.event("ApprovalExpired", warning, is_warning=True)
    return notice


async def expire_after(error: EtcdpilotError, report: ResourceReport, cluster: Cluster) -> None:
    """An approved plan has failed. If clients can go on, a later try would surprise them."""
    approval, name = approval_in(report.resource), report.name
    if approval is None or (approval.state is RUNNING and await cannot_go_back(approval, cluster)):
        return
    error.why += f"\n{expire(report, approval, error.summary)}"
    labels = f"{CLUSTER_LABEL}={name.name},{GROUP}/data!=current"
    if claims := await report.api.list(CLAIM, name.namespace, labels=labels):
        unused = ", ".join(each["metadata"]["name"] for each in claims)
        error.why += f"\nNo member uses these claims, but they count for a quota: {unused}."


def record(report: ResourceReport, approval: Approval | None, version: str = "") -> None:
    fields: dict[str, object] = {"approval": approval and to_json(approval)}
    if approval is not None and approval.state is RUNNING:
        fields["approvedAt"] = timestamp(datetime.now(UTC))
    if approval is not None and approval.state is ApprovalState.DONE and approval.asked:
        fields["finishedRequest"] = approval.asked
    report.write(fields, approval_needed(approval, report.name), version=version)


def withdraw_advice(report: ResourceReport, approved: Approval) -> None:
    """Stop asking for an approval that was given."""
    asking = approval_needed(approved, report.name).message
    if report.status.get("nextStep") != asking:
        return
    problems = [
        {**each, "remedy": FOLLOW_NEXT_STEP} if each.get("remedy") == asking else each
        for each in report.status.get("problems", ())
    ]
    waiting = Remedy("Wait for the approved plan. To follow it:", report.name.kubectl("describe"))
    fields = {"nextStep": for_reader(waiting, report.name), "problems": problems}
    report.write(fields, degraded(problems))


def finish(report: ResourceReport, wish: Approval) -> None:
    """It may have had nothing to do, and then has needed no approval."""
    known = approval_in(report.resource)
    done = known if known is not None and known.state is RUNNING else wish
    record(report, replace(done, state=ApprovalState.DONE))
    report.event("Completed", f"Completed: {done.request}")


async def wish_for(asked: str, cluster: Cluster) -> Approval | None:
    """Return what to plan for a request. None for a repair whose fault is gone.

    A repair is the same change as that of the maintenance, without its wait.
    """
    request = read_request(asked)
    if request.verb not in (REPLACE, NOSPACE):
        return Approval(asked, asked)
    async with cluster.open() as context:
        status = await status_of_cluster(context)
    if request.verb == NOSPACE:
        return None if status.healthy else Approval(NOSPACE, asked, AutomaticChange(Action.NOSPACE))
    members = {row.name: row for row in status.members}
    if (member := members.get(request.member)) is None:
        names = f"Name one of these: {', '.join(members)}."
        raise SpecError(f"The cluster has no member {request.member[:80]}.", remedy=names)
    change = AutomaticChange(Action.REPLACE, member.name, member.id or NO_MEMBER, NEW_VOLUME)
    return None if member.is_fine else Approval(request.text, asked, change)


async def record_if_approved(
    consent: PendingConsent | None, report: ResourceReport, wish: Approval
) -> None:
    """Raises Proposed unless the digest of this very consent is approved."""
    if consent is None:
        report.event("NothingToDo", f"There is nothing to accept: {wish.request}")
        return
    revision = revision_of(report.resource)
    subject = digest_of(revision, wish.asked, consent.subject)
    if wish.subject == subject and wish.digest == report.annotation(APPROVE):
        await consent.record()
        return
    salt = secrets.token_hex(16)
    proposed = Approval(
        wish.request,
        wish.asked,
        digest=digest_of(salt, subject),
        salt=salt,
        subject=subject,
        revision=revision,
        steps=(consent.step,),
        warnings=consent.warnings,
    )
    record(report, proposed)
    report.event("ApprovalNeeded", approval_needed(proposed, report.name).message)
    raise Proposed("The plan waits for a person.")


async def plan_or_carry_out(report: ResourceReport, cluster: Cluster, wish: Approval) -> None:
    """Raises Proposed if its plan waits in the status."""
    state = StateFolder(cluster.state)
    gate = ApprovalGate(report, may_pause=wish.change is not None, wish=wish, state=state)
    if wish.change is not None:
        await execute(cluster, change_for(wish.change), gate)
        drop_proposal(state, wish.change.key)
    elif (request := read_request(wish.request)).verb == DESTROY:
        await destroy(cluster, frozenset(request.values("--lost")), gate)
    elif request.verb == RECOVER_QUORUM:
        await recover(request, cluster, gate)
    elif request.verb == ACCEPT_LOSS:
        await record_if_approved(await consent_to_lost_writes(cluster), report, wish)
    elif request.verb == END_OLD_CLUSTER:
        await record_if_approved(await consent_to_ended_cluster(cluster), report, wish)
    else:
        await restore(request, cluster, gate)
    finish(report, wish)


def options_of(request: OperatorRequest) -> RestoreOptions:
    keeps, accepts = map(request.has, ("--keep-revisions", "--accept-data-loss"))
    options = RestoreOptions(request.verb, request.values("--lost"), keeps, accepts)
    return replace(options, without_auth=request.has("--without-auth"))


async def recover(request: OperatorRequest, cluster: Cluster, gate: ApprovalGate) -> None:
    member = next(iter(request.values("--member")), None)

    def progress(*_: object) -> None:
        gate.report.on_progress()

    recovery = QuorumRecovery(options_of(request), member, progress, progress)
    gate.restore = lambda: recovery.restore
    warning = "Acknowledged writes that have reached no remaining member are lost."
    gate.wish = replace(gate.wish, warnings=(warning,))
    try:
        await recover_quorum(cluster, recovery, gate)
    except EtcdpilotError as error:
        if error.ailment == LOST_DATA or "no_data" in error.facts:
            error.advice = await with_newest_data(error.advice, cluster)
        raise


def require_remaining_member(
    request: OperatorRequest, cluster: Cluster, report: ResourceReport
) -> None:
    """Say how to add a member for the restore, if the nodes of all are lost."""
    if not cluster.wanted.names <= set(request.values("--lost")):
        return
    count, adding = report.resource["spec"].get("members"), report.name.kubectl("edit")
    if isinstance(count, int) and count < MOST_MEMBERS:
        adding = report.name.patch({"members": count + 1})
    remedy = Remedy("Add one. You can take that back once the cluster is healthy:", adding)
    raise SpecError("No member would be left to restore.", remedy=remedy)


async def restore(request: OperatorRequest, cluster: Cluster, gate: ApprovalGate) -> None:
    """The backup is fetched each time, because the operator's files end with its pod."""
    require_remaining_member(request, cluster, gate.report)
    before, snapshot = unfinished(StateFolder(cluster.state)), None
    async with AsyncExitStack() as stack:
        if not (gate.wish.state is RUNNING and before is not None and before.started):
            source = await stack.enter_async_context(source_of(request, cluster))
            snapshot = source.snapshot
            warnings = tuple(for_reader(each, gate.report.name) for each in source.warnings)
            gate.wish = replace(gate.wish, request=source.pinned.text, warnings=warnings)
        restoring = SnapshotRestore(snapshot, options_of(request))
        gate.restore = lambda: restoring.restore
        await execute(cluster, restoring.change, gate)
