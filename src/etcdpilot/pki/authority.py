"""Creates and loads certificate authorities, and signs certificates with them."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import cast

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPublicKeyTypes

from etcdpilot.model.errors import SpecError
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.certificates import (
    AUTHORITY_ATTRIBUTE,
    DEFAULT_AUTHORITY_LIFETIME,
    AuthoritySpec,
    CertificateFacts,
    CertificateSpec,
    DistinguishedName,
    KeyUsage,
)
from etcdpilot.model.units import time_text
from etcdpilot.pki.certificate_parser import (
    alternative_names,
    ca_constraints,
    chain,
    distinguished_name,
    extended_key_usage,
    extension_of,
    is_key_of,
    key_usage,
    load_certificates,
    pem,
    read_certificate,
    x509_name,
)
from etcdpilot.pki.private_keys import (
    PrivateKey,
    key_pem,
    load_key,
    make_key,
    public_key_digest,
    signing_hash,
)

# A host whose clock is a little behind must accept a certificate that was just issued.
CLOCK_TOLERANCE = timedelta(minutes=5)
authority_key_identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier

CLOCK_AHEAD = timedelta(seconds=30)  # of the signer; whoever uses the certificate waits so long
SHORT_LIVED = timedelta(hours=1)  # only shown once, and never renewed


@dataclass(frozen=True, slots=True)
class Issued:
    """A leaf and its key."""

    spec: CertificateSpec
    certificate_pem: bytes  # the leaf first, then every intermediate up to, but without, the root
    key_pem: bytes = field(repr=False)
    not_after: datetime


@dataclass(frozen=True, slots=True)
class Authority:
    """A CA certificate and its key. `parents`: the certificates above an intermediate."""

    certificate: x509.Certificate
    key: PrivateKey = field(repr=False)
    parents: tuple[x509.Certificate, ...] = ()

    @property
    def certificate_pem(self) -> bytes:
        return pem(self.certificate)

    @property
    def not_after(self) -> datetime:
        return self.certificate.not_valid_after_utc

    @property
    def is_own(self) -> bool:
        """Tell whether etcdpilot has created it: its subject then has a digest of its key."""
        identifier = x509.SubjectKeyIdentifier.from_public_key(self.key.public_key())
        return qualifier_of(identifier) in distinguished_name(self.certificate.subject)

    def key_pem(self, passphrase: bytes | None = None) -> bytes:
        return key_pem(self.key, passphrase)


def make_authority(spec: AuthoritySpec, now: datetime) -> Authority:
    """A new key and a certificate signed by itself.

    The subject contains a part of the key's digest, so that it differs from the subjects of its
    leaves and of its successor.
    """
    key = make_key(spec.key)
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    subject = x509_name((*spec.organisation, ("CN", spec.common_name), qualifier_of(identifier)))
    validity = (now - CLOCK_TOLERANCE, now + spec.lifetime)
    return Authority(self_signed(subject, key, validity, spec.path_length), key)


def qualifier_of(identifier: x509.SubjectKeyIdentifier) -> tuple[str, str]:
    return AUTHORITY_ATTRIBUTE, identifier.digest.hex()[:16]


def self_signed(
    subject: x509.Name,
    key: PrivateKey,
    validity: tuple[datetime, datetime],
    path_length: int | None,
) -> x509.Certificate:
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    return (
        certificate_builder(subject, subject, key.public_key(), *validity)
        .add_extension(key_usage((KeyUsage.CERT_SIGN, KeyUsage.CRL_SIGN)), critical=True)
        .add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
        .add_extension(identifier, critical=False)
        .add_extension(authority_key_identifier(identifier), critical=False)
        .sign(key, signing_hash(key))
    )


def load_authority(
    certificate_pem: bytes, key_text: bytes, passphrase: bytes | None = None
) -> Authority:
    """An authority from PEM: its certificate, then those above it. SpecError if it cannot sign."""
    try:
        certificate, *parents = load_certificates(certificate_pem)
    except SpecError as error:
        raise SpecError("The CA certificate is not a certificate in PEM.", why=error.why) from error
    key = load_key(key_text, passphrase, source="The CA key")
    if not is_key_of(key, certificate):
        raise SpecError(
            "The CA key does not belong to the CA certificate.", why="Their public keys differ."
        )
    require_may_sign(certificate)
    return Authority(certificate, key, tuple(parents))


def prolonged(authority: Authority, now: datetime) -> Authority:
    """The same CA with a later end. Its key and its subject stay, so what it has signed is still
    accepted. SpecError if another CA has signed it."""
    old = authority.certificate
    if old.subject != old.issuer:
        raise SpecError(
            f"The CA {old.subject.rfc4514_string()} has expired, and cannot renew itself.",
            remedy=f"Let {old.issuer.rfc4514_string()} sign it again.",
        )
    key, end = authority.key, now + DEFAULT_AUTHORITY_LIFETIME
    serial = max(old.serial_number, 0)  # OpenSSL compares it with the one that a leaf may name
    begin = old.not_valid_before_utc  # some clients reject a leaf that begins before its CA
    builder = certificate_builder(old.subject, old.subject, key.public_key(), begin, end, serial)
    for each in old.extensions:
        if not isinstance(each.value, x509.AuthorityKeyIdentifier):  # it may name the old serial
            builder = builder.add_extension(each.value, each.critical)
    return Authority(builder.sign(key, signing_hash(key)), key)


def key_names(certificate_file: str) -> tuple[str, ...]:
    """Return the usual names of a CA's key that lies beside a certificate with this name."""
    stem = certificate_file.rpartition(".")[0] or certificate_file
    return tuple(dict.fromkeys((f"{stem}-key.pem", f"{stem}.key", "ca-key.pem", "ca.key")))


