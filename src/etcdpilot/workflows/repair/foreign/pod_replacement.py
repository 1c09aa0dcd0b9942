"""Lets one pod of a chart rejoin on request, for `member replace --pods`."""

from etcdpilot.diagnosing.pods.pod_faults import HAS_VOLUME, advisers_of
from etcdpilot.model.errors import Refused
from etcdpilot.model.next_step import NO_SAFE_REJOIN, REPAIR, USE_REPAIR, Means, Repair
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.depth import Depth
from etcdpilot.planning.repair.faults import cause_of
from etcdpilot.planning.repair.table import moves
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.repair.foreign.chart_pod_repair import ChartMembers
from etcdpilot.workflows.repair.repair_interface import RepairRun


async def replace_pod(cluster: Cluster, name: str, run: RepairRun) -> bool:
    """Let this member of a StatefulSet rejoin with empty data, unless it is a working voter.

    The request gives up the member's data, but chooses between no histories. Return False if it has
    no pod on a node, so that only the member list can be changed, and True otherwise. Raise Refused
    if a rejoin is not safe now.
    """
    assert cluster.pods is not None
    async with cluster.open(needs_members=False) as context:
        diagnosis = await diagnose(context, Depth.HOSTS)
    pods = {adviser.pod.member: adviser for adviser in advisers_of(diagnosis.evidence)}
    if name not in pods or pods[name].pod.condition not in HAS_VOLUME:
        return False
    member = pods[name].member
    is_learner = member and member.entry and member.entry.is_learner
    if pods[name].works and not is_learner:
        run.user.tell(f"{name} works, so it is not replaced.")
        return True
    chart, move = ChartMembers(cluster, diagnosis, run.attempts), Move(Cure.REJOIN, (name,))
    if diagnosis.quorum.holds:
        await chart.prepare(cluster.pods, run, name)
    is_kept = not pods[name].pod.data_volume  # an emptyDir is deleted, so it must hold no write
    picture = chart.picture.giving_up([name] if is_kept else [])
    if name not in chart.unusable or move not in moves(picture):
        why = "That needs all other members up, no alarm, and no doubt about its data."
        why = NO_SAFE_REJOIN if picture.bars_rejoin else why
        raise Refused(f"{name} cannot rejoin now.", why=why, remedy=USE_REPAIR, code="REF-009")
    repair = Repair(cause_of(diagnosis, move), USE_REPAIR, REPAIR, move=move, means=Means.DATA)
    await chart.carry_out(repair, run)
    for _, path in run.report.kept:
        run.user.tell(f"Its old data is in {path}")
    return True
