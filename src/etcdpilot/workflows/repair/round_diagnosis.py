"""Diagnoses the cluster at the beginning of a round of `repair`, and finds its next step."""

from functools import partial

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.next_step import NextStep
from etcdpilot.model.repair_picture import HostState, MemberPicture, Seat
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.way_back import by_restore
from etcdpilot.state.directory import StateFolder, root_without_file
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.workflows.change.abandoned_restores import clear_up_after_restore
from etcdpilot.workflows.change.lost_hosts import left_out, record_returns, recorded_lost
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.doctor.past_data import note_losses
from etcdpilot.workflows.repair.interface import RepairPlatform, RepairRun
from etcdpilot.workflows.repair.own.own_next_step import own_next_step, own_platform, without_ca_key
from etcdpilot.workflows.repair.space import with_space_forecast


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
                return await find_own_step(cluster, context, diagnosis, run, effort)
            diagnosis = await with_space_forecast(diagnosis, context.connection, run)
        from etcdpilot.workflows.repair.foreign.foreign_next_step import foreign_next_step

        platform, step = await foreign_next_step(
            cluster, diagnosis, run.attempts, run, is_settled=is_settled
        )
        if step is None:
            statuses = statuses_of(diagnosis.evidence).values()
            for cluster_id in {as_hex(status.cluster_id) for status in statuses}:
                note_killed_change(StateFolder(cluster.root or root_without_file(cluster_id)), run)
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


async def find_own_step(
    cluster: Cluster,
    context: ClusterContext,
    diagnosis: Diagnosis,
    run: RepairRun,
    effort: Effort | None,
) -> tuple[RepairPlatform, NextStep | None]:
    """Choose the next step for members that we configure. Note what the summary needs."""
    report = run.report
    note_losses(diagnosis.evidence, context.state)
    async with own_platform(cluster, context, diagnosis, run, effort) as platform:
        report.edits = (*platform.goal.left, *platform.goal.inseparable)
        report.unfinished = list(platform.own_moves.unfinished())
        unrecorded = set(platform.picture.names(is_gone)).difference(left_out(context))
        report.way_to = partial(by_restore, lost=sorted(unrecorded))
        if not run.dry_run:
            record_returns(platform.context, "repair")
        step = await own_next_step(platform, run)
        if step is None:
            note_killed_change(context.state, run)
            if not run.dry_run:
                await clear_up_after_restore(platform.context, "repair")
        return platform, step


def note_killed_change(state: StateFolder, run: RepairRun) -> None:
    """Let the summary show the way back of a change that was killed in or after its last step."""
    run.report.given_up += [copy for copy in state.read(GIVEN_UP) if copy.name]


def is_gone(member: MemberPicture) -> bool:
    """Tell whether a member is not in the member list, and its host is not up.

    A restore must then leave it out too.
    """
    return member.host is not HostState.UP and member.seat is Seat.OUT
