"""The task `repair` of the maintenance: the next step of `doctor`, as far as the policy permits."""

from copy import replace

from etcdpilot.diagnosing.cluster_state import metrics_of
from etcdpilot.diagnosing.summary.status_view import status_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, HostFailed, LeftUnhealthy, NotInCharge
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.next_step import USE_REPAIR, is_repairable
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.upkeep_tasks import (
    NOTHING_CHECKED,
    Outcome,
    SkippedCheck,
    Task,
    TaskResult,
    Trouble,
)
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import Action, AutomaticChange, ChangeHistory
from etcdpilot.planning.repair.policy import automatic_change, changes_to_make, free_spares, move_of
from etcdpilot.state.upkeep_notes import HISTORY, drop_proposal, read_proposals
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.context.cluster_context import with_retired
from etcdpilot.workflows.doctor.diagnose import diagnose, needs_hosts
from etcdpilot.workflows.repair.advised_step import with_next_step
from etcdpilot.workflows.upkeep.unattended import (
    MaintainedCluster,
    Postponed,
    Proposed,
    SpareUnusable,
    change_unattended,
)


async def repair_problems(cluster: MaintainedCluster) -> TaskResult:
    """Finish an interrupted replacement, and make, delay or propose the next repair."""
    diagnosis, due = await next_repair(cluster)
    history, has_quorum = note_problem(cluster, due), diagnosis.quorum.holds
    done, waiting, troubles = [], [], []
    unchecked = [] if has_quorum else [NOTHING_CHECKED]
    wanted = cluster.wanted
    if not wanted.abilities.retires_in_file:
        wanted = with_retired(wanted, cluster.state)
    for change, reason in changes_to_make(wanted, cluster.policy, history, cluster.now()):
        if reason:
            waiting.append(reason)
            unchecked.append(SkippedCheck(change.key))
            continue
        try:
            done += await repair(cluster, change)
        except NotInCharge:
            raise
        except Proposed as error:
            done.append(error.what)
        except (Busy, Postponed) as error:
            waiting.append(error.what)
            unchecked.append(SkippedCheck(change.key))
        except EtcdpilotError as error:
            troubles.append(Trouble.of_error(change.key, error))
    if not (has_quorum or done or diagnosis.change):
        outage = LeftUnhealthy("No quorum is seen from here.", remedy=USE_REPAIR)
        troubles.append(Trouble.of_error("quorum", outage))
    text = "; ".join([*done, *waiting, *(each.what for each in troubles)])
    if not text:
        is_left = is_repairable(diagnosis.next_step)
        text = "the next repair is left to a person" if is_left else "nothing to repair"
    if troubles:
        return TaskResult(Task.REPAIR, Outcome.FAILED, text, tuple(troubles), tuple(unchecked))
    outcome = Outcome.WAITING if waiting else Outcome.DONE
    return TaskResult(Task.REPAIR, outcome, text, unchecked=tuple(unchecked))


async def next_repair(cluster: MaintainedCluster) -> tuple[Diagnosis, AutomaticChange | None]:
    """Diagnose the cluster as it was last applied. Also return what the policy makes of its step.

    No host is asked unless a glance finds a fault, or leaves a doubt.
    """
    applied = cluster.without_edits()
    async with applied.opened() as context:
        glance = await diagnose(context, Depth.GLANCE)
        if not (glance.is_bad or needs_hosts(glance, status_of(glance))):
            return glance, None
        diagnosis = await diagnose(context, Depth.HOSTS, glance, effort=Effort.NONE)
        diagnosis = await with_next_step(applied.chosen, context, diagnosis)
        move = move_of(diagnosis.next_step)
        if move is None:
            return diagnosis, None
        inputs = diagnosis.inputs or await planning_input.look(context)
    change = automatic_change(move, inputs, unconnected_ids(diagnosis.evidence))
    moved = moved_members(applied.wanted, cluster.wanted)
    if change and change.action is Action.REPLACE and change.member in moved:
        return diagnosis, None
    return diagnosis, change


def unconnected_ids(evidence: ClusterEvidence) -> set[int]:
    """Return the IDs of the members to which the others' metrics show no connection."""
    if not metrics_of(evidence):
        return set()
    return {x.entry.id for x in evidence.members if x.entry and not x.signs.is_connected}


def note_problem(cluster: MaintainedCluster, due: AutomaticChange | None) -> ChangeHistory:
    """Record since when this change is due, and drop the proposals of other repairs."""
    now, found = cluster.now(), [due] if due else []
    history = cluster.state.read(HISTORY).recent(now).with_problems(found, now)
    cluster.state.note(HISTORY, history)
    keys = {change.key for change in found}
    for proposal in read_proposals(cluster.state):
        if proposal.change.action.is_repair and proposal.change.key not in keys:
            drop_proposal(cluster.state, proposal.change.key)
    return history


def moved_members(applied: ClusterSpec, edited: ClusterSpec) -> set[str]:
    """Name those that a pending edit moves or removes. A replacement would overwrite that edit."""
    hosts = {member.name: member.host for member in edited.members}
    return {member.name for member in applied.members if hosts.get(member.name) != member.host}


async def repair(cluster: MaintainedCluster, change: AutomaticChange) -> list[str]:
    """Make a change, and return its steps. A member gets the first spare host that is usable."""
    if change.action is not Action.REPLACE or change.host:
        return (await change_unattended(cluster, change))[1]
    missing = HostFailed(
        change.member,
        f"{change.title}. No spare host is left.",
        remedy=Remedy(
            "Add one to upkeep.spare in the cluster file. Or, if the old host is gone for good:",
            Command("repair --lost {} --new-host HOST", change.member),
        ),
    )
    free_now = free_spares(cluster.without_edits().wanted, cluster.policy)
    for host in free_spares(cluster.wanted, cluster.policy):
        if host not in free_now:
            continue
        try:
            return (await change_unattended(cluster, replace(change, host=host)))[1]
        except SpareUnusable as error:
            missing = error
    raise missing
