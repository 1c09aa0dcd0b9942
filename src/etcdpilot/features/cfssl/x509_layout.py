"""Certificates and requests as cfssl lays them out, with the key identifiers that it leaves out."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import AuthorityInformationAccessOID

from etcdpilot.features.cfssl.errors import REQUEST, CfsslError
from etcdpilot.features.cfssl.policies import BACKDATE, SigningProfile
from etcdpilot.features.cfssl.requests import CfsslRequest
from etcdpilot.model.spec.certificates import KeyUsage
from etcdpilot.pki.authority import (
    authority_key_identifier,
    certificate_builder,
    issuer_key_identifier,
)
from etcdpilot.pki.keys import PrivateKey, signing_hash
from etcdpilot.pki.names import extended_key_usage, key_usage


@dataclass(frozen=True, slots=True)
class CfsslSigner:
    """What signs: a CA's certificate and its key, and by which profile."""

    certificate: x509.Certificate
    key: PrivateKey
    profile: SigningProfile


def self_signed(
    subject: x509.Name, key: PrivateKey, now: datetime, lifetime: timedelta, path_length: int | None
) -> x509.Certificate:
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    begin, end = SigningProfile("ca", lifetime, (), BACKDATE).window(now)
    builder = (
        certificate_builder(subject, subject, key.public_key(), begin, end)
        .add_extension(key_usage((KeyUsage.CERT_SIGN, KeyUsage.CRL_SIGN)), critical=True)
        .add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
        .add_extension(identifier, critical=False)
        .add_extension(authority_key_identifier(identifier), critical=False)
    )
    return builder.sign(key, signing_hash(key))


def signed_leaf(
    signer: CfsslSigner,
    subject: x509.Name,
    names: list[x509.GeneralName],
    public_key: object,
    now: datetime,
) -> x509.Certificate:
    profile = signer.profile
    begin, end = profile.window(now)
    if end <= begin:
        raise CfsslError(
            REQUEST, f"the certificate would expire on {end:%Y-%m-%d}, before it is valid"
        )
    builder = certificate_builder(subject, signer.certificate.subject, public_key, begin, end)
    for extension, critical in _extensions(signer, names, public_key):
        builder = builder.add_extension(extension, critical)
    return builder.sign(signer.key, signing_hash(signer.key))


def _extensions(
    signer: CfsslSigner, names: list[x509.GeneralName], public_key: object
) -> list[tuple[x509.ExtensionType, bool]]:
    """List the extensions of a leaf, each with whether it is critical."""
    profile = signer.profile
    length = profile.path_length if profile.is_ca else None
    found: list[tuple[x509.ExtensionType | None, bool]] = [
        (key_usage(profile.key_usages) if profile.key_usages else None, True),
        (extended_key_usage(profile.extended_usages) if profile.extended_usages else None, False),
        (x509.BasicConstraints(ca=profile.is_ca, path_length=length), True),
        (issuer_key_identifier(signer.certificate), False),
        (_information_access(profile), False),
        (_revocation_list(profile), False),
        (x509.SubjectKeyIdentifier.from_public_key(public_key), False),  # type: ignore[arg-type]
        (x509.SubjectAlternativeName(names) if names and not profile.is_ca else None, False),
    ]
    return [(extension, critical) for extension, critical in found if extension is not None]


def _information_access(profile: SigningProfile) -> x509.AuthorityInformationAccess | None:
    ocsp = [(AuthorityInformationAccessOID.OCSP, profile.ocsp_url)] if profile.ocsp_url else []
    places = ocsp + [(AuthorityInformationAccessOID.CA_ISSUERS, url) for url in profile.issuer_urls]
    if not places:
        return None
    return x509.AuthorityInformationAccess(
        [x509.AccessDescription(kind, x509.UniformResourceIdentifier(url)) for kind, url in places]
    )


def _revocation_list(profile: SigningProfile) -> x509.CRLDistributionPoints | None:
    if not profile.crl_url:
        return None
    url = x509.UniformResourceIdentifier(profile.crl_url)
    return x509.CRLDistributionPoints([x509.DistributionPoint([url], None, None, None)])


def request_pem(request: CfsslRequest, names: list[x509.GeneralName], key: PrivateKey) -> bytes:
    builder = x509.CertificateSigningRequestBuilder().subject_name(request.subject)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return builder.sign(key, signing_hash(key)).public_bytes(serialization.Encoding.PEM)
