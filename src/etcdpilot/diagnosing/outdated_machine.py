"""What is certain although this machine may have outdated addresses, CAs or passwords."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import quorum_of, standing
from etcdpilot.diagnosing.database import data_rules
from etcdpilot.diagnosing.database.past_data_rules import with_lost_writes
from etcdpilot.diagnosing.members import host_rules, speed
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.certificate_rows import is_of_expiry
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.state.generations import Outdatedness
from etcdpilot.model.state.member_state import Port

# These judge only what members have answered, not who is missing.
OF_ANSWERS = (data_rules.corrupt, data_rules.no_space, data_rules.nearly_full, *speed.RULES)


def certain_findings(
    evidence: ClusterEvidence, cause: Finding, outdated: Outdatedness
) -> list[Finding]:
    """Return them without cures that depend on the state: those need a current machine."""
    answers = replace(evidence, hosts=())
    of_answers = [finding for rule in OF_ANSWERS for finding in rule(answers)]
    others = [*failed_members(evidence, outdated), *filter(is_of_expiry, evidence.findings)]
    if not outdated.may_have_moved:
        others += (*data_rules.different_data(answers), *host_rules.full_disk(evidence))
        others = with_lost_writes(others, evidence)
    later = Remedy(
        f"On a machine with the newest state, or after solving {cause.rule} here, run:",
        Command("doctor"),
    )
    return [*of_answers, *(each.instead(later) for each in others)]


def failed_members(evidence: ClusterEvidence, outdated: Outdatedness) -> Iterator[Finding]:
    severity = Severity.CRITICAL if quorum_of(evidence).tolerance <= 0 else Severity.ERROR
    for member in evidence.members:
        state = standing(member, evidence)
        if state.has_failed and is_certain(member, evidence, outdated):
            rule = "CLU-026" if state.runs_in_vain else "CLU-004"
            why = "The outdated copy on this machine is not the cause."
            yield Finding(rule, severity, member.name, f"The member {state.clause}.", why)


def is_certain(member: MemberEvidence, evidence: ClusterEvidence, outdated: Outdatedness) -> bool:
    """Tell whether its failure rests on signs that no wrong address or credential can fake."""
    signs = member.signs
    entry = member.entry if member.is_voter and isinstance(evidence.entries, Known) else None
    if entry and quorum_of(evidence).holds and signs.is_connected is False:
        return True  # the other members say so
    if outdated.may_have_moved and not (entry and member.url in entry.client_urls):
        return False
    is_silent = signs.client_port in (Port.REFUSES, Port.NO_CONNECTION)
    return is_silent or signs.lacks_leader or evidence.has_process(member.name) is False
