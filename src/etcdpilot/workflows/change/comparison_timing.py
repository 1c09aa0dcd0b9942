"""Decides whether the keys of the voters may be compared while a learner fills, instead of before.

The comparison keeps a joining member from voting for wrong data, and keeps the right data from
being given up for it. A learner does not vote. So if the plan gives up no write and no vote, only
the promotion has to wait. `applying/late_comparison.py` then compares.
"""

from etcdpilot.model.etcd.comparison import is_quick_to_hash
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.copies import Copies, DataCopy
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.steps.member_steps import AddLearner, PromoteLearner
from etcdpilot.observing.members.member_status import ask_only
from etcdpilot.planning.checks.copy_checks import WORKING, AffectedMembers, is_among
from etcdpilot.workflows.context.cluster_context import ClusterContext


def promoted_by(plan: Plan) -> set[str]:
    """Name the learners that the plan promotes."""
    return {step.member for step in plan.steps_of(PromoteLearner)}


def added_by(plan: Plan) -> set[str]:
    """Name the learners that the plan adds."""
    return {step.member for step in plan.steps_of(AddLearner)}


def may_compare_late(plan: Plan, affected: AffectedMembers) -> bool:
    """Tell whether members join, and each waits for a `PromoteLearner`, now or in a later run.

    A container or a chart's pod does not: it may vote at once, or be promoted by its own script.
    """
    learners = promoted_by(plan) | added_by(plan)
    return bool(affected.filled) and affected.filled <= learners and not affected.starting


def promotes_earlier_learner(plan: Plan) -> bool:
    """Tell whether the plan promotes a learner that it does not add itself."""
    return bool(promoted_by(plan) - added_by(plan))


async def large_voters(plan: Plan, context: ClusterContext) -> tuple[str, ...]:
    """Name the working voters if their databases are too large for etcd's hash."""
    working = (name for name in plan.start.voters if plan.start.is_voting(name))
    statuses = (await ask_only(context.connection, tuple(sorted(working)))).answers
    is_large = not all(map(is_quick_to_hash, statuses.values()))
    return tuple(sorted(statuses)) if is_large and len(statuses) > 1 else ()


def gives_up_no_write(plan: Plan, affected: AffectedMembers, copies: Copies) -> bool:
    """Tell whether the data of each member that leaves was read, and has no write of its own."""
    for name in affected.set_aside | affected.removed:
        own = [copy for copy in copies if is_among(copy, (name,))]
        if not own:
            return False
        written = (copy for copy in own if not copy.has_no_write)
        if not all(is_of_failed_voter(copy, copies, plan, affected) for copy in written):
            return False
    return True


def is_of_failed_voter(
    copy: DataCopy, copies: Copies, plan: Plan, affected: AffectedMembers
) -> bool:
    """Tell whether this is sound data of a voter that is down, and the quorum has all its writes.

    A comparison of the voters does not read such data, so it can as well follow the renaming. The
    data of a learner that was removed because the voters differ does not count: with it, the next
    plan compares first, instead of filling another learner in vain.
    """
    down = [name for name in affected.removed if plan.start.state_of(name) not in WORKING]
    is_contained = copies.fate(copy) is Relation.CONTAINS and not copies.of(copy).missing_in
    return is_among(copy, down) and is_contained and not (copy.leader or copy.storage.is_damaged)
