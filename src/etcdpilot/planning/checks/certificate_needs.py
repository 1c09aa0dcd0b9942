"""Decides which certificates must be issued: missing, wrong or expiring ones."""

import hashlib
from collections.abc import Iterable, Iterator
from datetime import datetime

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.certificates import CertificateFacts, CertificateSpec, Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.certificate_steps import CreateAuthorities, IssueOperatorCertificate
from etcdpilot.model.units import time_text
from etcdpilot.planning.checks.clocks import is_postdated
from etcdpilot.planning.checks.signer_checks import signers_to_take
from etcdpilot.rendering.certificate_files import (
    client_authority,
    leaf_name,
    peer_authority,
    peer_certificate,
)
from etcdpilot.rendering.process_options import options_in_force
from etcdpilot.rendering.security import accepts_clients_as_peers


def open_peer_refusals(wanted: ClusterSpec) -> Iterator[Refusal]:
    """Refuse a new cluster whose peer ports would accept any client's certificate.

    An existing one only gets a warning.
    """
    if (
        wanted.tls.issuer.creates_authorities
        and not wanted.tls.clients_may_be_peers
        and accepts_clients_as_peers(wanted)
    ):
        yield Refusal(
            "Every client certificate would be accepted on the peer ports of this cluster.",
            "tls.authorities is single, so the same CA signs clients and members. Whoever has a client certificate "
            "could join as a member and change all data.",
            "Remove `authorities: single` from the cluster file, or give all members one common name with\n"
            "    tls: {subject: {CN: NAME}}\nTo accept this, write\n    tls: {clients-may-be-peers: true}",
            "REF-022",
        )


def unaccepted_peer_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a new member whose certificate's common name the running members would reject.

    This is so if a cluster with a single authority had one member until now.
    """
    wanted, membership = inputs.wanted, inputs.observed.membership
    joining = [member for member in wanted.members if member.name not in membership.voters]
    if not wanted.issues_certificates:
        return
    for name, host in inputs.observed.reachable.items():
        options = options_in_force(host)
        accepted = options.get("peer-cert-allowed-cn", "")
        for member in joining:
            if accepted and leaf_name(wanted, member) not in accepted.split(","):
                yield Refusal(
                    f"{name} would not accept {member.name} as a member.",
                    f"It accepts only members whose certificates have the common name {accepted}.",
                    "Give all members this common name: add it to `tls` in the cluster file, and run this again:\n"
                    f"    subject: {{CN: {accepted}}}",
                    "REF-026",
                    members=(member.name,),
                )
                return


def authority_steps(
    inputs: PlanningInput,
) -> Iterator[CreateAuthorities | IssueOperatorCertificate]:
    """Yield at most one step that sets up the CAs, or etcdpilot's own client certificate.

    The first that applies is chosen: create or import missing CAs, take a changed signer, encrypt
    CA keys, reissue that certificate. With certificates of others, only a missing client
    certificate of etcdpilot is copied.
    """
    wanted, recorded = inputs.wanted, inputs.recorded
    if wanted.encrypted and wanted.tls.issuer.copies_operator and not recorded.has_operator:
        yield CreateAuthorities(())
    if not wanted.issues_certificates:
        return
    needed = authority_names(wanted)
    missing = tuple(name for name in needed if recorded.authority(name) is None)
    how = "make" if wanted.tls.issuer.creates_authorities else "take"
    if missing:
        yield CreateAuthorities(missing, how)
    elif taken := dict(signers_to_take(wanted, recorded)):
        yield CreateAuthorities(tuple(taken), "hand over" if any(taken.values()) else how)
    elif open_keys := keys_to_seal(wanted, needed, recorded):
        yield CreateAuthorities(open_keys, "seal")
    elif why := operator_due(inputs):
        yield IssueOperatorCertificate(why)


def authority_names(wanted: ClusterSpec) -> tuple[str, ...]:
    """Name the cluster's CAs: those for peers and for clients, or the single one."""
    return tuple(dict.fromkeys((peer_authority(wanted), client_authority(wanted))))


def keys_to_seal(
    wanted: ClusterSpec, needed: Iterable[str], recorded: RecordedState
) -> tuple[str, ...]:
    """Name the `needed` CAs whose keys are not encrypted yet, although the file asks for that.

    Keys that are kept outside the state do not count. During a CA rotation there are none.
    """
    if not wanted.tls.sealed or recorded.rotation is not None:
        return ()
    kept = [recorded.authority(name) for name in needed]
    return tuple(
        each.name for each in kept if each is not None and not (each.sealed or each.is_outside)
    )


