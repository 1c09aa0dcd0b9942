"""Reads from a diagnosis the symptoms that are the same on all platforms."""

from collections.abc import Iterable

from etcdpilot.diagnosing.faults.matched_members import MatchedMember
from etcdpilot.diagnosing.faults.start_faults import FailedMember, failed_members, is_full
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.repair_picture import Cure, Seat
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import active_alarms
from etcdpilot.model.reports.histories import sides_of
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import Probe, StartFault
from etcdpilot.planning.repair.faults import WITHOUT_CAUSE, denials_in, faults_in
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms
from etcdpilot.workflows.repair.interface import Attempts


def cluster_symptoms(diagnosis: Diagnosis, members: Iterable[MemberSymptoms]) -> ClusterSymptoms:
    """Collect the symptoms of the whole cluster from a diagnosis: quorum, histories and alarms."""
    faults = faults_in(diagnosis)
    alarms = {alarm.type for alarm in active_alarms(diagnosis.evidence)}
    histories = []
    for history in sides_of(diagnosis.evidence):
        histories.append(tuple(copy.name for copy in history))
    return ClusterSymptoms(
        tuple(members),
        diagnosis.quorum.holds,
        histories=tuple(histories),
        is_expired=any(map(is_blocking, faults)),
        is_full=AlarmType.NOSPACE in alarms,
        is_corrupt=AlarmType.CORRUPT in alarms,
        has_errors=bool(faults or denials_in(diagnosis)),
    )


def member_symptoms(
    member: MatchedMember, diagnosis: Diagnosis, attempts: Attempts
) -> MemberSymptoms:
    """Collect the symptoms of one member from a diagnosis, and from this run's attempts."""
    name, failed, faults = member.name, member.failed, faults_in(diagnosis)
    has_cause = any(
        name in each.where.split() and each.rule not in WITHOUT_CAUSE for each in faults
    )
    copies = (copy for copy in diagnosis.evidence.copies if copy.name == name)
    seat = member.seat
    if seat is Seat.VOTER and failed and failed.data.learner_ids and not diagnosis.quorum.holds:
        examined = (each.data for each in failed_members(diagnosis.evidence))
        seat = Seat.LEARNER if failed.data.is_learner_by(examined) else seat
    works = bool(member.standing.works) and member.seat is not Seat.OUT
    failed_probes = failed.examination.failed_probes if failed else frozenset()
    # What its last start has shown counts until its host and its log can be read again.
    has_shown_damage = name in attempts.spoiled and not works and bool(failed_probes - {Probe.DATA})
    return MemberSymptoms(
        name,
        seat,
        member.standing,
        works=works,
        failed_probes=failed_probes,
        is_unmounted=bool(failed and failed.examination.unmounted),
        blocks_rejoin=bool(failed and blocks_rejoin(failed)),
        is_spoiled=has_shown_damage or bool(failed and failed.is_spoiled),
        is_empty=bool(failed and failed.is_empty),
        is_contained=any(copy.fate is Relation.CONTAINS for copy in copies),
        has_cause=has_cause or any(map(is_blocking, faults)),
        was_started=name in attempts.treated(Cure.START),
        was_removed=name in attempts.treated(Cure.REMOVE),
        has_rejoined=name in attempts.treated(Cure.REJOIN),
    )


def blocks_rejoin(member: FailedMember) -> bool:
    """Tell whether an empty member could not start on this host either.

    That is so if its disk is full or read-only, it cannot bind a port, or its data is locked.
    """
    faults, evidence = {each.fault for each in member.faults}, member.examination
    lacks_room = StartFault.DISK_FULL in faults and is_full(evidence)
    return bool(
        lacks_room or evidence.is_read_only or faults & {StartFault.PORT, StartFault.LOCKED}
    )
