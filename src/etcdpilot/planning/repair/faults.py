"""Selects the findings that a repair answers, and the one to show as the reason for a move."""

from etcdpilot.model.code_names import (
    CORRUPT_ALARM,
    DATABASE_FULL,
    DATABASE_NEARLY_FULL,
    MEMBER_DOWN,
    NEVER_STARTED,
    NO_LEADER,
    OLD_MEMBERS_RETURNED,
    OUTDATED_PEER_URL,
    STUCK_LEARNER,
    UNKNOWN_CRASH,
)
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.repair_picture import CRASH_LOOPS, Cure, Move
from etcdpilot.model.reports.certificate_rows import ISSUED, is_blocking
from etcdpilot.model.reports.diagnosis import Diagnosis

FULL = (DATABASE_FULL, DATABASE_NEARLY_FULL)
# These say that a member fails, and not why.
WITHOUT_CAUSE = (
    MEMBER_DOWN,
    NEVER_STARTED,
    STUCK_LEARNER,
    NO_LEADER,
    UNKNOWN_CRASH,
    *CRASH_LOOPS,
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


def have_all_moved(diagnosis: Diagnosis) -> bool:
    """Tell whether the members' data has addresses at which they find no quorum."""
    return any(
        (each.rule, each.where) == (OUTDATED_PEER_URL, "cluster") for each in diagnosis.findings
    )
