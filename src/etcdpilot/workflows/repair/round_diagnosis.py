"""Diagnoses the cluster at the beginning of a round of `repair`, and finds its next step."""

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.next_step import NextStep
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.state.directory import StateFolder, root_without_file
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.workflows.change.abandoned_restores import clear_up_after_restore
from etcdpilot.workflows.change.lost_hosts import recorded_lost
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.doctor.past_data_probes import note_losses
from etcdpilot.workflows.repair.platform_choice import open_platform
from etcdpilot.workflows.repair.repair_interface import RepairPlatform, RepairRun
from etcdpilot.workflows.repair.state_obstacles import without_ca_key
from etcdpilot.workflows.repair.step_finder import next_step_of


async def find_step(
    cluster: Cluster, run: RepairRun, effort: Effort | None, *, is_settled: bool
) -> tuple[RepairPlatform, NextStep | None]:
    """Diagnose the cluster, and return its platform and its next step.

    If we have records of it, an error gets the advice of `doctor`, because they or the whole site
    may be lost. If the CA key of an adopted cluster is missing, ask whether it is lost, and begin
    again.
    """
    try:
        async with cluster.open(needs_members=False) as context:
            if cluster.owns_configuration:
                await context.hosts.watch_lost({*run.lost, *recorded_lost(context)})
            diagnosis = await diagnose(context, Depth.HOSTS, effort=effort, is_for_repair=True)
            if cluster.owns_configuration:
                note_losses(diagnosis.evidence, context.state)
            opened = open_platform(cluster, context, diagnosis, run, effort, is_settled=is_settled)
            async with opened as platform:
                step = await next_step_of(platform, run)
                if step is None:
                    await note_killed_changes(cluster, context, diagnosis, run)
                return platform, step
    except EtcdpilotError as error:
        if not cluster.owns_configuration:
            raise
        from etcdpilot.workflows.doctor.unopened import diagnose_unopened

        diagnosis = await diagnose_unopened(cluster.wanted, cluster.state, error)
        cause = diagnosis.findings[0]
        if error.facts.get("setting") == "adopted.ca-key" and error.edits:
            cluster = without_ca_key(cluster, cause, error, run)
            return await find_step(cluster, run, effort, is_settled=is_settled)
        error.advice = Remedy(cause.remedy)
        raise


async def note_killed_changes(
    cluster: Cluster, context: ClusterContext, diagnosis: Diagnosis, run: RepairRun
) -> None:
    """Clear up after a change that was killed in or after its last step, and show its way back."""
    states = [context.state]
    if not cluster.owns_configuration:
        ids = {as_hex(status.cluster_id) for status in statuses_of(diagnosis.evidence).values()}
        states = [StateFolder(cluster.root or root_without_file(each)) for each in ids]
    for state in states:
        run.report.given_up += [copy for copy in state.read(GIVEN_UP) if copy.name]
    if cluster.owns_configuration and not run.dry_run:
        await clear_up_after_restore(context, "repair")
