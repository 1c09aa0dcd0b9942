"""Lets `apply` regain a lost quorum with the settings that last ran, before it tries new ones.

Stopped members start together, so a wrong setting would reach them all, and nothing could roll it
back. With a quorum, they get it one at a time.
"""

from copy import replace

from etcdpilot.clusterfile.written_settings import settings_of
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.planning.checks.outdated import differences, is_tunable
from etcdpilot.planning.commands.up_plan import start_before_edits
from etcdpilot.planning.converge.side_effects import configures
from etcdpilot.workflows.change.applied_retention import recorded_file
from etcdpilot.workflows.context.cluster_context import ClusterContext

FORMER_START = "former start"


def after_former_start(context: ClusterContext, inputs: PlanningInput, whole: Plan) -> Plan:
    """Return a start with the former settings, if the `whole` plan would start with untried ones.

    If that start has failed, the edit may be the cure, and the whole plan is returned.
    """
    if FORMER_START in context.waived:
        return whole
    if whole.refusals or context.repair_id or not configures(whole):
        return whole
    starting = start_before_edits(inputs) if has_untried_settings(context) else None
    if starting is None:
        return whole
    return replace(starting, precaution=FORMER_START)


def has_untried_settings(context: ClusterContext) -> bool:
    """Tell whether the cluster file has settings that no complete change has given to etcd."""
    applied, file = recorded_file(context.wanted, context.state), context.wanted.file
    if applied is None or file is None:
        return False
    edits = (*differences(applied.settings, settings_of(file.text)), *applied.unfinished)
    return any(is_tunable(edit.key) for edit in edits)
