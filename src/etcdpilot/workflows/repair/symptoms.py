"""Reads from a diagnosis the symptoms that are the same on all platforms."""

from collections.abc import Iterable

from etcdpilot.applying.ca_signer import SET_SIGNER_BACK, SignerChanged
from etcdpilot.diagnosing.database.data import active_alarms
from etcdpilot.diagnosing.database.histories import sides_of
from etcdpilot.diagnosing.faults.matched_members import MatchedMember
from etcdpilot.diagnosing.faults.start_faults import FailedMember, failed_members, is_full
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import (
    CORRUPT_ALARM,
    CRASH_LOOP,
    DATABASE_FULL,
    DATABASE_NEARLY_FULL,
    DISK_FAULT,
    MEMBER_DOWN,
    NEVER_STARTED,
    NO_LEADER,
    OLD_MEMBERS_RETURNED,
    POD_CRASH_LOOP,
    STUCK_LEARNER,
    UNKNOWN_CRASH,
)
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.next_step import ManualTask
from etcdpilot.model.repair_picture import Cure, Move, Seat
from etcdpilot.model.reports.certificate_rows import ISSUED, is_blocking
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import Probe, StartFault
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms
from etcdpilot.workflows.repair.interface import Attempts

FULL = (DATABASE_FULL, DATABASE_NEARLY_FULL)
# These say that a member fails, and not why.
WITHOUT_CAUSE = (
    MEMBER_DOWN,
    NEVER_STARTED,
    STUCK_LEARNER,
    NO_LEADER,
    UNKNOWN_CRASH,
    CRASH_LOOP,
    POD_CRASH_LOOP,
)
CAUSES = {
    Cure.FREE_SPACE: FULL,
    Cure.DISARM: (CORRUPT_ALARM,),
    Cure.SET_ASIDE: (OLD_MEMBERS_RETURNED,),
}
INTERRUPTED = Finding("TOOL-001", Severity.ERROR, "cluster", "A repair was interrupted.")


def faults_in(diagnosis: Diagnosis) -> list[Finding]:
    """Return the errors and critical findings that a repair may cure, or must wait for.

    Those that remain although members work, such as a closed client port, are left out.
    """
    return [
        finding
        for finding in diagnosis.findings
        if finding.severity.is_bad and not is_beside_members(finding)
    ]


def denials_in(diagnosis: Diagnosis) -> list[Finding]:
    """Return the errors that remain although members work, such as a closed client port.

    A person cures them.
    """
    return [
        finding
        for finding in diagnosis.findings
        if finding.severity.is_bad and is_beside_members(finding)
    ]


def is_beside_members(finding: Finding) -> bool:
    """Tell whether a finding is about something other than a failing member.

    That is so if it denies a health question although members work, or is about certificates issued
    to clients.
    """
    return finding.denies is not None or finding.where == ISSUED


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


def blocking_disk_fault(diagnosis: Diagnosis) -> Finding | None:
    """Return the finding about a running member whose data no repair can judge, if there is one.

    Either it runs on the directory below an unmounted disk, and serves the wrong data. Or only its
    process has its data, and it refuses us.
    """
    faults = [finding for finding in diagnosis.findings if finding.rule == DISK_FAULT]
    for member in failed_members(diagnosis.evidence):
        if faults and (member.hides_only_copy or (member.works and member.examination.unmounted)):
            return next((each for each in faults if each.where == member.name), faults[0])
    return None


def cause_of(diagnosis: Diagnosis, move: Move) -> Finding:
    """Return the finding to show as the reason for a move.

    An error that this cure is for comes first, such as an alarm, and then one of the move's
    members. Any error will do without a quorum, or for a move without members. A member without any
    finding gets one that says it does not vote. The last resort says that a repair was interrupted.
    """
    faults = faults_in(diagnosis)
    rules = CAUSES.get(move.cure, ())
    causes = [
        each
        for each in faults
        if each.rule in rules or (move.cure is Cure.RENEW and is_blocking(each))
    ]
    causes += (each for each in faults if each.where in move.members)
    if not diagnosis.quorum.holds or not move.members:
        causes += (*faults, *denials_in(diagnosis))
    causes += (
        finding
        for finding in diagnosis.findings
        if finding.where in move.members and finding.rule in WITHOUT_CAUSE
    )
    absent = (
        Finding.error("CLU-004", member, "The member does not vote.", "", "")
        for member in move.members
    )
    return next(iter((*causes, *absent)), INTERRUPTED)


def task_for(cause: Finding, error: EtcdpilotError) -> ManualTask:
    """Turn the error that has stopped a repair into a task for a person, with its advice."""
    # The other way out of a changed signer is a rotation, which needs a healthy cluster.
    advice = SET_SIGNER_BACK if isinstance(error, SignerChanged) else error.advice
    return ManualTask(cause, Remedy(error.what, error.why, advice), dict(error.facts))
