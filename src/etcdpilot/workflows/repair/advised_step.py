"""Finds the next step for a diagnosis, a status or an error. The rule table chooses it."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import members_of, standing
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed, Refused, SpecError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.next_step import (
    REPAIR,
    USE_REPAIR,
    ManualTask,
    NextStep,
    Repair,
    names_single_repair,
)
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.step_wording import in_words_of_cause, worded_for, would_hide_way_out

if TYPE_CHECKING:
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.status import Status
    from etcdpilot.workflows.context.cluster import Cluster
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.doctor.diagnose import Meanwhile

GLANCE_SECONDS = 0.5  # in which a healthy cluster gives its status


async def with_next_step(
    cluster: Cluster, context: ClusterContext, diagnosis: Diagnosis
) -> Diagnosis:
    """Add to a bad diagnosis what `repair` would do next, and word its findings for that step.

    Any other diagnosis is returned unchanged. While our own change has members stopped, the next
    step is to wait. If a host that was declared lost has answered, its record ends.
    """
    if cluster.owns_configuration:
        from etcdpilot.workflows.change.lost_hosts import record_returns

        record_returns(context, "doctor")
    if not diagnosis.is_bad:
        return diagnosis  # without the imports of all planners
    if waiting := during_change(diagnosis):
        return waiting
    if context.access is not None:
        return await with_foreign_step(cluster.reached_by(context.access), diagnosis)
    step = await advised_step(cluster, context, diagnosis)
    assert step is not None
    return replace(diagnosis, findings=worded_for(step, diagnosis.findings), next_step=step)


async def with_foreign_step(cluster: Cluster, diagnosis: Diagnosis) -> Diagnosis:
    """Ask the platform of members that somebody else has installed for the next step."""
    from etcdpilot.workflows.repair.platform_choice import foreign_platform
    from etcdpilot.workflows.repair.repair_interface import Attempts
    from etcdpilot.workflows.repair.step_finder import next_step_of

    try:
        platform = await foreign_platform(cluster, diagnosis, Attempts(), None)
        step = await next_step_of(platform, None)
    except HostFailed as error:  # the findings hold without this look
        again = Remedy("No repair could be chosen. Look again:", Command("doctor"))
        step = ManualTask(diagnosis.findings[0], again)
        diagnosis = replace(diagnosis, unchecked=(*diagnosis.unchecked, error.what))
    return replace(diagnosis, next_step=step)


def during_change(diagnosis: Diagnosis) -> Diagnosis | None:
    """Return the diagnosis with "wait" as its next step, if our own change has members stopped.

    That change holds the lock, so no repair is offered. Return None if there is no such change.
    """
    from etcdpilot.diagnosing.members.running_change_findings import WAIT, during, other_faults

    change, evidence = diagnosis.change, diagnosis.evidence
    members = members_of(evidence) or evidence.members
    failed = {
        member.name
        for member in members
        if not (member.is_voter and standing(member, evidence).answers)
    }
    if change is None or not change.stopped:
        return None
    findings = during(change, diagnosis.findings, failed)
    cause = (other_faults(findings) or findings)[0]
    return replace(diagnosis, findings=findings, next_step=ManualTask(cause, WAIT))


async def advised_step(
    cluster: Cluster, context: ClusterContext, diagnosis: Diagnosis
) -> NextStep | None:
    """Return what `repair` would do next, worded as advice, or None unless the diagnosis is bad.

    If `repair` would do nothing, the first finding gives the step: `apply` or the refusal of its
    plan if one of them would cure its ailment, and otherwise a task with its remedy.
    """
    from etcdpilot.applying.ca_signer import require_signers
    from etcdpilot.observing.members.silent_members import without_waiting_again
    from etcdpilot.planning.commands.apply import voters_given_up
    from etcdpilot.workflows.repair.last_settings import managed_platform
    from etcdpilot.workflows.repair.step_finder import next_step_of, task_for

    if not diagnosis.is_bad:
        return None
    cause = diagnosis.findings[0]
    if cluster.wanted.file is None and has_mistake(cluster):  # no repair can be planned
        return ManualTask(cause, Remedy("Correct the cluster file. Then run:", REPAIR))
    if diagnosis.inputs is not None:
        async with managed_platform(cluster, context, diagnosis) as platform:
            if step := await next_step_of(platform, None):
                with without_waiting_again(diagnosis.evidence.members):
                    return in_words_of_cause(await platform.as_advice(step))
    desired, ailment = diagnosis.evidence.desired, cause.facts.ailment
    if desired and ailment and ailment.command in (Command("apply"), REPAIR):
        if desired.plan.refusals:
            return task_for(cause, desired.plan.refusals[0].error)
        try:
            require_signers(desired.plan, context.wanted, context.state)
        except SpecError as error:
            return task_for(cause, error)
        apply = Command("apply").option("--allow-removal", *voters_given_up(desired.plan))
        return in_words_of_cause(replace(Repair.by(cause, apply), is_rollout=True))
    return ManualTask(cause, Remedy(cause.remedy))


def has_mistake(cluster: Cluster) -> bool:
    """Tell whether the cluster file fails validation."""
    from etcdpilot.workflows.context.cluster_file import read_file

    try:
        read_file(cluster.file)
    except SpecError as error:
        return bool(error.problems)
    return False


async def advised_status(
    cluster: Cluster, context: ClusterContext, meanwhile: Meanwhile = lambda status: None
) -> Status:
    """Return the status of a cluster, with the next step if it is unhealthy."""
    from etcdpilot.workflows.doctor.diagnose import diagnose_as_needed

    status = await diagnose_as_needed(context, meanwhile)
    if status.diagnosis is not None:
        diagnosis = await with_next_step(cluster, context, status.diagnosis)
        return replace(status.judged_by(diagnosis.findings), next_step=diagnosis.next_step)
    if status.worst is None or not status.is_bad:
        return status
    # A minority hangs. No host was asked, so `repair` has to choose the move itself.
    is_repairable = cluster.owns_configuration and status.worst.facts.ailment is not None
    remedy = Remedy(USE_REPAIR if is_repairable else status.worst.remedy)
    return replace(status, next_step=ManualTask(status.worst, remedy))


async def step_after(
    error: EtcdpilotError, cluster: Cluster, *, needs_start: bool
) -> NextStep | None:
    """Diagnose the cluster after a command has failed, and return its next step.

    Return None if it is healthy, or has never formed. But one that `up` cannot create gets a step
    if the command `needs_start`. A short status comes first, so that a healthy cluster costs no
    diagnosis.
    """
    from etcdpilot.workflows.change.first_answers import status_of_cluster
    from etcdpilot.workflows.context.cluster_file import read_file

    wanted, _ = read_file(cluster.file)  # the command may have edited it
    cluster = replace(cluster, wanted=wanted, warnings=())
    async with cluster.open() as context:
        with suppress(TimeoutError):
            status = await asyncio.wait_for(status_of_cluster(context), scaled(GLANCE_SECONDS))
            # A status does not see certificates that only stop the next start.
            is_healthy = status.healthy and not names_single_repair(error.advice)
            if is_healthy or (status.is_missing and not isinstance(error, Refused)):
                return None
        from etcdpilot.workflows.doctor.diagnose import diagnose

        context.hosts.given_up = error.failed_logins
        diagnosis = await diagnose(context, Depth.HOSTS, effort=Effort.NONE)
        needs_cluster = needs_start and not wanted.abilities.is_created_by_up
        if diagnosis.inputs is None or not (diagnosis.inputs.has_formed or needs_cluster):
            return None
        step = await advised_step(cluster, context, diagnosis)
        # If all members work, a task such as a backup must not replace the error's own way out.
        return None if diagnosis.quorum.is_complete and would_hide_way_out(step, error) else step
