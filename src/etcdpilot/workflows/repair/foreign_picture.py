"""Classifies the members that somebody else runs for the table."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.data_remedies import is_dispensable
from etcdpilot.diagnosing.member_pictures import SeenMember
from etcdpilot.model.advice import Advice
from etcdpilot.model.edits import MemberEdit, Rejoin, member_edits
from etcdpilot.model.repair_picture import (
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.workflows.repair.interface import Attempts
from etcdpilot.workflows.repair.symptoms import (
    blocks_rejoin,
    compared_data,
    idle_service,
    picture_with,
)

MOVED = ("CLU-028", CLUSTER)  # their data has addresses at which they find no quorum


def foreign_picture(
    diagnosis: Diagnosis, seen: Sequence[SeenMember], attempts: Attempts
) -> Picture:
    """The member list is that of one history, so it may lack the members of the others."""
    picture = picture_with(diagnosis, (foreign_member(x, diagnosis, attempts) for x in seen))
    unlisted = {name for each in picture.histories for name in each} - {x.name for x in seen}
    rivals = (
        MemberPicture(name, HostState.UP, ServiceState.WORKS, Data.UNKNOWN, Seat.OUT)
        for name in sorted(unlisted)
    )
    return replace(picture, members=(*picture.members, *rivals))


def foreign_member(seen: SeenMember, diagnosis: Diagnosis, attempts: Attempts) -> MemberPicture:
    member, failed, evidence = seen.picture, seen.failed, diagnosis.evidence
    edits = (edit for each in diagnosis.findings for edit in edits_for(seen, each.remedy))
    must_rejoin = diagnosis.quorum.holds and any(isinstance(each, Rejoin) for each in edits)
    if member.works and not must_rejoin:  # otherwise it works between its crashes
        return member._replace(data=Data.SOUND)
    if any((each.rule, each.where) == MOVED for each in diagnosis.findings):
        return member._replace(data=Data.UNUSABLE)
    if failed is None:
        # Without a quorum, the platform says when it is time to ask about unread hosts.
        is_gone = diagnosis.quorum.holds and seen.standing.is_gone and not seen.installed
        is_silent = is_gone and evidence.manager.allows_repair
        return member._replace(host=HostState.SILENT if is_silent else HostState.UP)
    if failed.seen.unmounted:
        return member._replace(service=ServiceState.STUCK)
    # A move can name members whose start was only a guess, and was left out.
    was_edited = any(edits_for(seen, repair.remedy) for *_, repair in attempts.made)
    own_attempts = attempts if was_edited else Attempts()
    service = idle_service(seen.name, seen.standing, diagnosis, own_attempts)
    if not (must_rejoin or failed.is_spoiled):
        return member._replace(service=service, data=compared_data(seen.name, evidence))
    if service is ServiceState.STUCK or blocks_rejoin(failed):
        return member._replace(service=ServiceState.STUCK, data=Data.UNUSABLE)
    if diagnosis.quorum.holds and seen.seat is Seat.VOTER and not is_dispensable(failed, evidence):
        return member._replace(service=ServiceState.FAILS, data=Data.UNKNOWN)
    return member._replace(service=service, data=Data.UNUSABLE)


def edits_for(member: SeenMember, advice: Advice) -> list[MemberEdit]:
    place = member.installed
    return [each for each in member_edits(advice) if place and each.target.is_for(place)]
