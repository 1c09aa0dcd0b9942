"""Reads from a diagnosis the symptoms that are the same on all platforms."""

from collections.abc import Iterable

from etcdpilot.applying.ca_signer import SET_SIGNER_BACK, SignerChanged
from etcdpilot.diagnosing.data import active_alarms
from etcdpilot.diagnosing.histories import sides_of
from etcdpilot.diagnosing.matched_members import MatchedMember
from etcdpilot.diagnosing.start_faults import FailedMember, failed_members, is_full
from etcdpilot.model.advice import Remedy
from etcdpilot.model.codes.names import (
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
from etcdpilot.model.reports.starts import StartFault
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
    """Return the errors that a repair may cure, or must wait for."""
    return [
        each for each in diagnosis.findings if each.severity.is_bad and not is_beside_members(each)
    ]


def denials_in(diagnosis: Diagnosis) -> list[Finding]:
    """Return the errors of members that work, such as a closed client port. A person cures them."""
    return [each for each in diagnosis.findings if each.severity.is_bad and is_beside_members(each)]


def is_beside_members(finding: Finding) -> bool:
    return finding.denies is not None or finding.where == ISSUED


def cluster_symptoms(diagnosis: Diagnosis, members: Iterable[MemberSymptoms]) -> ClusterSymptoms:
    faults, alarms = faults_in(diagnosis), {each.type for each in active_alarms(diagnosis.evidence)}
    return ClusterSymptoms(
        tuple(members),
        diagnosis.quorum.holds,
        histories=tuple(tuple(x.name for x in side) for side in sides_of(diagnosis.evidence)),
        is_expired=any(map(is_blocking, faults)),
        is_full=AlarmType.NOSPACE in alarms,
        is_corrupt=AlarmType.CORRUPT in alarms,
        has_errors=bool(faults or denials_in(diagnosis)),
    )


def member_symptoms(
    member: MatchedMember, diagnosis: Diagnosis, attempts: Attempts
) -> MemberSymptoms:
    name, failed, faults = member.name, member.failed, faults_in(diagnosis)
    has_cause = any(name in x.where.split() and x.rule not in WITHOUT_CAUSE for x in faults)
    copies = (each for each in diagnosis.evidence.copies if each.name == name)
    return MemberSymptoms(
        name,
        member.seat,
        member.standing,
        works=bool(member.standing.works) and member.seat is not Seat.OUT,
        is_unmounted=bool(failed and failed.seen.unmounted),
        blocks_rejoin=bool(failed and blocks_rejoin(failed)),
        is_spoiled=bool(failed and failed.is_spoiled),
        is_empty=bool(failed and failed.is_empty),
        is_contained=any(each.fate is Relation.CONTAINS for each in copies),
        has_cause=has_cause or any(map(is_blocking, faults)),
        was_started=name in attempts.treated(Cure.START),
        was_removed=name in attempts.treated(Cure.REMOVE),
        has_rejoined=name in attempts.treated(Cure.REJOIN),
    )


def blocks_rejoin(member: FailedMember) -> bool:
    """Tell whether an empty member could not start on this host either."""
    faults, seen = {each.fault for each in member.faults}, member.seen
    lacks_room = StartFault.DISK_FULL in faults and is_full(seen)
    return bool(lacks_room or seen.is_read_only or faults & {StartFault.PORT, StartFault.LOCKED})


def unmounted_under_member(diagnosis: Diagnosis) -> Finding | None:
    """No repair may trust what a member serves from below a mount point."""
    is_any = any(x.works and x.seen.unmounted for x in failed_members(diagnosis.evidence))
    return next((x for x in diagnosis.findings if is_any and x.rule == DISK_FAULT), None)


def cause_of(diagnosis: Diagnosis, move: Move) -> Finding:
    """Return the finding that a move answers. Some members that do not vote have none."""
    faults = faults_in(diagnosis)
    rules = CAUSES.get(move.cure, ())
    causes = [x for x in faults if x.rule in rules or (move.cure is Cure.RENEW and is_blocking(x))]
    causes += (each for each in faults if each.where in move.members)
    if not diagnosis.quorum.holds or not move.members:
        causes += (*faults, *denials_in(diagnosis))
    causes += (x for x in diagnosis.findings if x.where in move.members and x.rule in WITHOUT_CAUSE)
    absent = (
        Finding.error("CLU-004", x, "The member does not vote.", "", "") for x in move.members
    )
    return next(iter((*causes, *absent)), INTERRUPTED)


def task_for(cause: Finding, error: EtcdpilotError) -> ManualTask:
    # The other way out of a changed signer is a rotation, which needs a healthy cluster.
    advice = SET_SIGNER_BACK if isinstance(error, SignerChanged) else error.advice
    return ManualTask(cause, Remedy(error.what, error.why, advice), dict(error.facts))
