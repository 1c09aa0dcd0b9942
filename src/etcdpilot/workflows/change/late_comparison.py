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
from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.observing.members.member_status import ask_only
from etcdpilot.planning.checks.copies import AffectedMembers, is_among
from etcdpilot.workflows.context.cluster_context import ClusterContext


async def voters_to_compare_late(
    plan: Plan, affected: AffectedMembers, context: ClusterContext, effort: Effort
) -> tuple[str, ...]:
    """Name the working voters if their databases are large, and all who join begin as learners.

    Return none otherwise, where somebody else runs the members, and if the `effort` allows no
    comparison of large databases. A learner that is already there gets one with any effort: an
    interrupted repair may have added it without.
    """
    abilities = context.wanted.abilities
    if not (context.wanted.has_hosts and abilities.has_shell) or abilities.follows_manager:
        return ()
    promoted = {each.step.member for each in plan.steps if isinstance(each.step, PromoteLearner)}
    may_wait = effort is Effort.COMPLETE and not affected.starting and affected.filled <= promoted
    if not promoted or (affected.filled and not may_wait):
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
