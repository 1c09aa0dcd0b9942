"""Refuses a join, or the removal of a serving member, unless the voters' keys allow it.

This is the part of the gate that rests on a complete comparison. `model/plans/agreement.py` has the
rule for joins, which the promotion applies again.
"""

from copy import replace

from etcdpilot.diagnosing.database.data_rules import choosing_a_side
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import DIFFERENT_DATA
from etcdpilot.model.consent import Consent
from etcdpilot.model.etcd.comparison import Difference, Digests
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.agreement import ComparedVoters, Voters, own_failures, unread_refusal
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.histories import differences_in
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.observing.members.voter_keys import ask_members
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.planning.checks.general_checks import preceded_by
from etcdpilot.workflows.change.comparison_timing import promoted_by
from etcdpilot.workflows.context.cluster_context import ClusterContext


async def with_voters_agreeing(
    plan: Plan,
    affected: AffectedMembers,
    evidence: ClusterEvidence,
    context: ClusterContext,
    consent: Consent,
) -> tuple[Plan, ComparedVoters | None]:
    """Refuse a join unless the voters that stay have the same keys. Also return their digests.

    Once the user has chosen the majority's data, a voter that differs does not stay: the repair
    replaces it next. Otherwise two such voters would block each other's replacement.
    """
    voters = voters_in(plan, affected, evidence)
    waits_for_promotion = affected.starting or affected.filled <= promoted_by(plan)
    if waits_for_promotion and not voters.answering:  # only the promotion can compare them
        return plan, None

    # 1. Differences. Without a majority, the plan was refused already.
    differences = list(differences_in(evidence))
    outliers = frozenset(name for each in differences for name in each.outliers)
    outvoted = outliers & voters.staying
    if outvoted and not (consent.keeps and outliers.isdisjoint(consent.keeps)):
        return plan.refused(difference_refusal(differences[0], outvoted, evidence)), None
    voters = replace(voters, leaving=voters.leaving | outvoted)
    if voters.leader in outliers:  # it hands over first
        voters = replace(voters, leader="")

    # 2. A member that differs or fails may have cut the comparison of the others short.
    digests: Digests = {member.name: member.hash for member in evidence.members}
    if differences or voters.unread(digests):
        ignored = outliers | affected.removed_first
        asked = await ask_members(context.connection, context.wanted.roster, ignored)
        voters = replace(asked.voters, leaving=voters.leaving)
        digests = await asked.digests_without(())
        if difference := voters.difference(digests):
            return plan.refused(difference_refusal(difference, frozenset(), evidence)), None

    # 3. Keys that could not be read. A leader that leaves anyway need not be copied.
    unread = voters.unread(digests)
    successors = sorted(voters.staying & voters.answering - unread.keys())
    if voters.leader in unread and voters.leader not in voters.staying and successors:
        plan = preceded_by(plan, [MoveLeader(voters.leader, successors[0])])
        unread = replace(voters, leader="").unread(digests)
    if unread and not (affected.starting and voters.silent & unread.keys()):
        names = listed(tuple(sorted(affected.filled)))
        what = f"{names} cannot join, because the members could not be compared."
        down = frozenset(name for name in affected.removed if not plan.start.is_voting(name))
        voters = replace(voters, silent=voters.silent | down)
        return plan.refused(unread_refusal(what, unread, voters)), None
    return plan, ComparedVoters(digests, outvoted)


def with_last_copies_kept(
    plan: Plan, affected: AffectedMembers, evidence: ClusterEvidence, consent: Consent
) -> Plan:
    """Refuse to set a serving member's data aside, unless the data that stays is known to be right.

    It is if a member that stays has the same keys, if a majority contradicts the one that leaves,
    or if the user has chosen the data to keep.
    """
    leaving = serving_and_set_aside(plan, affected)
    if not leaving or consent.keeps:
        return plan
    for difference in differences_in(evidence):
        sides = (set(side) for side in difference.sides)
        if any(side <= leaving and not side <= set(difference.outliers) for side in sides):
            what = f"The members have different keys, and only {listed(tuple(sorted(leaving)))} may have the right ones."
            why = f"{difference.culprits}; {difference.text}."
            remedy = choosing_a_side(difference, evidence)
            facts = {"topic": Topic.HISTORY.value}
            return plan.refused(Refusal(what, why, remedy, DIFFERENT_DATA, facts=facts))

    staying = {name for name in plan.start.voters - affected.removed if plan.start.is_voting(name)}
    unread = own_failures({x.name: x.hash for x in evidence.members if x.name in staying})
    if staying and unread.keys() == staying and not affected.filled:
        what = f"{listed(tuple(sorted(leaving)))} cannot leave, because the members could not be compared."
        voters = Voters(frozenset(staying | leaving))
        return plan.refused(unread_refusal(what, unread, voters))
    return plan


def serving_and_set_aside(plan: Plan, affected: AffectedMembers) -> frozenset[str]:
    """Name the working voters that the plan removes, and whose data it sets aside."""
    renamed = set(map(plain_name, affected.set_aside))
    leaving = (name for name in affected.removed if plain_name(name) in renamed)
    return frozenset(name for name in leaving if plan.start.is_voting(name))


def voters_in(plan: Plan, affected: AffectedMembers, evidence: ClusterEvidence) -> Voters:
    """Describe the voters that are left when the first new member joins."""
    voters = plan.start.voters - affected.removed_first
    answering = frozenset(name for name in voters if plan.start.is_voting(name))
    followed = {
        member.status.value.leader
        for member in evidence.members
        if member.name in answering and isinstance(member.status, Known)
    }
    leaders = {each.name for each in evidence.members if each.entry and each.entry.id in followed}
    leader = min(leaders & voters, default="")
    return Voters(answering, voters - answering, affected.removed, leader)


def difference_refusal(
    difference: Difference, outliers: frozenset[str], evidence: ClusterEvidence
) -> Refusal:
    """Build the refusal of a join beside voters that differ. `outliers` would stay."""
    if evidence.can_choose_data or not outliers:
        remedy = Remedy("Repair that first:", Command("repair"))
    else:
        names = tuple(sorted(outliers))
        remedy = Remedy(
            f"Remove {listed(names)}, then run this again, and add new members afterwards:",
            *(Command("member remove {}", name) for name in names),
        )
    return Refusal(
        f"No member can join while the voters have different {difference.subject}.",
        f"{difference.culprits}; {difference.text}.",
        remedy,
        DIFFERENT_DATA,
        facts={"topic": Topic.HISTORY.value},
    )
