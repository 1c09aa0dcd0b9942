"""Turns a diagnosis into evidence for the list of open problems: what it found, and what it could
not check."""

from collections.abc import Iterator
from copy import replace
from datetime import timedelta

from etcdpilot.diagnosing.cluster_state import CLUSTER, members_of, standing
from etcdpilot.diagnosing.database.past_data_rules import OF_HISTORIES
from etcdpilot.diagnosing.summary.five_questions import health_answers
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    BEHIND_BACKUP,
    CHANGE_IN_PROGRESS,
    CLUSTER_UNOPENED,
    CONFIGURATION_PREFIX,
    CORRUPT_ALARM,
    DATABASE_FULL,
    DIFFERENT_DATA,
    DIFFERENT_REVISIONS,
    DISK_NEARLY_FULL,
    DRIFTED,
    EPHEMERAL_DATA,
    HOST_BACKUP_FAILED,
    HOST_PREFIX,
    INTERRUPTED_CHANGE,
    LEADER_HAS_SLOWEST_DISK,
    LEAKED_WATCHERS,
    MEMBER_DOWN,
    MEMBER_LOST_DATA,
    MEMBER_STOPPED,
    NEXT_START_FAILS,
    NEXT_START_LOSES_DATA,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    NO_USABLE_SNAPSHOT,
    OUTDATED_CONSUMER,
    OUTDATED_STATE,
    PENDING_WRITES,
    SLOW_DISK,
    SLOW_NETWORK,
    SLOW_WATCHERS,
    SNAPSHOT_SKIPPED,
    STARTED_EMPTY,
    STORAGE_PREFIX,
    TLS_PREFIX,
    TOO_MANY_OPEN_FILES,
    UNFINISHED_UPGRADE,
    UNSUITABLE_FILE_SYSTEM,
)
from etcdpilot.model.etcd.comparison import TOO_LARGE
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import ending_with_repair
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.upkeep_tasks import Outcome, SkippedCheck, Task, TaskResult, Trouble
from etcdpilot.model.sentences import listed

# The findings that need each kind of evidence, by the beginning of their codes.
OF_DISKS = (UNSUITABLE_FILE_SYSTEM, DISK_NEARLY_FULL, STORAGE_PREFIX)
OF_HOSTS = (
    TLS_PREFIX,
    HOST_PREFIX,
    CONFIGURATION_PREFIX,
    NEXT_START_FAILS,
    OUTDATED_CONSUMER,
    HOST_BACKUP_FAILED,
    SNAPSHOT_SKIPPED,
    NO_USABLE_SNAPSHOT,
    DRIFTED,
    *OF_DISKS,
)
OF_METRICS = (
    SLOW_DISK,
    TOO_MANY_OPEN_FILES,
    LEADER_HAS_SLOWEST_DISK,
    SLOW_NETWORK,
    PENDING_WRITES,
    LEAKED_WATCHERS,
    SLOW_WATCHERS,
)
OF_COMPARISONS = (DIFFERENT_DATA, DIFFERENT_REVISIONS)
OF_ALARMS = (CORRUPT_ALARM, DATABASE_FULL)
OF_PAST = (BEHIND_BACKUP, STARTED_EMPTY)
OF_AVAILABILITY = (
    NO_QUORUM,
    MEMBER_DOWN,
    NO_MEMBER_ANSWERS,
    NO_LEADER,
    MEMBER_LOST_DATA,
    CHANGE_IN_PROGRESS,
)

PLANNED_STOP = timedelta(hours=4)  # after that, a member that is still stopped is an error
CHECK_AGAIN = Remedy("Remove the cause. Then check again:", Command("upkeep run --only doctor"))


def doctor_result(diagnosis: Diagnosis) -> TaskResult:
    """Make the result of the task `doctor`. Only errors fail it.

    While a change runs, a warning may be of this moment only, so the next run has to find it.
    """
    findings = [as_problem(each, diagnosis) for each in diagnosis.findings]
    errors = [each for each in findings if each.severity.is_bad]
    warnings = [each for each in findings if each.severity is Severity.WARNING]
    if diagnosis.change:
        warnings = [each for each in warnings if each.rule == CHANGE_IN_PROGRESS]
    if errors:
        errors = [each.reworded(diagnosis.advice_for(each)) for each in errors]
        errors[0] = errors[0].reworded(ending_with_repair(errors[0].remedy, diagnosis.next_step))
    troubles = tuple(map(Trouble.of, (*errors, *warnings)))
    # Kubernetes says which claims are deleted, also of members that do not work.
    claims = tuple(f"{EPHEMERAL_DATA} {name}" for name in diagnosis.evidence.reached_hosts)
    skipped = tuple(replace(each, except_keys=claims) for each in skipped_checks(diagnosis))
    if errors:
        text = f"found {listed(dict.fromkeys(each.rule for each in errors))}"
        return TaskResult(Task.DOCTOR, Outcome.FAILED, text, troubles, skipped)
    minor = f"no errors; {len(findings)} less urgent: " + Command("doctor")
    summary = minor if findings else "no findings"
    return TaskResult(Task.DOCTOR, Outcome.DONE, summary, troubles, skipped)


