"""Keeps each plan of a repair to the cure: it applies no other edit, and changes no user."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from etcdpilot.clusterfile.settings import settings_of
from etcdpilot.model.advice import Remedy
from etcdpilot.model.plans.plans import Plan
from etcdpilot.observing.recorded_state import remember
from etcdpilot.planning.checks.applied_files import differences
from etcdpilot.planning.converge import side_effects
from etcdpilot.state.records import GENERATION
from etcdpilot.workflows.change.outdated_copies import is_tracked
from etcdpilot.workflows.change.planning_input import look, look_at_whole_cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.cluster_file import read_file


@dataclass
class OnlyCure:
    """Is the `limit` of one change. `by_hand` says how to make it without this limit."""

    by_hand: Remedy
    own_keys: set[str] | None = None  # what the repair itself edits

    async def __call__(self, context: ClusterContext, plan: Plan) -> Plan:
        file = context.wanted.file
        if plan.refusals or file is None or not context.identity.formed:
            return plan
        settings = settings_of(file.text) if is_tracked(context.wanted) else {}
        if self.own_keys is None and settings:  # its edit is not written before the first plan
            on_disk = read_file(Path(file.path))[0].file or file
            self.own_keys = {each.key for each in differences(settings_of(on_disk.text), settings)}
        generation = context.state.read(GENERATION)
        applied = generation.file if generation and settings else None
        edits = differences(applied.settings, settings) if applied else ()
        changes_access = any(side_effects.changes_access(each.step) for each in plan.steps)
        if not (edits or changes_access or (settings and not applied)):
            return plan
        inputs = await look(context, remember(context.state, context.identity))
        if settings and not applied:
            edits = tuple(side_effects.edits_without_record(inputs))
        edits = tuple(each for each in edits if each.key not in (self.own_keys or ()))
        if needless := side_effects.needless_edits(edits, applied, inputs):
            context.waiting = context.waiting or plan  # so the file is not recorded as applied
            if side_effects.applies_any(plan, needless, inputs):
                return replace(plan, refusals=(side_effects.edit_refusal(edits, self.by_hand),))
        if changes_access:
            inputs = await look_at_whole_cluster(context)
        return side_effects.without_user_changes(plan, inputs, self.by_hand)
