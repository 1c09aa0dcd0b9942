"""Chooses the findings that a repair shows: the causes of its next step, and doubts at its end."""

from collections.abc import Collection
from copy import replace

from etcdpilot.model.code_names import (
    CORRUPT_ALARM,
    DATABASE_FULL,
    NO_QUORUM,
    UNREACHABLE_FROM_HERE,
)
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.next_step import Question, Repair
from etcdpilot.model.plans.agreement import own_failures
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.finding_groups import kind_of, merged
from etcdpilot.model.sentences import listed
from etcdpilot.workflows.repair.repair_interface import RepairRun
from etcdpilot.workflows.repair.step_finder import repairs_in

ALARMS = (CORRUPT_ALARM, DATABASE_FULL)


def show_causes(step: Repair | Question, diagnosis: Diagnosis, run: RepairRun) -> None:
    """Record the causes of a step in the report, and show those that are new.

    The same fault on several members is shown as one finding, also if they are repaired in turn.
    """
    report = run.report
    for cause in causes_of(step, diagnosis):
        report.causes.setdefault((cause.rule, cause.where), cause)
        if (cause.rule, cause.where) in report.shown_causes:
            continue
        alike = {cause.where: cause}
        for finding in diagnosis.findings:
            is_shown = (finding.rule, finding.where) in report.shown_causes
            if kind_of(finding) == kind_of(cause) and not is_shown:
                alike.setdefault(finding.where, finding)
        report.shown_causes |= {(cause.rule, where) for where in alike}
        in_order = [alike[where] for where in sorted(alike)]
        run.user.show_finding(replace(merged(in_order), remedy=""))


def causes_of(step: Repair | Question, diagnosis: Diagnosis) -> list[Finding]:
    """List the findings to show as the reasons for a step.

    These are the alarms CORRUPT and NOSPACE, the step's own cause, the findings that share an edit
    with it, and for a rebuild the loss of the quorum.
    """
    edits = {edit for repair in repairs_in(step) for edit in repair.edits}
    findings = diagnosis.findings
    causes = [finding for finding in findings if finding.rule in ALARMS]  # writes are refused
    causes.append(step.cause)
    causes += [finding for finding in findings if edits.intersection(finding.facts.edits)]
    if isinstance(step, Repair) and step.move.cure is Cure.REBUILD:
        causes += [finding for finding in findings if finding.rule == NO_QUORUM]
    return causes


def show_doubts(diagnosis: Diagnosis, run: RepairRun, without: Collection[Finding] = ()) -> None:
    """Show what speaks against a success, such as data beside an empty cluster.

    The findings in `without` are skipped. Certificates that were not checked are named too.
    """
    for finding in diagnosis.findings:
        if is_doubt(finding) and finding not in without:
            run.user.show_finding(finding)
    for gap in diagnosis.evidence.unseen_certificates:
        run.user.tell(f"Not checked: {gap}")


def why_uncompared(diagnosis: Diagnosis) -> str:
    """Say whose keys a diagnosis has not compared with the others', or return an empty text."""
    voters = [member for member in diagnosis.evidence.members if member.is_voter]
    unread = own_failures({member.name: member.hash for member in voters})
    if len(voters) < 2 or not unread:
        return ""
    reasons = "; ".join(dict.fromkeys(each.why for each in unread.values()))
    return (
        f"No fault was found, but the keys of {listed(tuple(unread))} were not compared: {reasons}."
    )


def is_doubt(finding: Finding) -> bool:
    """Tell whether a finding must be shown although the cluster serves and needs no repair.

    That is so if it doubts the data, if something is unreachable from here, or if its cure is a
    guess.
    """
    return (
        finding.denies is HealthQuestion.DATA
        or finding.rule == UNREACHABLE_FROM_HERE
        or finding.facts.is_guess
    )
