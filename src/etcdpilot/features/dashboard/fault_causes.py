"""Names the cause of a fault, for a reader who has just been told its symptom."""

from collections.abc import Sequence

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.faults.lost_data import data_faults
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.pieces import with_code
from etcdpilot.model.code_names import (
    MEMBER_DOWN,
    MEMBER_LOST_DATA,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
)
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossCause
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.sentences import listed

# If the next step is about one of these, the faults of all members are the cause.
OUTAGES = (NO_QUORUM, NO_MEMBER_ANSWERS, MEMBER_DOWN, MEMBER_LOST_DATA)


def causes_view(diagnosis: Diagnosis) -> Html:
    """Show the cause behind the banner's verdict. Members with the same cause share a sentence."""
    step = diagnosis.next_step
    first = step.cause if step else diagnosis.findings[0]
    data = data_faults(diagnosis.evidence) if first.rule in OUTAGES else []
    explained = {cause.member for cause in data}
    faults = [fault for fault in faults_behind(first, diagnosis) if fault.where not in explained]
    sentences = [*data_sentences(data), *fault_sentences(faults)] or fault_sentences([first])
    return tag("p", tag("strong", "Cause: "), with_code(" ".join(sentences)), class_="cause")


def faults_behind(first: Finding, diagnosis: Diagnosis) -> list[Finding]:
    """Return the worst fault of each member behind an outage, or else the findings like `first`."""
    if first.rule not in OUTAGES:
        same = (first.rule, first.what)
        return [first, *(other for other in diagnosis.findings if (other.rule, other.what) == same)]
    members = {member.name for member in diagnosis.evidence.members}
    worst: dict[str, Finding] = {}
    for finding in diagnosis.findings:
        is_symptom = finding.cause is not None or finding.rule == NO_LEADER
        if finding.where in members and finding.is_present_fault and not is_symptom:
            worst.setdefault(finding.where, finding)
    return list(worst.values())


def fault_sentences(faults: Sequence[Finding]) -> list[str]:
    """Say each fault once, after the members that have it."""
    places: dict[str, set[str]] = {}
    for fault in faults:
        has_reason = fault.reason and fault.reason in fault.what  # a later rule may reword `what`
        sentence = f"{fault.reason}." if has_reason else fault.what
        places.setdefault(sentence, set()).add(fault.subject)
    sentences = []
    for sentence, subjects in places.items():
        names = tuple(sorted(subjects - {CLUSTER}))
        sentences.append(f"{listed(names)}: {sentence}" if names else sentence)
    return sentences


def data_sentences(causes: Sequence[LossCause]) -> list[str]:
    """Return sentences such as "The data of etcd-1 and etcd-2 is missing."."""
    members: dict[str, list[str]] = {}
    for cause in causes:
        detail = f": {cause.detail.rstrip('.')}" if cause.detail else ""
        members.setdefault(cause.trouble.value + detail, []).append(cause.member)
    return [
        f"The data of {listed(tuple(sorted(names)))} is {trouble}."
        for trouble, names in members.items()
    ]


def data_causes_view(causes: Sequence[LossCause]) -> Content:
    """Show whose data is missing or damaged, and in which directories."""
    if not causes:
        return None
    places = []
    for cause in (each for each in causes if each.path):
        host = f" on {cause.host}" if cause.host else ""
        places.append(tag("li", f"{cause.member}: ", tag("code", cause.path), host))
    sentence = tag("p", tag("strong", "Cause: ", " ".join(data_sentences(causes))), class_="cause")
    return joined(sentence, tag("ul", places, class_="plain") if places else None)
