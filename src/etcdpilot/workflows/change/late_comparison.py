"""Decides whether the keys of the voters may be compared while a learner fills, instead of before.

The comparison keeps a joining member from voting for wrong data, and keeps the right data from
being given up for it. A learner does not vote. So if the plan gives up no data, only the promotion
has to wait. `applying/late_comparison.py` then compares.
"""

from collections.abc import Sequence

from etcdpilot.model.etcd.comparison import Effort, is_quick_to_hash
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import AddLearner, PromoteLearner
from etcdpilot.observing.members.member_status import ask_only
from etcdpilot.planning.checks.copies import AffectedMembers, is_among
from etcdpilot.workflows.context.cluster_context import ClusterContext


def promoted_by(plan: Plan) -> set[str]:
    """Name the learners that the plan promotes."""
    return {each.step.member for each in plan.steps if isinstance(each.step, PromoteLearner)}


def may_compare_late(plan: Plan, affected: AffectedMembers, effort: Effort) -> bool:
    """Tell whether a complete comparison is wanted, and all who join begin as learners."""
    only_learners_join = affected.filled <= promoted_by(plan) and not affected.starting
    return effort is Effort.COMPLETE and bool(affected.filled) and only_learners_join


def promotes_earlier_learner(plan: Plan) -> bool:
    """Tell whether the plan promotes a learner that it does not add itself.

    An interrupted repair may have added that one without a comparison, so any command must compare.
    """
    added = {each.step.member for each in plan.steps if isinstance(each.step, AddLearner)}
    return bool(promoted_by(plan) - added)


async def large_voters(plan: Plan, context: ClusterContext) -> tuple[str, ...]:
    """Name the working voters if their databases are large, and etcdpilot runs them on hosts."""
    abilities = context.wanted.abilities
    if not (context.wanted.has_hosts and abilities.has_shell) or abilities.follows_manager:
        return ()
    working = (
        name for name in plan.start.voters if plan.start.state_of(name) is MemberState.VOTING
    )
    statuses = (await ask_only(context.connection, tuple(sorted(working)))).answers
    is_large = not all(map(is_quick_to_hash, statuses.values()))
    return tuple(sorted(statuses)) if is_large and len(statuses) > 1 else ()


def gives_up_no_write(affected: AffectedMembers, copies: Sequence[DataCopy]) -> bool:
    """Tell whether the data of each member that leaves was read, and has no write."""
    for name in affected.set_aside | affected.removed:
        own = [copy for copy in copies if is_among(copy, (name,))]
        if not own or not all(copy.has_no_write for copy in own):
            return False
    return True
