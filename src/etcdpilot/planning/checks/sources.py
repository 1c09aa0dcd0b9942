"""Checks that certificates cover the addresses from which members connect to their peers.

etcd compares them. A host with several addresses may use another one than it advertises. Then
members connect in only one direction, although all health checks succeed.
"""

from collections.abc import Iterator

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.rendering.certificate_files import peer_certificate


def source_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a new cluster in which a member's certificate lacks the address it connects from.

    A certificate that also has a DNS name is not refused, because reverse DNS may match it.
    """
    for member, missing, by_name in unnamed_sources(inputs):
        if not by_name:
            yield Refusal(
                f"The connections of {member.name} to its peers come from {missing}, which its certificate does not cover.",
                "Its peers would reject these connections. Nothing was changed.",
                remedy(inputs.wanted, missing),
                "I13",
                members=(member.name,),
            )


def source_warnings(inputs: PlanningInput, *, formed: bool) -> Iterator[str]:
    """Warn of members whose certificates lack the address from which they connect to peers.

    Before the cluster has `formed`, those without a DNS name are left out, because they are
    refused.
    """
    for member, missing, by_name in unnamed_sources(inputs):
        if not formed and not by_name:
            continue
        only = (
            "them only while the reverse DNS name of that address is in the certificate"
            if by_name
            else "none of these connections"
        )
        yield (
            f"The connections of {member.name} to its peers come from {missing}, which its certificate does not cover: "
            f"its peers accept {only}. {remedy(inputs.wanted, missing)}"
        )


def unnamed_sources(inputs: PlanningInput) -> Iterator[tuple[MemberSpec, str, bool]]:
    """Yield each reachable member and source address that its peer certificate does not cover.

    The third value says whether the certificate has a DNS name, which may be enough. Certificates
    without any IP address are skipped, and so is a cluster without TLS.
    """
    wanted = inputs.wanted
    if not wanted.encrypted:
        return
    for member, host in inputs.observed.with_hosts(wanted.members):
        names, addresses = named(wanted, member, inputs.recorded)
        for source in host.sources:
            if source not in addresses and addresses:
                yield member, source, bool(names)


def named(
    wanted: ClusterSpec, member: MemberSpec, recorded: RecordedState
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the DNS names and the IP addresses in a member's peer certificate.

    If etcdpilot issues it, they are those that it would put in. Otherwise they are those recorded
    for the certificate that the user has given. Both are empty if there is no such record.
    """
    if wanted.tls.issuer.issues_here:
        spec = peer_certificate(wanted, member)
        return spec.dns_names, spec.ip_addresses
    for pair in recorded.given.pairs:
        if pair.owner == member.name and pair.purpose is Purpose.PEER and pair.facts is not None:
            return pair.facts.dns_names, pair.facts.ip_addresses
    return (), ()


def remedy(wanted: ClusterSpec, missing: str) -> str:
    """Advise how to get this missing address into a member's certificate."""
    if not wanted.tls.issuer.issues_here:
        return f"Have a new certificate issued that also covers {missing}."
    return f"Add extra-names: [{missing}] to the member in the cluster file."
