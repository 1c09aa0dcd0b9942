"""What several rules need to know of a cluster: who answers, who is down, and what to type."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.adoption import with_adoption
from etcdpilot.diagnosing.managers import for_manager
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.etcd.learners import without_learners
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    MemberEvidence,
    MemberMetrics,
    with_reports,
)
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.spec.upgrade_first import UpgradeFirst, workable
from etcdpilot.model.state.member_state import Port, Signs, Standing, standings
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.returned import OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer

if TYPE_CHECKING:  # `status` imports this too, and has to be quick
    from etcdpilot.model.plans.plans import Refusal

CLUSTER = "cluster"  # where a finding is that concerns no single member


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
    others = {each.name: signs_of(each, evidence) for each in counted_members(evidence)}
    signs = others | {member.name: signs_of(member, evidence)}
    return standings(signs, is_indirect=bool(evidence.entrances))[member.name]


def signs_of(member: MemberEvidence, evidence: ClusterEvidence) -> Signs:
    """What the evidence says of one member."""
    if member.signs is not None:
        return member.signs
    entry, met = member.entry, member.handshake
    answer = member.status.value if isinstance(member.status, Known) else None
    answer = None if is_foreign(member) else answer
    is_learner = entry.is_learner if entry else answer is not None and answer.is_learner
    signs = Signs(
        is_voter=not is_learner,
        never_started=entry is not None and not entry.client_urls,
        answer=answer,
        reads=isinstance(member.read, Known) and bool(answer or member.denied),
        is_indirect=member.is_indirect,
        refuses_login=member.denied is not None,
        refuses_tls=met is not None and met.outcome in NOT_FOR_US,
        has_process=has_process(member, evidence),
        client_port=client_port(member, evidence),
        peer_port=member.peer_port,
    )
    if answer is not None:
        return signs
    own = member.metrics.value if isinstance(member.metrics, Known) else None
    if entry is None:
        return replace(signs, has_leader=own.has_leader if own else None)
    readers = (
        Signs(answer=each.status.value, reads=True)
        for each in members_of(evidence)
        if isinstance(each.status, Known) and isinstance(each.read, Known)
    )
    return with_reports(signs, entry.id, tuple(metrics_of(evidence).values()), tuple(readers))


def client_port(member: MemberEvidence, evidence: ClusterEvidence) -> Port:
    if isinstance(member.status, Known) or is_somebody_else(member, evidence):
        return Port.TAKEN  # unless the answer is its own, and then this does not matter
    if member.status.kind is NoAnswer.OTHER_PROGRAM or isinstance(member.status, OfFormerCluster):
        return Port.TAKEN
    if member.status.kind is NoAnswer.REFUSED:
        return Port.REFUSES
    if member.accepts:
        # On a busy machine a call can time out before its connection is refused.
        met = member.handshake
        is_mute = met is None or met.outcome is HandshakeOutcome.TIMEOUT
        return Port.HANGS if member.status.kind is NoAnswer.HANGING and is_mute else Port.RESPONDS
    return Port.NO_CONNECTION


def is_foreign(member: MemberEvidence) -> bool:
    """Whether another etcd answers at the address of this member."""
    return (
        isinstance(member.status, Known)
        and member.entry is not None
        and member.status.value.member_id != member.entry.id
    )


def has_process(member: MemberEvidence, evidence: ClusterEvidence) -> bool | None:
    """None if its host was not observed."""
    host = evidence.host(member.name)
    if host is None and evidence.pods and (pod := evidence.pods.of(member.name)):
        return pod.condition.has_process
    return host.observed.value.runs if host and isinstance(host.observed, Known) else None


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


def counted_members(evidence: ClusterEvidence) -> tuple[MemberEvidence, ...]:
    """Those in the member list. If there is none, those that a proxy has shown."""
    return members_of(evidence) or tuple(each for each in evidence.members if each.is_indirect)


def standings_of_voters(evidence: ClusterEvidence) -> dict[str, Standing]:
    signs = {each.name: signs_of(each, evidence) for each in counted_members(evidence)}
    found = standings(signs, is_indirect=bool(evidence.entrances))
    return {name: each for name, each in found.items() if signs[name].is_voter}


def quorum_of(evidence: ClusterEvidence) -> Quorum:
    return Quorum.of(
        standings_of_voters(evidence).values(),
        proven=any(signs_of(each, evidence).proves_quorum for each in counted_members(evidence)),
        is_listed=not any(each.hides_members for each in evidence.entrances),
    )


def lost_data_finding(name: str, what: str, quorum: Quorum) -> Finding:
    """For a stopped member whose data is missing or old."""
    return Finding(
        "DATA-001",
        Severity.CRITICAL,
        name,
        f"The member is down, and its data is {what}.",
        "If it started like this, it could help elect a leader that lacks acknowledged writes, and they would be lost.",
        "Do not start it. Replace it; it copies the data from the others: "
        + Command("member replace {}", name)
        if quorum.holds
        else "Do not start it. Start the other members first, and replace it when they work. If they cannot be "
        "started: " + Command("recover quorum"),
    )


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
    """Rules advise new members whatever the release is. Before 3.4, an upgrade comes first. If
    kubeadm or the like manages the members, they join through it."""
    first, fitted = upgrade_first(evidence), for_manager(findings, evidence.manager)
    fitted = with_adoption(fitted, evidence)
    return [replace(each, remedy=workable(each.remedy, first)) for each in fitted]


def replacing(evidence: ClusterEvidence, name: str) -> Remedy:
    """What to do with a member whose data cannot be trusted."""
    # In an external cluster, a member that answers is not replaced.
    begin = "Replace it" if evidence.managed else "Stop its etcd, then replace it"
    return f"{begin} with an empty member: " + Command("member replace {}", name)
