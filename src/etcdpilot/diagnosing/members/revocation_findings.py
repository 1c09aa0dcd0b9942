"""Reports members whose revocation list locks everybody out, or lets revoked certificates in."""

from etcdpilot.diagnosing.cause_order import with_cause
from etcdpilot.model.facts import DRIFT
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.serials import ListFault


def with_faulty_lists(findings: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Add the faults of the lists. An unreadable one is the cause of its member's other errors."""
    desired = evidence.desired
    if desired is None or not desired.exists or desired.restoring or desired.being_destroyed:
        return findings
    unreadable = []
    for name, path, fault in desired.list_faults:
        if fault is not ListFault.OUTDATED:
            cause = unreadable_list(name, path, fault)
            first, *findings = with_cause(cause, findings)
            unreadable.append(first)
        elif not desired.is_changing:
            findings = [*findings, outdated_list(name)]
    return [*unreadable, *findings]


def unreadable_list(member: str, path: str, fault: ListFault) -> Finding:
    return Finding.error(
        "TLS-023",
        member,
        f"Its revocation list {path} is {fault.value}.",
        "Without a readable list, etcd refuses every new connection of clients and peers.",
        DRIFT.fix("Write it again. That needs no restart"),
    )


def outdated_list(member: str) -> Finding:
    return Finding.error(
        "TLS-024",
        member,
        "It still accepts revoked certificates.",
        "It was unreachable when they were revoked, or that command was interrupted.",
        DRIFT.fix("Give it the revocation list"),
    )
