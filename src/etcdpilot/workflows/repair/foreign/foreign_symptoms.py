"""Collects the symptoms of members that somebody else runs."""

from collections.abc import Sequence
from copy import replace
from itertools import chain

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.failed_starts.data_remedies import is_dispensable
from etcdpilot.diagnosing.faults.matched_members import MatchedMember
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.model.code_names import OUTDATED_PEER_URL
from etcdpilot.model.edits import EditTarget
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import at_stake
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms
from etcdpilot.workflows.repair.interface import Attempts
from etcdpilot.workflows.repair.symptoms import cluster_symptoms, member_symptoms

MOVED = (OUTDATED_PEER_URL, CLUSTER)  # their data has addresses at which they find no quorum


def foreign_symptoms(
    diagnosis: Diagnosis, members: Sequence[MatchedMember], attempts: Attempts
) -> ClusterSymptoms:
    """Collect the symptoms of a cluster without a cluster file, for the classifier.

    The member list is that of one history, so the members of the other histories are added.
    """
    evidence = diagnosis.evidence
    listed = (foreign_member(member, diagnosis, attempts) for member in members)
    cluster = cluster_symptoms(diagnosis, listed)
    unlisted = set(chain.from_iterable(cluster.histories)) - {member.name for member in members}
    rivals = (
        MemberSymptoms(name, Seat.OUT, works=True, is_unread=True) for name in sorted(unlisted)
    )
    places = (copy.place for copy in at_stake(evidence.copies) if copy.place)
    faults = chain.from_iterable(member.failed.faults for member in members if member.failed)
    return replace(
        cluster,
        members=(*cluster.members, *rivals),
        can_replace_hosts=evidence.manager.allows_repair,
        at_stake=tuple(name_of(target_of(each), members) for each in places),
        has_moved=any((finding.rule, finding.where) == MOVED for finding in diagnosis.findings),
        has_fault_outside_data=any(not each.fault.spoils_data for each in faults),
    )


def foreign_member(
    matched: MatchedMember, diagnosis: Diagnosis, attempts: Attempts
) -> MemberSymptoms:
    """Collect the symptoms of one member that somebody else runs."""
    member, place = member_symptoms(matched, diagnosis, attempts), matched.installed
    member = replace(member, is_unread=place is None)
    if matched.failed is None:
        return replace(member, is_unexamined=True, is_contained=False)
    # A move can name members whose start was only a guess, and was left out.
    made = chain.from_iterable(repair.member_edits for *_, repair in attempts.made)
    was_edited = any(place and each.target.is_for(place) for each in made)
    # A learner has acknowledged no write, and the way back of a removed member asks anyway.
    is_doubtful = matched.seat is Seat.VOTER and not is_dispensable(
        matched.failed, diagnosis.evidence
    )
    return replace(
        member,
        is_ruled_out=any(
            finding.facts.about(place).rules_out_data for finding in diagnosis.findings
        ),
        may_have_own_writes=is_doubtful,
        was_started=member.was_started and was_edited,
        has_rejoined=member.has_rejoined and was_edited,
    )


def name_of(target: EditTarget, members: Sequence[MatchedMember]) -> str:
    """Return the name that the target of an edit has in the picture. Its files may have another.

    If it is none of these `members`, return the target's own name.
    """
    same = (
        member.name for member in members if member.installed and target.is_for(member.installed)
    )
    return next(same, target.name)
