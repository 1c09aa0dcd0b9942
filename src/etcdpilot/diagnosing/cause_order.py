"""Puts a cause before its consequence, although the consequence is the more severe finding."""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import OUTAGES, quorum_of, standings_of_voters
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    DATA_PREFIX,
    DISK_FAULT,
    MEMBER_CRASHES,
    MEMBER_DOWN,
    NEVER_STARTED,
    NO_LEADER,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    NO_SHARED_CA,
    PEER_OF_OTHER_CA,
    PEERS_BLOCKED,
    UNREACHABLE_FROM_HERE,
    UNTRUSTED_CERTIFICATE,
)
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.certificate_rows import is_blocking, is_of_expiry
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import Standing

OF_REJECTION = (
    MEMBER_DOWN,
    UNREACHABLE_FROM_HERE,
    MEMBER_CRASHES,
    UNTRUSTED_CERTIFICATE,
    PEER_OF_OTHER_CA,
    NO_LEADER,
    NEVER_STARTED,
)


def with_certificates(certificates: Sequence[Finding], others: Sequence[Finding]) -> list[Finding]:
    """Causes come first. A certificate that is still valid, or that only a consumer uses, explains
    no other finding."""
    later = [each for each in certificates if is_of_expiry(each) and not each.stops]
    if any(map(is_blocking, certificates)):
        others = [after_renewal(each) if each.rule in OUTAGES else each for each in others]
    return [*(each for each in certificates if each not in later), *others, *later]


def after_renewal(finding: Finding) -> Finding:
    first = "Renew the expired certificates first. If that does not help:"
    return finding.reworded(Remedy(first, finding.remedy))


def with_causes_first(found: Sequence[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """A finding that isolates a member explains why that member has no leader. It takes the place
    and the severity of the finding that says so."""
    known = {name for each in found if each.rule != PEERS_BLOCKED for name in each.isolates}
    rest = [x for x in found if x.rule != PEERS_BLOCKED or not known.intersection(x.isolates)]
    for consequence in [
        each for each in rest if each.rule in (NO_QUORUM, NO_LEADER, NEVER_STARTED)
    ]:
        members = without_leader(consequence, evidence)
        causes = [each for each in rest if members.intersection(each.isolates)]
        if not causes:
            continue
        codes = ", ".join(dict.fromkeys(each.rule for each in causes))
        at = min(map(rest.index, (consequence, *causes)))
        ordered = [
            *(as_severe_as(consequence, each) for each in causes),
            consequence.because_of(causes[0], f"Correct the cause, shown above: {codes}."),
        ]
        rest[at:] = [*ordered, *(x for x in rest[at:] if x != consequence and x not in causes)]
    return rest


def with_other_ca_first(found: list[Finding]) -> list[Finding]:
    """Members that reject each other log that nobody answers, and seem to be down."""
    causes = [each for each in found if each.rule == NO_SHARED_CA]
    if not causes:
        return found
    places = {each.where for each in causes}
    rest = []
    for each in (x for x in found if x.rule != NO_SHARED_CA):
        is_there = each.where.partition(" ")[0] in places
        if each.rule in OUTAGES or (is_there and each.rule in OF_REJECTION):
            causes = [as_severe_as(each, cause) for cause in causes]
            rest.append(
                each.because_of(causes[0], f"Correct the cause, shown above: {NO_SHARED_CA}.")
            )
        else:
            rest.append(each)
    return [*causes, *rest]


def without_accusing_others(found: list[Finding], evidence: ClusterEvidence) -> Iterator[Finding]:
    """The CA that we trust is that of the named hosts. Unless one of their members belongs to a
    quorum, it may be the wrong one."""
    names = tuple(dict.fromkeys(each.name for each in evidence.installed))
    urls = {url for x in evidence.installed for url in x.urls_or_default("advertise-client-urls")}
    named = [each for each in evidence.members if each.name in names or each.url in urls]
    is_doubtful = named and not any(each.signs.proves_quorum for each in named)
    others = {each.name for each in evidence.members if is_doubtful and each not in named}
    for finding in found:
        member = finding.where.partition(" ")[0]
        if finding.rule != UNTRUSTED_CERTIFICATE or member not in others:
            yield finding
            continue
        compare = Remedy("Change nothing yet. Compare all hosts:", Command("doctor --host HOST…"))
        yield replace(
            finding.instead(compare),
            where=listed(names),
            what=f"Its CA has not signed the certificate that {member} shows. Either may be the wrong one.",
            isolates=(),
        )


def merged(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Make one finding, with all edits, of a fault that every installed member has."""
    names = tuple(sorted(each.name for each in evidence.installed))
    for kind in {(each.rule, each.severity) for each in found} if len(set(names)) > 1 else ():
        same = [each for each in found if (each.rule, each.severity) == kind]
        remedies = dict.fromkeys(Remedy(each.remedy) for each in same)
        whats = {each.what for each in same}
        can_be_joined = len(remedies) == 1 or all(each.facts.edits for each in same)
        if can_be_joined and tuple(sorted(each.where for each in same)) == names:
            what = (
                "\n".join(f"{x.where}: {x.what}" for x in same) if len(whats) > 1 else same[0].what
            )
            edits = tuple(dict.fromkeys(edit for each in same for edit in each.facts.edits))
            one = same[0].reworded(Remedy(*remedies, edits=edits))
            facts = replace(one.facts, edits=edits)
            one = replace(one, where=listed(names), what=what, facts=facts)
            found = [one if each is same[0] else each for each in found if each not in same[1:]]
    return found


def as_severe_as(consequence: Finding, cause: Finding) -> Finding:
    worse = Severity.worst((cause.severity, consequence.severity))
    return replace(cause, severity=worse)


def without_leader(consequence: Finding, evidence: ClusterEvidence) -> set[str]:
    """If too few members run, no connection between them would bring a quorum."""
    if consequence.rule == NEVER_STARTED:  # a member announces its start through the leader
        return {consequence.where}
    voters = standings_of_voters(evidence)
    names = {name for name, each in voters.items() if each is Standing.NO_LEADER}
    if consequence.rule == NO_LEADER:
        return names & {consequence.where}
    return names if len(names) >= quorum_of(evidence).needed else set()


def with_cause(cause: Finding, found: list[Finding]) -> list[Finding]:
    """Make the errors of its member wait for it, and give it the severity of the worst.

    Findings about data keep their advice, which may be to save it before any restart.
    """
    own = [
        x
        for x in found
        if cause.where in x.where.split() or x.rule in (NO_QUORUM, NO_MEMBER_ANSWERS)
    ]
    errors = [each for each in own if each.severity.is_bad]
    worst = Severity.worst(each.severity for each in (cause, *errors))
    urgent = [each for each in errors if each.rule == DISK_FAULT]
    wait = f"First correct {cause.rule}. Then run: " + Command("doctor")
    rest = []
    for each in (x for x in found if x not in urgent):
        is_waiting = each in errors and not each.rule.startswith(DATA_PREFIX)
        rest.append(each.because_of(cause, wait) if is_waiting else each)
    return [*urgent, replace(cause, severity=worst), *rest]
