"""Looks at a cluster as it last ran, and keeps each plan of a repair to that goal."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace

from etcdpilot.clusterfile.settings import settings_of, with_settings
from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.repair_picture import Move
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.state.observation import Observation
from etcdpilot.planning.checks.applied_files import differences
from etcdpilot.planning.checks.data import (
    crashing_members,
    data_elsewhere,
    lost_data,
    of_other_clusters,
)
from etcdpilot.planning.converge import side_effects
from etcdpilot.planning.converge.members import voting
from etcdpilot.planning.repair.goal import (
    ADDRESS,
    BESIDE_MEMBERS,
    distrusted,
    goal_settings,
    raises_quota,
    unreached_settings,
    with_values,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import GENERATION
from etcdpilot.state.schedules import missing_schedules
from etcdpilot.workflows.change.outdated_copies import is_tracked
from etcdpilot.workflows.change.planning_input import look_at_whole_cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.cluster_file import interpret
from etcdpilot.workflows.context.selected_cluster import SelectedCluster


@dataclass(frozen=True)
class RepairGoal:
    cluster: SelectedCluster
    left: tuple[SettingChange, ...] = ()  # the edits of the cluster file that it leaves out
    inseparable: tuple[SettingChange, ...] = ()  # those whose former values are not recorded

    @property
    def basis(self) -> str | None:
        return self.cluster.wanted.file.text if self.cluster.wanted.file else None


def goal_of(
    cluster: SelectedCluster,
    state: StateFolder,
    inputs: PlanningInput,
    displaced: Collection[str],
    diagnosis: Diagnosis,
) -> RepairGoal:
    file, generation = cluster.wanted.file, state.read(GENERATION)
    if file is None or not is_tracked(cluster.wanted):
        return RepairGoal(cluster)
    if generation is None or generation.file is None:
        edits = unreached_settings(inputs)
        return RepairGoal(cluster, (), tuple(x for x in edits if not raises_quota(x, inputs)))
    present = settings_of(file.text)
    has_failed = is_change_at_fault(diagnosis, inputs)
    settings = goal_settings(present, generation.file, inputs, displaced, has_failed=has_failed)
    if settings == present:
        return RepairGoal(cluster)
    is_from_hosts = cluster.wanted.abilities.needs_host
    trusted = with_values(settings, distrusted(settings, present) if is_from_hosts else {})
    text, reached = with_settings(file.text, trusted), present
    with suppress(SpecError):  # a file or a release that it names may be gone
        if not (is_from_hosts and distrusted(settings_of(text), present)):
            cluster = replace(cluster, wanted=interpret(text, cluster.file)[0])
            reached = settings_of(text)
    kept = differences(settings, reached)
    kept = tuple(x for x in kept if x.after is not None or not x.key.startswith(BESIDE_MEMBERS))
    return RepairGoal(cluster, differences(reached, present), kept)


def is_change_at_fault(diagnosis: Diagnosis, inputs: PlanningInput) -> bool:
    """Tell whether etcd rejects an option, or a member with sound data fails during a rollout."""
    failed = failed_members(diagnosis.evidence)
    if any(each.fault is StartFault.OPTION for member in failed for each in member.faults):
        return True
    failing = crashing_members(inputs) | {each.name for each in failed if each.faults}
    failing -= {*lost_data(inputs), *(each.name for each in failed if each.is_spoiled)}
    return inputs.recorded.rollout is not None and bool(failing)


def displaced_members(goal: RepairGoal, diagnosis: Diagnosis, of_file: PlanningInput) -> set[str]:
    """Name the members whose data is at their new address in the file, and that cannot work at
    their old one. An empty host is never the cure: the old one may have the only copy.

    Once one has moved, a silent new host may have the data that its old address lacks.
    """
    assert diagnosis.inputs is not None
    ids = dict(of_file.recorded.member_ids)

    def with_own_data(observed: Observation) -> set[str]:
        return {x for x, host in observed.reachable.items() if host.data.member_id == ids.get(x)}

    moved = {found[1] for each in goal.left if (found := ADDRESS.fullmatch(each.key))}
    faults = ((x.name, each) for x in failed_members(diagnosis.evidence) for each in x.faults)
    unbound = {name for name, x in faults if x.fault in (StartFault.PORT, StartFault.OPTION)}
    staying = with_own_data(diagnosis.inputs.observed) - unbound
    staying |= set(map(plain_name, voting(diagnosis.inputs.observed)))
    # If the file also changes the data directory, the data was not read.
    unread = data_elsewhere(of_file.wanted, of_file.observed).keys() - of_other_clusters(of_file)
    displaced = (moved & (with_own_data(of_file.observed) | unread)) - staying
    silent = of_file.observed.unreachable.keys() & diagnosis.inputs.observed.reachable.keys()
    return displaced | ((moved & silent) - staying) if displaced else displaced


@dataclass(frozen=True)
class OnlyCure:
    """Is the `limit` of a change. `by_hand` says how to make it without this limit."""

    edits: tuple[SettingChange, ...]
    by_hand: Remedy
    move: Move
    seen: PlanningInput

    async def __call__(self, context: ClusterContext, plan: Plan) -> Plan:
        reminders = [each.warning for each in missing_schedules(context.wanted, context.state)]
        plan = replace(plan, warnings=tuple(x for x in plan.warnings if x not in reminders))
        if plan.refusals or not context.identity.formed:
            return plan
        if self.edits:
            context.waiting = context.waiting or plan  # so the file is not recorded as applied
            if side_effects.configures(plan):
                return replace(
                    plan, refusals=(side_effects.edit_refusal(self.edits, self.by_hand),)
                )
        if refusal := side_effects.unfinished_change(plan, self.seen, self.move):
            return replace(plan, refusals=(refusal,))
        if not any(side_effects.changes_access(each.step) for each in plan.steps):
            return plan
        inputs = await look_at_whole_cluster(context)
        return side_effects.without_user_changes(plan, inputs, self.by_hand)
