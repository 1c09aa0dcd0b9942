"""`member replace --pods`: makes one move of a repair on request."""

from etcdpilot.diagnosing.pod_faults import HAS_VOLUME, advisers_of
from etcdpilot.model.errors import Refused, unknown_member
from etcdpilot.model.next_step import REPAIR, USE_REPAIR, Repair
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.planning.repair.table import moves
from etcdpilot.workflows.doctor.diagnose import diagnose_external_cluster
from etcdpilot.workflows.repair.chart_pods import ChartMembers
from etcdpilot.workflows.repair.interface import ForeignCluster, RepairRun
from etcdpilot.workflows.repair.symptoms import cause_of


async def replace_pod(cluster: ForeignCluster, name: str, run: RepairRun) -> None:
    """The request gives up the member's data, but chooses between no histories."""
    assert cluster.pods is not None
    diagnosis = await diagnose_external_cluster(cluster.config, cluster.name)
    pods = {each.pod.member: each for each in advisers_of(diagnosis.evidence)}
    if name not in pods:
        raise unknown_member(name, sorted(pods))
    entry = (member := pods[name].member) and member.entry
    if pods[name].works and not (entry and entry.is_learner):
        return run.user.tell(f"{name} works, so it is not replaced.")
    chart, move = ChartMembers(cluster, diagnosis, run.attempts), Move(Cure.REJOIN, (name,))
    if diagnosis.quorum.holds and pods[name].pod.condition in HAS_VOLUME:
        await chart.complete_picture(cluster.pods, run, name)
    if name not in chart.unusable or move not in moves(chart.picture.giving_up([name])):
        why = "That needs its pod on a node, all other members up, no alarm, and one history."
        raise Refused(f"{name} cannot rejoin now.", why=why, remedy=USE_REPAIR, code="REF-009")
    await chart.carry_out(Repair(cause_of(diagnosis, move), USE_REPAIR, REPAIR, move=move), run)
    for _, path in run.report.kept:
        run.user.tell(f"Its old data is in {path}")
