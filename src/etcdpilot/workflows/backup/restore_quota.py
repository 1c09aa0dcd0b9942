"""Raises the quota together with a restore whose data would not fit.

Such a cluster would refuse all writes. In an outage, nobody can apply a higher quota beforehand.
"""

from copy import replace
from functools import partial

from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import DATABASE_FULL
from etcdpilot.model.etcd.space import MIB, QUOTA_OPTION, is_full
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.database_room import roomy_quota
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.workflows.change.change_interface import Change, CurrentFile, NeedsEdit
from etcdpilot.workflows.change.purposes import PendingEdits
from etcdpilot.workflows.change.restore_edits import higher_quota, smallest_quota
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.cluster_file import read_file


def require_quota(plan: Plan, source: RestoreSource) -> None:
    """Raise NeedsEdit if nothing but a small quota refuses the plan of a restore."""
    if [refusal.code for refusal in plan.refusals] == [DATABASE_FULL]:
        raise NeedsEdit(plan.refusals[0], partial(with_higher_quota, source))


def with_higher_quota(source: RestoreSource, change: Change) -> Change:
    """Return a restore that takes a pending edit of the quota, or else makes one and shows it."""
    needed, shown = source.needed_quota, list[Remedy]()

    async def applies(pending: PendingEdits) -> list[SettingChange]:
        return [*await change.applies(pending), *higher_quota(pending, needed)]

    async def edit(file: CurrentFile) -> str:
        from etcdpilot.clusterfile.edit import remove_option, set_option

        text = await change.edit(file) if change.edit else file.text
        if not is_editable(file.wanted) or not is_full(needed, smallest_quota(file.wanted)):
            return text
        written, _ = read_file(file.path)  # a repair leaves out the quota that is pending there
        highest = max(member.quota for member in (*file.wanted.members, *written.members))
        quota = f"{max(roomy_quota(needed), -(-highest // MIB))}MiB"
        shown[:] = [
            Remedy(
                f"The data of {source.name} does not fit into the quota. So this also edits the cluster file:",
                f"  + etcd.options.{QUOTA_OPTION}: {quota}",
            )
        ]
        return set_option(
            remove_option(text, QUOTA_OPTION, file.place), QUOTA_OPTION, quota, file.place
        )

    async def limit(context: ClusterContext, plan: Plan) -> Plan:
        return await change.limit(context, replace(plan, warnings=(*plan.warnings, *shown)))

    return replace(change, applies=applies, edit=edit, limit=limit)


def is_editable(wanted: ClusterSpec) -> bool:
    """Tell whether the members get their options from a file that etcdpilot may write."""
    return not (wanted.is_from_resource or wanted.abilities.follows_manager)
