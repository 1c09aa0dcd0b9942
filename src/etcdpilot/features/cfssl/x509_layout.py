"""Certificates and requests as cfssl lays them out, with the key identifiers that it leaves out."""

from collections.abc import Iterator
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import AuthorityInformationAccessOID
from msgspec import Struct

from etcdpilot.features.cfssl.errors import REQUEST, CfsslError
from etcdpilot.features.cfssl.policies import SigningProfile
from etcdpilot.features.cfssl.requests import CfsslRequest
from etcdpilot.pki.authority import certificate_builder, issuer_key_identifier
from etcdpilot.pki.keys import PrivateKey, signing_hash
from etcdpilot.pki.names import extended_key_usage, key_usage


class CfsslSigner(Struct, frozen=True):
    """What signs: a CA's certificate and its key, and by which profile."""

    certificate: x509.Certificate
    key: PrivateKey
    profile: SigningProfile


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
    for extension in _extensions(signer, names, public_key):
        critical = isinstance(extension, x509.KeyUsage | x509.BasicConstraints)
        builder = builder.add_extension(extension, critical)
    return builder.sign(signer.key, signing_hash(signer.key))


def _extensions(
    signer: CfsslSigner, names: list[x509.GeneralName], public_key: object
) -> Iterator[x509.ExtensionType]:
    profile, uri = signer.profile, x509.UniformResourceIdentifier
    if profile.key_usages:
        yield key_usage(profile.key_usages)
    if profile.extended_usages:
        yield extended_key_usage(profile.extended_usages)
    yield x509.BasicConstraints(profile.is_ca, profile.path_length if profile.is_ca else None)
    yield issuer_key_identifier(signer.certificate)
    places = [(AuthorityInformationAccessOID.OCSP, profile.ocsp_url)] if profile.ocsp_url else []
    places += [(AuthorityInformationAccessOID.CA_ISSUERS, url) for url in profile.issuer_urls]
    if access := [x509.AccessDescription(kind, uri(url)) for kind, url in places]:
        yield x509.AuthorityInformationAccess(access)
    if profile.crl_url:
        point = x509.DistributionPoint([uri(profile.crl_url)], None, None, None)
        yield x509.CRLDistributionPoints([point])
    yield x509.SubjectKeyIdentifier.from_public_key(public_key)  # type: ignore[arg-type]
    if names and not profile.is_ca:
        yield x509.SubjectAlternativeName(names)


def request_pem(request: CfsslRequest, key: PrivateKey) -> bytes:
    builder = x509.CertificateSigningRequestBuilder().subject_name(request.subject)
    if request.hosts:
        builder = builder.add_extension(x509.SubjectAlternativeName(request.hosts), critical=False)
    return builder.sign(key, signing_hash(key)).public_bytes(serialization.Encoding.PEM)
