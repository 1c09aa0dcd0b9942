"""What several rules need to know of a cluster: who answers, who is down, and what to type."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from enum import Enum
from typing import TYPE_CHECKING

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.etcd.learners import without_learners
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence, MemberMetrics
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.spec.upgrade_first import UpgradeFirst, workable
from etcdpilot.model.state.membership import Quorum

if TYPE_CHECKING:  # `status` imports this too, and has to be quick
    from etcdpilot.model.plans.plans import Refusal

CLUSTER = "cluster"  # where a finding is that concerns no single member


class Standing(Enum):
    """How a member of the list does."""

    WORKING = "works"  # it answers, and agrees with a majority
    WITHOUT_QUORUM = "runs without a majority"
    ONLY_PEERS = "runs, not reached from here"
    DOWN = "down"
    NEVER_STARTED = "never started"


# What to do about a listener that runs, and that this client cannot use.
NOT_FOR_US = {
    HandshakeOutcome.WRONG_AUTHORITY: "Pass the CA certificate of this cluster: --cacert FILE",
    HandshakeOutcome.NAME_MISMATCH: "Use a name or an address that its certificate contains.",
    HandshakeOutcome.EXPIRED: "Renew its certificate. etcd reads new files without a restart.",
    HandshakeOutcome.NOT_YET_VALID: "Set the clock of this machine, or issue the certificate again.",
    HandshakeOutcome.WRONG_USAGE: "Issue its certificate again, for servers and clients.",
    HandshakeOutcome.CLIENT_MISSING: "Pass a client certificate that its CA signed: --cert FILE --key FILE",
    HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY: "Pass a client certificate that is valid now, and that the CA of "
    "this cluster signed: --cert FILE --key FILE",
    HandshakeOutcome.SPEAKS_HTTP: "Write its endpoint with http://",
    HandshakeOutcome.SPEAKS_TLS: "Write its endpoint with https://, and pass --cacert, --cert and --key.",
}


def standing(member: MemberEvidence, evidence: ClusterEvidence) -> Standing:
    if member.entry is not None and not member.entry.client_urls and not member.answers:
        return Standing.NEVER_STARTED
    if is_foreign(member):
        return Standing.DOWN
    if member.answers:
        is_learner = member.entry is not None and member.entry.is_learner
        agrees = isinstance(member.read, Known) or is_learner
        return Standing.WORKING if agrees else Standing.WITHOUT_QUORUM
    if member.denied:
        return Standing.ONLY_PEERS
    if not runs(member, evidence) or is_somebody_else(member, evidence):
        return Standing.DOWN
    if member.handshake is not None and member.handshake.outcome in NOT_FOR_US:
        return Standing.ONLY_PEERS
    # The connections of a process that hangs stay open.
    if (
        member.entry is not None
        and not member.accepts
        and is_connected(as_hex(member.entry.id), evidence)
    ):
        return Standing.ONLY_PEERS
    return Standing.DOWN


def is_foreign(member: MemberEvidence) -> bool:
    """Whether another etcd answers at the address of this member."""
    return (
        isinstance(member.status, Known)
        and member.entry is not None
        and member.status.value.member_id != member.entry.id
    )


def runs(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """False if its host has no such process. Another program may then listen at its address."""
    host = evidence.host(member.name)
    return (
        host is None
        or not isinstance(host.observed, Known)
        or host.observed.value.process is not None
    )


def is_somebody_else(member: MemberEvidence, evidence: ClusterEvidence) -> bool:
    """Whether another server answers at the address of a member: the CA is right for other members,
    and none of them has a connection to this one."""
    met = member.handshake
    return (
        met is not None
        and met.outcome is HandshakeOutcome.WRONG_AUTHORITY
        and any(each.answers for each in evidence.members)
        and member.entry is not None
        and not is_connected(as_hex(member.entry.id), evidence)
    )


def is_connected(member_id: str, evidence: ClusterEvidence) -> bool:
    """Whether another member has a connection to it now."""
    return any(
        dict(metrics.connected).get(member_id, False) for metrics in metrics_of(evidence).values()
    )


def members_of(evidence: ClusterEvidence) -> tuple[MemberEvidence, ...]:
    """Without endpoints that belong to no member."""
    return tuple(member for member in evidence.members if member.entry is not None)


def quorum_of(evidence: ClusterEvidence) -> Quorum:
    """Of the voters in the member list. One that only other members reach counts as answering."""
    voters = [member for member in members_of(evidence) if member.is_voter]
    fine = (Standing.WORKING, Standing.ONLY_PEERS)
    return Quorum(len(voters), sum(standing(each, evidence) in fine for each in voters))


def statuses_of(evidence: ClusterEvidence) -> dict[str, MemberStatus]:
    return {
        member.name: member.status.value
        for member in evidence.members
        if isinstance(member.status, Known)
    }


def metrics_of(evidence: ClusterEvidence) -> dict[str, MemberMetrics]:
    return {
        member.name: member.metrics.value
        for member in evidence.members
        if isinstance(member.metrics, Known)
    }


def is_one_cluster(evidence: ClusterEvidence) -> bool:
    return len({status.cluster_id for status in statuses_of(evidence).values()}) < 2


def refusal_finding(refusal: Refusal) -> Finding:
    """What `apply` would refuse to do, as a finding."""
    return Finding(
        refusal.invariant or "TOOL-003",
        Severity.ERROR,
        CLUSTER,
        refusal.what,
        refusal.why,
        refusal.remedy,
    )


def upgrade_first(evidence: ClusterEvidence) -> UpgradeFirst | None:
    """None if the cluster has learners, as far as is known."""
    members = members_of(evidence)
    oldest = without_learners(
        each.status.value.version for each in members if isinstance(each.status, Known)
    )
    if oldest is None:
        return None
    return UpgradeFirst(
        oldest,
        evidence.managed,
        tuple(name for name, _ in evidence.desired.lost) if evidence.desired else (),
        needs_directory=evidence.desired is not None and evidence.desired.needs_directory,
    )


def with_workable_advice(findings: Iterable[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Rules advise new members whatever the release is. Before 3.4, an upgrade comes first."""
    first = upgrade_first(evidence)
    return [replace(each, remedy=workable(each.remedy, first)) for each in findings]


def replacing(evidence: ClusterEvidence, name: str) -> Remedy:
    """What to do with a member whose data cannot be trusted."""
    # In an external cluster, a member that answers is not replaced.
    begin = "Replace it" if evidence.managed else "Stop its etcd, then replace it"
    return f"{begin} with an empty member: " + Command("member replace {}", name)
