"""The task `repair` of the automatic maintenance."""

from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, HostFailed, LeftUnhealthy, NotInCharge
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.reports.maintenance import (
    NOTHING_CHECKED,
    Outcome,
    SkippedCheck,
    Task,
    TaskResult,
    Trouble,
)
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import Action, AutomaticChange, ChangeHistory
from etcdpilot.observing.members.member_pages import others_reach
from etcdpilot.planning.commands.repairs import changes_to_make, find_problems, free_spares
from etcdpilot.state.stopped_members import recorded_stops
from etcdpilot.state.upkeep import HISTORY, drop_proposal, read_proposals
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.context.cluster_context import with_retired
from etcdpilot.workflows.upkeep.unattended import (
    MaintainedCluster,
    Postponed,
    Proposed,
    SpareUnusable,
    change_unattended,
)


async def repair_problems(cluster: MaintainedCluster) -> TaskResult:
    """One after the other. Each is planned again from the state after the one before."""
    history, has_quorum = await look_for_problems(cluster)
    done, waiting, troubles = [], [], []
    unchecked = [] if has_quorum else [NOTHING_CHECKED]
    used: set[str] = set()  # spare hosts that this run gives to members
    wanted = cluster.wanted
    if not wanted.abilities.retires_in_file:
        wanted = with_retired(wanted, cluster.state)
    for change, reason in changes_to_make(wanted, cluster.policy, history, cluster.now()):
        if reason:
            waiting.append(reason)
            unchecked.append(SkippedCheck(change.key))
            continue
        try:
            done += await repair(cluster, change, used)
        except NotInCharge:
            raise
        except Proposed as error:
            done.append(error.what)
        except (Busy, Postponed) as error:
            waiting.append(error.what)
            unchecked.append(SkippedCheck(change.key))
        except EtcdpilotError as error:
            troubles.append(Trouble.of_error(change.key, error))
    if not (has_quorum or done):
        outage = LeftUnhealthy("No quorum is seen from here.", remedy=USE_REPAIR)
        troubles.append(Trouble.of_error("quorum", outage))
    text = "; ".join([*done, *waiting, *(each.what for each in troubles)]) or "nothing to repair"
    if troubles:
        return TaskResult(Task.REPAIR, Outcome.FAILED, text, tuple(troubles), tuple(unchecked))
    outcome = Outcome.WAITING if waiting else Outcome.DONE
    return TaskResult(Task.REPAIR, outcome, text, unchecked=tuple(unchecked))


async def look_for_problems(cluster: MaintainedCluster) -> tuple[ChangeHistory, bool]:
    """Record what is wrong now, and drop outdated proposals. Also tell if there is a quorum."""
    applied = cluster.without_edits()
    moved = moved_members(applied.wanted, cluster.wanted)
    async with applied.opened() as context:
        inputs = await planning_input.look(context)
        found = [
            problem
            for problem in find_problems(inputs)
            if problem.member not in dict(recorded_stops(context.state))
            if problem.action is not Action.REPLACE or problem.member not in moved
            if problem.action is not Action.REPLACE
            or not await others_reach(context.connection, problem.member, problem.member_id)
        ]
    now = cluster.now()
    history = cluster.state.read(HISTORY).recent(now).with_problems(found, now)
    cluster.state.note(HISTORY, history)
    keys = {change.key for change in found}
    for proposal in read_proposals(cluster.state):
        if proposal.change.action.is_repair and proposal.change.key not in keys:
            drop_proposal(cluster.state, proposal.change.key)
    return history, inputs.observed.membership.quorum.holds


def moved_members(applied: ClusterSpec, edited: ClusterSpec) -> set[str]:
    """Name those that a pending edit moves or removes. A replacement would overwrite that edit."""
    hosts = {member.name: member.host for member in edited.members}
    return {member.name for member in applied.members if hosts.get(member.name) != member.host}


async def repair(cluster: MaintainedCluster, change: AutomaticChange, used: set[str]) -> list[str]:
    """The steps. A member is replaced with the first spare host that can be reached. Adds this host
    to `used`, also if the change is only proposed."""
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
        if host in used or host not in free_now:
            continue
        try:
            _, steps = await change_unattended(cluster, replace(change, host=host))
        except SpareUnusable as error:
            missing = error
        except Proposed:
            used.add(host)
            raise
        else:
            used.add(host)
            return steps
    raise missing
