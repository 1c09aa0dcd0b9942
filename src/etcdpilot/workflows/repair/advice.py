"""Adds the next step to a diagnosis, a status or an error, in place of advice against it."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.next_step import RESTORES, NextStep, Task, agrees, first_repair
from etcdpilot.workflows.context.cluster_context import ClusterContext, open_cluster
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.doctor.status_verdict import Meanwhile, judged_cluster

if TYPE_CHECKING:
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.status import Status
    from etcdpilot.workflows.context.selected_cluster import SelectedCluster


async def with_next_step(
    cluster: SelectedCluster, context: ClusterContext, diagnosis: Diagnosis
) -> Diagnosis:
    if not diagnosis.is_bad:
        return diagnosis  # without the imports of all planners
    from etcdpilot.workflows.repair.next_step import next_step

    step = await next_step(cluster, context, diagnosis)
    assert step is not None
    findings = (in_line_with(step, x, diagnosis.findings[0]) for x in diagnosis.findings)
    return replace(diagnosis, findings=tuple(findings), next_step=step)


def in_line_with(step: NextStep, finding: Finding, first: Finding) -> Finding:
    own = first_repair(finding.remedy)
    if own is None or not finding.severity.is_bad or agrees(finding.remedy, step):
        return finding
    if finding in (first, step.cause):
        return replace(finding, remedy=step.remedy)
    if own.verb in RESTORES:
        return replace(finding, remedy="See the next step.")
    return replace(
        finding, remedy=Remedy("Only if this remains after the next step:", finding.remedy)
    )


async def advised_status(
    cluster: SelectedCluster, context: ClusterContext, meanwhile: Meanwhile = lambda status: None
) -> Status:
    status = await judged_cluster(context, meanwhile)
    if status.diagnosis is not None:
        diagnosis = await with_next_step(cluster, context, status.diagnosis)
        return replace(status.judged_by(diagnosis.findings), next_step=diagnosis.next_step)
    if status.worst is not None and status.is_bad:  # no host was asked, so nothing can be planned
        return replace(status, next_step=Task(status.worst, Remedy(status.worst.remedy)))
    return status


async def advise(error: EtcdpilotError, cluster: SelectedCluster, failed: str) -> None:
    """Give the next step to an error of the command `failed`. Raises what a diagnosis raises."""
    from etcdpilot.model.etcd.comparison import Effort
    from etcdpilot.workflows.doctor.diagnose import diagnose_cluster

    wanted, _ = read_file(cluster.file)  # the command may have edited it
    async with open_cluster(wanted, cluster.state) as context:
        diagnosis = await diagnose_cluster(context, effort=Effort.NONE)
        diagnosis = await with_next_step(replace(cluster, wanted=wanted), context, diagnosis)
    step = diagnosis.next_step
    if step is None or (isinstance(step, Task) and diagnosis.quorum.is_complete):
        return
    if not agrees(error.advice, step):
        chosen = first_repair(step.remedy)
        is_repeated = chosen is not None and chosen.verb in RESTORES
        if is_repeated and failed in RESTORES:
            return  # it has read the data, and the trial has not
        error.advice = Remedy(f"{step.cause.where}: {step.cause.what}", step.remedy)
    error.next_step = step