def operator_due(inputs: PlanningInput) -> str:
    """Say why etcdpilot's own client certificate must be reissued, or return an empty text.

    It is due if it is missing, signed by another CA, revoked, not valid yet or in need of a
    renewal, or if its CA bundle is outdated. It is never due unless etcdpilot issues it.
    """
    recorded = inputs.recorded
    name = client_authority(inputs.wanted)
    own, signer = recorded.operator, recorded.authority(name)
    if signer is None or not inputs.wanted.tls.issuer.issues_here:
        return ""
    if not recorded.has_operator:
        return "it is missing, or does not match its key"
    if own is None:
        return ""
    if own.authority_key_id != signer.facts.subject_key_id:
        return f"it was not signed by this cluster's {name}"
    if recorded.is_revoked(own):
        return "it is revoked"
    if is_postdated(own.not_before, inputs):
        return f"it is not valid before {time_text(own.not_before)}"
    if needs_renewal(own, signer.facts, inputs.now):
        return ends(own, inputs.now)
    if recorded.operator_trust != bundle_hash((name,), recorded):
        return "the CAs that etcdpilot trusts are not those of the cluster"
    return ""


def bundle_hash(authorities: tuple[str, ...], recorded: RecordedState) -> str:
    """Return the SHA-256 of the bundle with all trusted certificates of these CAs."""
    kept = [each.certificate for name in authorities for each in recorded.trusted(name)]
    return hashlib.sha256("".join(kept).encode()).hexdigest()


def due(
    spec: CertificateSpec, observed: CertificateFacts | None, recorded: RecordedState, now: datetime
) -> str:
    """Say why a leaf certificate must be reissued, or return an empty text.

    It is due if it is missing, signed by another CA, revoked, differs from `spec` in its names,
    lacks a usage, or needs a renewal.
    """
    authority = recorded.authority(spec.authority)
    if observed is None:
        return "it is missing"
    if authority is None:
        return f"the CA {spec.authority} is new"
    if observed.authority_key_id != authority.facts.subject_key_id:
        return f"it was not signed by this cluster's {spec.authority}"
    if recorded.is_revoked(observed):
        return "it is revoked"
    if missing := sorted(set(spec.hosts) - set(observed.hosts)):
        return f"it does not name {', '.join(missing)}"
    if surplus := sorted(set(observed.hosts) - set(spec.hosts)):
        return f"it still names {', '.join(surplus)}"
    if observed.common_name != spec.common_name:
        return f"its common name is {observed.common_name}, not {spec.common_name}"
    if set(spec.extended_usages) - set(observed.extended_usages):
        return "it does not allow all needed uses"
    return ends(observed, now) if needs_renewal(observed, authority.facts, now) else ""


def needs_renewal(leaf: CertificateFacts, authority: CertificateFacts, now: datetime) -> bool:
    """Tell whether a certificate has expired, or is running out and a new one would last longer.

    If it ends with its CA, a renewal gains nothing, and would restart consumers for years.
    """
    if leaf.not_after <= now:
        return True
    return leaf.is_running_out(now) and leaf.not_after < authority.not_after


def ends(observed: CertificateFacts, now: datetime) -> str:
    """Say when a certificate has expired, or in how many days it will."""
    if observed.not_after <= now:
        return f"it expired on {time_text(observed.not_after)}"
    return f"it expires in {observed.days_left(now)} days"


# Checks that certificates cover the addresses from which members connect to their peers.
#
# etcd compares them. A host with several addresses may use another one than it advertises. Then
# members connect in only one direction, although all health checks succeed.


def source_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a new cluster in which a member's certificate lacks the address it connects from.

    A certificate that also has a DNS name is not refused, because reverse DNS may match it.
    """
    for member, missing, by_name in unnamed_sources(inputs):
        if not by_name:
            yield Refusal(
                f"The connections of {member.name} to its peers come from {missing}, which its certificate does not cover.",
                "Its peers would reject these connections. Nothing was changed.",
                source_remedy(inputs.wanted, missing),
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
            f"its peers accept {only}. {source_remedy(inputs.wanted, missing)}"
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


def source_remedy(wanted: ClusterSpec, missing: str) -> str:
    """Advise how to get this missing address into a member's certificate."""
    if not wanted.tls.issuer.issues_here:
        return f"Have a new certificate issued that also covers {missing}."
    return f"Add extra-names: [{missing}] to the member in the cluster file."
