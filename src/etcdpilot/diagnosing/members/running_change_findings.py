"""Tells of a change that runs, in place of the symptoms of the members that it has stopped."""

from collections.abc import Collection, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    CHANGE_IN_PROGRESS,
    CLUSTER_MISSING,
    INTERRUPTED_CHANGE,
    MEMBER_DOWN,
    NEVER_STARTED,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    NOT_EXAMINED,
    REMOVED_MEMBER_RUNS,
    SERVES_OTHER_CERTIFICATE,
    STUCK_LEARNER,
    UNREACHABLE_FROM_HERE,
)
from etcdpilot.model.findings import Finding, Severity, by_severity
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.locks import RunningChange

# What any member shows that is stopped, starts, joins or leaves.
OF_MEMBER = (
    MEMBER_DOWN,
    NEVER_STARTED,
    STUCK_LEARNER,
    REMOVED_MEMBER_RUNS,
    UNREACHABLE_FROM_HERE,
    NO_LEADER,
    SERVES_OTHER_CERTIFICATE,
)
OF_CLUSTER = (NO_QUORUM, NO_MEMBER_ANSWERS, NOT_EXAMINED, INTERRUPTED_CHANGE, CLUSTER_MISSING)
WAIT = Remedy("Wait until the running change has ended. Then check again:", Command("doctor"))


def during(
    change: RunningChange, findings: Sequence[Finding], failed: Collection[str]
) -> tuple[Finding, ...]:
    """Keep the worst severity, so that exit codes stay. `failed`: the members that do not work.

    A cause, such as a crash, still shows for a stopped member. Its repair waits: the change may
    roll it back.
    """
    stopped = tuple(sorted(change.stopped.intersection(failed) or change.stopped))
    if not stopped:
        return tuple(findings)
    explains_all = change.stopped.issuperset(failed)
    symptoms, others = [], []
    for finding in findings:
        is_own = set(finding.where.replace(",", " ").split()) - {"and"} <= change.stopped
        if (is_own and finding.rule in OF_MEMBER) or (explains_all and finding.rule in OF_CLUSTER):
            symptoms.append(finding)
        elif is_own and finding.severity.is_bad:
            others.append(finding.instead(WAIT))
        else:
            others.append(finding)
    if symptoms:
        severity = Severity.worst(each.severity for each in symptoms)
        what = f"Out of service as planned: {change}."
        others.append(Finding(CHANGE_IN_PROGRESS, severity, listed(stopped), what, "", WAIT))
    return tuple(by_severity(others))


def other_faults(findings: Sequence[Finding]) -> list[Finding]:
    return [each for each in findings if each.severity.is_bad and each.rule != CHANGE_IN_PROGRESS]
