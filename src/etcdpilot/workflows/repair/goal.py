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
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.planning.checks.applied_files import differences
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
    displaced: Collection[str] = (),
) -> RepairGoal:
    file, generation = cluster.wanted.file, state.read(GENERATION)
    if file is None or not is_tracked(cluster.wanted):
        return RepairGoal(cluster)
    if generation is None or generation.file is None:
        edits = unreached_settings(inputs)
        return RepairGoal(cluster, (), tuple(x for x in edits if not raises_quota(x, inputs)))
    present = settings_of(file.text)
    settings = goal_settings(present, generation.file, inputs, displaced)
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


def displaced_members(goal: RepairGoal, diagnosis: Diagnosis) -> set[str]:
    """Name the members that have a new address in the file, and cannot work at their old one."""
    assert diagnosis.inputs is not None
    observed = diagnosis.inputs.observed
    moved = {found[1] for each in goal.left if (found := ADDRESS.fullmatch(each.key))}
    stopped = {x for x, on in observed.reachable.items() if on.data.has_member and not on.is_up}
    stopped -= {each.name for each in failed_members(diagnosis.evidence) if each.faults}
    return moved - stopped - set(map(plain_name, voting(observed)))


@dataclass(frozen=True)
class OnlyCure:
    """Is the `limit` of a change. `by_hand` says how to make it without this limit."""

    edits: tuple[SettingChange, ...]
    by_hand: Remedy
    move: Move
    seen: PlanningInput

    async def __call__(self, context: ClusterContext, plan: Plan) -> Plan:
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