def as_problem(finding: Finding, diagnosis: Diagnosis) -> Finding:
    """Make a warning of a planned restart or stop, so that it is sent only if it lasts."""
    evidence = diagnosis.evidence
    stopped_at = dict(evidence.stops).get(finding.where) if finding.rule == MEMBER_STOPPED else None
    is_recent_stop = stopped_at is not None and evidence.now - stopped_at < PLANNED_STOP
    if (finding.rule == CHANGE_IN_PROGRESS or is_recent_stop) and diagnosis.quorum.holds:
        return replace(finding, severity=Severity.WARNING)
    return finding


def skipped_checks(diagnosis: Diagnosis) -> Iterator[SkippedCheck]:
    evidence, desired = diagnosis.evidence, diagnosis.evidence.desired
    rules = {each.rule for each in diagnosis.findings if each.severity.is_bad}
    is_replaced = desired and (desired.restoring or desired.being_destroyed)
    if diagnosis.change or is_replaced or not diagnosis.quorum.holds:
        yield SkippedCheck(except_codes=(CLUSTER_UNOPENED, CHANGE_IN_PROGRESS))
        return
    for member in members_of(evidence):
        if not standing(member, evidence).works:
            yield SkippedCheck(member.name, except_codes=(CHANGE_IN_PROGRESS,))
            yield SkippedCheck(codes=(*OF_HISTORIES, UNFINISHED_UPGRADE))
    if rules & {OUTDATED_STATE, CLUSTER_UNOPENED}:
        yield SkippedCheck(except_codes=OF_AVAILABILITY)
        return
    if evidence.is_changing:
        yield SkippedCheck(
            codes=(INTERRUPTED_CHANGE, DRIFTED, NEXT_START_FAILS, NEXT_START_LOSES_DATA)
        )
    if evidence.past is None or rules.intersection(OF_HISTORIES):
        yield SkippedCheck(codes=OF_PAST)
    yield from unread_hosts(evidence)
    yield from unanswered_probes(evidence)
    if not rules:  # an error is the likely cause of a doubt
        yield from doubts(diagnosis)


def unread_hosts(evidence: ClusterEvidence) -> Iterator[SkippedCheck]:
    gone = {each.name for each in members_of(evidence) if standing(each, evidence).is_gone}
    for host in evidence.hosts:
        if isinstance(host.observed, Unknown):
            what = f"The host of {host.name} cannot be checked or maintained."
            if host.name in gone:  # its own finding says so
                what = ""
            remedy = Remedy(host.observed.remedy, CHECK_AGAIN)
            yield SkippedCheck(host.name, what, host.observed.why, remedy, OF_HOSTS)
            yield SkippedCheck(CLUSTER, codes=OF_HOSTS)
    # The task `certificates` reports these.
    consumers = {each.title for each in evidence.wanted.consumers} if evidence.wanted else set()
    for place, why in evidence.unseen_places:
        what = "" if place in consumers else f"A certificate of {place} cannot be checked."
        yield SkippedCheck(place, what, why, CHECK_AGAIN, ("TLS",), about="certificates")


def unanswered_probes(evidence: ClusterEvidence) -> Iterator[SkippedCheck]:
    answering = [each for each in members_of(evidence) if each.answers]
    for member in answering:
        if isinstance(member.metrics, Unknown):
            what, why = f"The metrics of {member.name} cannot be read.", member.metrics.why
            yield SkippedCheck(member.name, what, why, CHECK_AGAIN, OF_METRICS, about="metrics")
        # Large databases are for the task `compare`.
        if len(answering) > 1 and isinstance(member.hash, Unknown) and member.hash != TOO_LARGE:
            yield SkippedCheck(codes=OF_COMPARISONS)
    if isinstance(evidence.alarms, Unknown):
        yield SkippedCheck(codes=OF_ALARMS)
    past = evidence.past
    if past and (past.backups.has_failed or any(each.problem for each in past.starts)):
        yield SkippedCheck(codes=OF_PAST)


def doubts(diagnosis: Diagnosis) -> Iterator[SkippedCheck]:
    """Report the failed probes that keep `doctor` from calling the service or the data healthy."""
    answers = health_answers(diagnosis.evidence, diagnosis.findings).answers
    for question, codes in (
        (HealthQuestion.SERVICE, OF_COMPARISONS),
        (HealthQuestion.DATA, OF_PAST),
    ):
        if answers[question].is_in_doubt:
            what = f"A health check is inconclusive: {answers[question].reason}."
            yield SkippedCheck("", what, "", CHECK_AGAIN, codes, about=question.value)
