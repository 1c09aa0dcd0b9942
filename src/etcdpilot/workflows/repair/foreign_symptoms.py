"""Collects the symptoms of members that somebody else runs."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.data_remedies import is_dispensable
from etcdpilot.diagnosing.matched_members import MatchedMember
from etcdpilot.diagnosing.option_edits import target_of
from etcdpilot.model.codes.names import OUTDATED_PEER_URL
from etcdpilot.model.edits import EditTarget
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import at_stake
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms
from etcdpilot.workflows.repair.interface import Attempts
from etcdpilot.workflows.repair.symptoms import cluster_symptoms, member_symptoms

MOVED = (OUTDATED_PEER_URL, CLUSTER)  # their data has addresses at which they find no quorum


def foreign_symptoms(
    diagnosis: Diagnosis, seen: Sequence[MatchedMember], attempts: Attempts
) -> ClusterSymptoms:
    """The member list is that of one history, so it may lack the members of the others."""
    evidence = diagnosis.evidence
    cluster = cluster_symptoms(diagnosis, (foreign_member(x, diagnosis, attempts) for x in seen))
    unlisted = {name for each in cluster.histories for name in each} - {x.name for x in seen}
    rivals = (MemberSymptoms(x, Seat.OUT, works=True, is_unread=True) for x in sorted(unlisted))
    places = (each.place for each in at_stake(evidence.copies) if each.place)
    faults = (fault for each in seen if each.failed for fault in each.failed.faults)
    return replace(
        cluster,
        members=(*cluster.members, *rivals),
        can_replace_hosts=evidence.manager.allows_repair,
        at_stake=tuple(name_of(target_of(each), seen) for each in places),
        has_moved=any((each.rule, each.where) == MOVED for each in diagnosis.findings),
        has_fault_outside_data=any(not each.fault.spoils_data for each in faults),
    )


def foreign_member(seen: MatchedMember, diagnosis: Diagnosis, attempts: Attempts) -> MemberSymptoms:
    member, place = member_symptoms(seen, diagnosis, attempts), seen.installed
    member = replace(member, is_unread=place is None)
    if seen.failed is None:
        return replace(member, is_unexamined=True, is_contained=False)
    # A move can name members whose start was only a guess, and was left out.
    made = (edit for *_, repair in attempts.made for edit in repair.member_edits)
    was_edited = any(place and each.target.is_for(place) for each in made)
    # A learner has acknowledged no write, and the way back of a removed member asks anyway.
    is_doubtful = seen.seat is Seat.VOTER and not is_dispensable(seen.failed, diagnosis.evidence)
    return replace(
        member,
        is_ruled_out=any(each.facts.about(place).rules_out_data for each in diagnosis.findings),
        may_have_own_writes=is_doubtful,
        was_started=member.was_started and was_edited,
        has_rejoined=member.has_rejoined and was_edited,
    )


def name_of(target: EditTarget, seen: Sequence[MatchedMember]) -> str:
    """Return the name that an installed member has in the picture. Its files may have another."""
    same = (each.name for each in seen if each.installed and target.is_for(each.installed))
    return next(same, target.name)
