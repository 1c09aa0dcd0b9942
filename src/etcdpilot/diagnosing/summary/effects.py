"""Says what a bad diagnosis means for clients, and whether it knows the cause."""

from collections.abc import Sequence

from etcdpilot.diagnosing.cluster_state import quorum_of, standings_of_voters
from etcdpilot.diagnosing.summary.five_questions import OF_DIFFERENT_DATA, why_nothing_is_known
from etcdpilot.model.code_names import NO_LEADER, NO_QUORUM, PEER_CALLS_FAIL, UNKNOWN_CRASH
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.health_answers import HealthAnswers, Reply
from etcdpilot.model.sentences import listed

BESIDE_SERVICE = {
    HealthQuestion.CLIENTS: "serves, but not all clients get there",
    HealthQuestion.DATA: "serves, but lacks data that it had",
    HealthQuestion.RESTART: "serves, but would not survive a restart",
}


def effect_of(evidence: ClusterEvidence, health: HealthAnswers) -> str:
    """Return the worst effect that was observed, as the words after the cluster's name, or ""."""
    service, quorum = health.answers[HealthQuestion.SERVICE], quorum_of(evidence)
    if why_nothing_is_known(evidence):
        return ""
    if set(service.rules).intersection(OF_DIFFERENT_DATA):
        return "has members with different data"
    if alarms := [each.value for each in evidence.alarm_types]:
        return f"refuses writes ({listed(alarms)})"
    if not any(each.signs.proves_quorum for each in evidence.members):
        if service.reply is Reply.NO:
            return "does not serve"
        return "" if any(each.denied for each in evidence.members) else "answers no read from here"
    failed = tuple(name for name, each in standings_of_voters(evidence).items() if each.has_failed)
    if failed and quorum.holds:
        return f"serves without {listed(failed)}"
    if PEER_CALLS_FAIL in service.rules:
        return "serves, but not every member reaches its peers"
    denied = (x for x in BESIDE_SERVICE if health.answers[x].reply is Reply.NO)
    return next((BESIDE_SERVICE[each] for each in denied), "")


def is_cause_unknown(findings: Sequence[Finding]) -> bool:
    """Tell whether there are errors, and all of them only say that members do not work."""
    errors = [each for each in findings if each.is_present_fault and each.cause is None]
    symptoms = (NO_QUORUM, NO_LEADER, UNKNOWN_CRASH)
    return bool(errors) and all(each.lacks_cause or each.rule in symptoms for each in errors)
