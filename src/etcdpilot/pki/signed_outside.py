"""Checks what an outside signer has answered to a certificate request, before it is used."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from cryptography import x509

from etcdpilot.model.errors import SpecError
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.certificates import CertificateFacts, CertificateSpec, KeyUsage
from etcdpilot.model.units import time_text
from etcdpilot.pki.authority import Issued
from etcdpilot.pki.certificate_parser import chain, load_certificates, pem, read_certificate
from etcdpilot.pki.keys import load_key, public_key_digest

CLOCK_AHEAD = timedelta(seconds=30)  # of the signer; whoever uses the certificate waits so long
SHORT_LIVED = timedelta(hours=1)  # only shown once, and never renewed


def accepted(
    answer: bytes, spec: CertificateSpec, key: bytes, authority: bytes, now: datetime
) -> Issued:
    """`authority`: the CA certificate, followed by its chain. Of the answer, only the certificate
    for `key` is used. ValueError says what is wrong with it."""
    try:
        found = load_certificates(answer)
    except SpecError:
        raise ValueError("It printed no PEM certificate.") from None
    public = public_key_digest(load_key(key).public_key())
    leaf = next((each for each in found if read_certificate(pem(each)).public_key == public), None)
    if leaf is None:
        raise ValueError("Its certificate is not for the key in the request.")
    above = load_certificates(authority)
    if faults := list(faults_of(leaf, spec, above[0], now)):
        raise ValueError(" ".join(f"The certificate {each}." for each in faults))
    whole = (leaf, *(each for each in above if each.subject != each.issuer))
    return Issued(spec, b"".join(map(pem, whole)), key, leaf.not_valid_after_utc)


def faults_of(
    leaf: x509.Certificate, spec: CertificateSpec, authority: x509.Certificate, now: datetime
) -> Iterator[str]:
    """Members would reject it, it would allow too much, or each plan would renew it again."""
    facts, ca = read_certificate(pem(leaf)), read_certificate(pem(authority))
    if len(chain(pem(leaf), pem(authority))) != 2:
        yield f"was not signed by {authority.subject.rfc4514_string()}, but by {leaf.issuer.rfc4514_string()}"
    elif facts.authority_key_id != ca.subject_key_id:
        yield "lacks the key identifier of its CA (authorityKeyIdentifier)"
    if facts.is_ca:
        yield "is a CA certificate"
    if facts.common_name != spec.common_name:
        yield f"has the common name {facts.common_name!r}, not {spec.common_name!r}"
    if missing := sorted(set(spec.hosts) - set(facts.hosts)):
        yield f"lacks the SANs {listed(tuple(missing))}"
    if surplus := sorted({*facts.hosts, *facts.other_names} - set(spec.hosts)):
        yield f"has SANs that were not requested: {listed(tuple(surplus))}"
    if usages := sorted(set(spec.extended_usages) - set(facts.extended_usages)):
        yield f"does not allow {listed(tuple(usages))}"
    if facts.usages and KeyUsage.DIGITAL_SIGNATURE not in facts.usages:
        yield "does not allow digital signatures"
    yield from faults_of_validity(facts, spec, now)


def faults_of_validity(
    facts: CertificateFacts, spec: CertificateSpec, now: datetime
) -> Iterator[str]:
    left, whole = facts.not_after - now, facts.not_after - facts.not_before
    if facts.not_before > now + CLOCK_AHEAD:
        yield f"is not valid before {time_text(facts.not_before)}"
    elif left <= timedelta(0) or (spec.lifetime_under_other_ca > SHORT_LIVED and left < whole / 3):
        yield f"expires on {time_text(facts.not_after)}, so it would be renewed again at once"