def require_may_sign(certificate: x509.Certificate) -> None:
    """SpecError unless it is a CA certificate: what another signs is rejected everywhere."""
    if not ca_constraints(certificate):
        subject = certificate.subject.rfc4514_string()
        raise SpecError(
            f"The certificate of {subject} is not a CA certificate.",
            why="Its basic constraints do not contain CA:TRUE.",
        )


def issue(authority: Authority, spec: CertificateSpec, now: datetime) -> Issued:
    """A new key and its certificate, signed by the authority."""
    key = make_key(spec.key)
    certificate = sign(authority, spec, key.public_key(), now)
    chain = with_chain(authority, certificate)
    return Issued(spec, chain, key_pem(key), certificate.not_valid_after_utc)


def with_chain(authority: Authority, leaf: x509.Certificate) -> bytes:
    above = (authority.certificate, *authority.parents)
    intermediates = (each for each in above if each.subject != each.issuer)
    return b"".join(map(pem, (leaf, *intermediates)))


def make_request(spec: CertificateSpec, key: PrivateKey | None = None) -> tuple[bytes, bytes]:
    """A request for another authority to sign, and its key, both in PEM."""
    key = key or make_key(spec.key)
    builder = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(x509_name(leaf_subject(spec)))
        .add_extension(key_usage(spec.usages), critical=True)
        .add_extension(extended_key_usage(spec.extended_usages), critical=False)
    )
    if names := alternative_names(spec.dns_names, spec.ip_addresses):
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    request = builder.sign(key, signing_hash(key))
    return request.public_bytes(serialization.Encoding.PEM), key_pem(key)


def sign(
    authority: Authority,
    spec: CertificateSpec,
    public_key: object,
    now: datetime,
    renewed: x509.Certificate | None = None,
) -> x509.Certificate:
    """Sign a leaf for this public key. SpecError if the CA has expired.

    It keeps the subject of the `renewed` leaf, and its SANs that are no hosts, such as URIs.
    """
    not_after = end_of_leaf(authority, spec, now)
    if not_after <= now:
        raise SpecError(
            "The CA has expired.",
            why=f"It expired on {time_text(authority.not_after)}, and certificates that it signs now are rejected.",
            remedy="Create a new CA, or renew this one.",
        )
    key = cast("CertificateIssuerPublicKeyTypes", public_key)
    subject = x509_name(leaf_subject(spec))
    names = alternative_names(spec.dns_names, spec.ip_addresses)
    if renewed is not None:
        subject = renewed.subject or subject
        old_names = extension_of(renewed, x509.SubjectAlternativeName) or ()
        names += (x for x in old_names if not isinstance(x, x509.DNSName | x509.IPAddress))
    # Some clients reject a leaf that begins before its authority.
    not_before = max(now - CLOCK_TOLERANCE, authority.certificate.not_valid_before_utc)
    builder = (
        certificate_builder(subject, authority.certificate.subject, key, not_before, not_after)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(key_usage(spec.usages), critical=True)
        .add_extension(extended_key_usage(spec.extended_usages), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(issuer_key_identifier(authority.certificate), critical=False)
    )
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return builder.sign(authority.key, signing_hash(authority.key))


def end_of_leaf(authority: Authority, spec: CertificateSpec, now: datetime) -> datetime:
    """Return when a new leaf expires. That is never after its CA: it would look valid, but be
    rejected."""
    if spec.lifetime is None and authority.is_own:
        return authority.not_after
    return min(now + spec.lifetime_under_other_ca, authority.not_after)


def leaf_subject(spec: CertificateSpec) -> DistinguishedName:
    return (*spec.organisation, ("CN", spec.common_name)) if spec.common_name else spec.organisation


def issuer_key_identifier(issuer: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    """The issuer's own key identifier, or the digest of its key if it has none."""
    identifier = extension_of(issuer, x509.SubjectKeyIdentifier)
    if identifier is None:
        identifier = x509.SubjectKeyIdentifier.from_public_key(issuer.public_key())
    return authority_key_identifier(identifier)


def certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    public_key: object,
    begin: datetime,
    end: datetime,
    serial: int = 0,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(cast("CertificateIssuerPublicKeyTypes", public_key))
        .serial_number(serial or x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(end)
    )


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
