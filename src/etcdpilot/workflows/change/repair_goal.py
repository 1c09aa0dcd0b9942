"""Looks at a cluster as it last ran, and keeps each plan of a repair to that goal."""

from collections.abc import Collection
from contextlib import suppress
from copy import replace
from dataclasses import dataclass

from etcdpilot.clusterfile.written_settings import settings_of, with_settings
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.repair_picture import Move
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.state.observation import Observation
from etcdpilot.planning.checks.data_checks import (
    crashing_members,
    data_elsewhere,
    lost_data,
    of_other_clusters,
)
from etcdpilot.planning.checks.outdated import differences
from etcdpilot.planning.converge import side_effects
from etcdpilot.planning.converge.member_changes import voting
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
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.cluster_file import interpret


@dataclass(frozen=True)
class RepairGoal:
    """Holds the cluster that a repair aims at: as it last ran, without unapplied edits."""

    cluster: Cluster
    left: tuple[SettingChange, ...] = ()  # the edits of the cluster file that it leaves out
    inseparable: tuple[SettingChange, ...] = ()  # those whose former values are not recorded

    @property
    def basis(self) -> str | None:
        """Return the text of the cluster file that the repair's plans use, or None without one."""
        return self.cluster.wanted.file.text if self.cluster.wanted.file else None


def goal_of(
    cluster: Cluster,
    state: StateFolder,
    inputs: PlanningInput,
    displaced: Collection[str],
    diagnosis: Diagnosis,
) -> RepairGoal:
    """Return the cluster to aim at: the settings that last ran, plus the edits that cure the fault.

    `displaced` names the members that can only work at their new addresses in the file. If the
    former settings are not recorded or cannot be used, the goal is the cluster file as it is.
    """
    file, generation = cluster.wanted.file, state.read(GENERATION)
    if file is None or not is_tracked(cluster.wanted):
        return RepairGoal(cluster)
    if generation is None or generation.file is None:
        edits = unreached_settings(inputs)
        return RepairGoal(
            cluster, (), tuple(edit for edit in edits if not raises_quota(edit, inputs))
        )
    present = settings_of(file.text)
    has_failed = is_change_at_fault(diagnosis, inputs)
    settings = goal_settings(present, generation.file, inputs, displaced, has_failed=has_failed)
    if settings == present:
        return RepairGoal(cluster)
    is_from_hosts = cluster.wanted.abilities.needs_host
    from_file = distrusted(settings, present) if is_from_hosts else {}
    trusted = with_values(settings, from_file)
    text, reached = with_settings(file.text, trusted), present
    with suppress(SpecError):  # a file or a release that it names may be gone
        if not (is_from_hosts and distrusted(settings_of(text), present)):
            cluster = replace(cluster, wanted=interpret(text, cluster.file)[0])
            reached = settings_of(text)
    kept = differences(settings, reached)
    kept = tuple(
        each for each in kept if each.after is not None or not each.key.startswith(BESIDE_MEMBERS)
    )
    return RepairGoal(cluster, differences(reached, present), kept)


def is_change_at_fault(diagnosis: Diagnosis, inputs: PlanningInput) -> bool:
    """Tell whether the last change of settings may be why members fail.

    That is so if etcd rejects an option, or a member with sound data fails during a rollout.
    """
    failed = failed_members(diagnosis.evidence)
    for member in failed:
        if any(each.fault is StartFault.OPTION for each in member.faults):
            return True
    failing = crashing_members(inputs) | {member.name for member in failed if member.faults}
    failing -= {*lost_data(inputs), *(member.name for member in failed if member.is_spoiled)}
    return inputs.recorded.rollout is not None and bool(failing)


def displaced_members(
    goal: RepairGoal, diagnosis: Diagnosis, inputs_of_file: PlanningInput
) -> set[str]:
    """Name the members that a repair must start at their new addresses in the cluster file.

    Their data is at the new address, and they cannot work at the old one. An empty host is never
    the cure: the old one may have the only copy. Once one has moved, others count too if their new
    host is silent, because it may have the data that their old address lacks.
    """
    assert diagnosis.inputs is not None
    ids = dict(inputs_of_file.recorded.member_ids)

    def with_own_data(observed: Observation) -> set[str]:
        """Name the members whose hosts have data with the member's recorded ID."""
        return {
            name
            for name, host in observed.reachable.items()
            if host.data.member_id == ids.get(name)
        }

    addresses = (ADDRESS.fullmatch(edit.key) for edit in goal.left)
    moved = {address[1] for address in addresses if address}
    unbound = set()  # they cannot listen at their old addresses
    for member in failed_members(diagnosis.evidence):
        if any(each.fault in (StartFault.PORT, StartFault.OPTION) for each in member.faults):
            unbound.add(member.name)
    staying = with_own_data(diagnosis.inputs.observed) - unbound
    staying |= set(map(plain_name, voting(diagnosis.inputs.observed)))
    # If the file also changes the data directory, the data was not read.
    unread = data_elsewhere(
        inputs_of_file.wanted, inputs_of_file.observed
    ).keys() - of_other_clusters(inputs_of_file)
    displaced = (moved & (with_own_data(inputs_of_file.observed) | unread)) - staying
    if not displaced:
        return displaced
    silent = inputs_of_file.observed.unreachable.keys() & diagnosis.inputs.observed.reachable.keys()
    return displaced | ((moved & silent) - staying)


@dataclass(frozen=True)
class OnlyCure:
    """Checks each plan of a repair, so that it does nothing beyond its move.

    It is the `limit` of a change. `by_hand` says how to make that change without this limit.
    """

    edits: tuple[SettingChange, ...]
    by_hand: Remedy
    move: Move
    chosen_from: PlanningInput  # the observation at which the move was chosen

    async def __call__(self, context: ClusterContext, plan: Plan) -> Plan:
        """Return the plan without changes of users, or refused if it would do more than the move.

        It must neither apply edits that the repair leaves out, nor finish another command's change.
        """
        reminders = [each.warning for each in missing_schedules(context.wanted, context.state)]
        plan = replace(
            plan, warnings=tuple(each for each in plan.warnings if each not in reminders)
        )
        if plan.refusals or not context.identity.formed:
            return plan
        if self.edits:
            plan = replace(plan, waiting=plan.waiting or plan)  # the file must not count as applied
            if side_effects.configures(plan):
                return plan.refused(side_effects.edit_refusal(self.edits, self.by_hand))
        if refusal := side_effects.unfinished_change(plan, self.chosen_from, self.move):
            return plan.refused(refusal)
        if not any(side_effects.changes_access(step) for step in plan.bare_steps):
            return plan
        inputs = await look_at_whole_cluster(context)
        shorter = side_effects.without_user_changes(plan, inputs, self.by_hand)
        return replace(shorter, clearance=plan.clearance, waiting=plan.waiting)
