"""Members that run at another peer URL than the member list says."""

from __future__ import annotations

from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import members_of
from etcdpilot.diagnosing.options import options_of
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.peer_urls import options_contradict, other_peer_url
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.sentences import quoted


def real_peer_url(member: MemberEvidence, evidence: ClusterEvidence) -> MemberUrl | None:
    """None unless the listed URLs are known to be outdated.

    Without the member's options, a listed URL that is only silent proves nothing: peers may have a
    network of their own.
    """
    if member.entry is None or not member.answers:
        return None
    listed, options = member.entry.peer_urls, options_of(evidence).get(member.name, {})
    other = other_peer_url(listed, options, member.entry.client_urls)
    if other is None or options_contradict(listed, options, other):
        return other
    ports = member.addresses.peer_ports
    if ports is None or not ports.other or ports.listed or has_closed_peer_network(evidence):
        return None
    return other if ports.listed is False or "initial-advertise-peer-urls" in options else None


def has_closed_peer_network(evidence: ClusterEvidence) -> bool:
    """Members that agree on reads do reach each other. If none of their listed peer ports accepts
    a connection from here, a firewall is the reason."""
    members = members_of(evidence)
    tried = [each.addresses.peer_ports for each in members if isinstance(each.read, Known)]
    return len(tried) > 1 and all(ports is not None and not ports.listed for ports in tried)


def outdated_peer_urls(evidence: ClusterEvidence) -> Iterator[Finding]:
    if evidence.desired is not None and evidence.desired.is_changing:
        return
    members = members_of(evidence)
    for member in members:
        real = real_peer_url(member, evidence)
        if real is None or member.entry is None or (member.peer and member.peer.has_other_scheme):
            continue
        listed = ",".join(member.entry.peer_urls)
        yield Finding(
            "CLU-028",
            Severity.ERROR,
            member.name,
            f"The member list has the peer URL {quoted(listed)}, but the member listens at {quoted(str(real))}.",
            "etcd does not change the list when a member starts with other URLs. "
            + (
                "No new member can join."
                if len(members) == 1
                else "The others cannot connect to it, for example to send it a snapshot."
            ),
            correction(member.name, real, evidence),
            isolates=(member.name,),
        )


def correction(name: str, real: MemberUrl, evidence: ClusterEvidence) -> Advice:
    if evidence.managed:
        return Remedy("Give it the URLs of the cluster file:", Command("apply"))
    return Remedy(
        "Correct the member list:",
        Command("member update {} {}", name, real),
        "If the list is right, restart the member with that URL in `listen-peer-urls` instead.",
    )


def unconfirmed_peer_urls(evidence: ClusterEvidence) -> Iterator[str]:
    """Of a lone member. With more, their connections to each other show it."""
    members = members_of(evidence)
    for member in members if len(members) == 1 else ():
        ports = member.addresses.peer_ports
        if member.entry and ports and not ports.listed and not real_peer_url(member, evidence):
            urls = quoted(",".join(member.entry.peer_urls))
            yield f"whether the peer URL of {member.name} is right: {urls} does not answer from here"


RULES = (outdated_peer_urls,)
