"""`gencert`, `gencert -initca`, `gencert -renewca` and `sign`: JSON and PEM in, an `Output` out.

Certificates are issued as requested. A warning says which clients will not accept one.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import AuthorityInformationAccessOID
from msgspec import Struct

from etcdpilot.features.cfssl.certinfo import certificates_in, load_private_key
from etcdpilot.features.cfssl.cfssl_errors import (
    CA_MISMATCH,
    REQUEST,
    REQUEST_UNREADABLE,
    CfsslError,
)
from etcdpilot.features.cfssl.go_json_fields import JsonObject
from etcdpilot.features.cfssl.policies import Policy, SigningProfile, read_policy
from etcdpilot.features.cfssl.request_json import (
    CfsslRequest,
    read_hosts,
    read_request,
    read_subject,
)
from etcdpilot.libs.pem import certificate_request
from etcdpilot.model.spec.certificates import name_text
from etcdpilot.pki.authority import certificate_builder, issuer_key_identifier, self_signed
from etcdpilot.pki.certificate_parser import (
    ca_constraints,
    distinguished_name,
    extended_key_usage,
    extension_of,
    is_key_of,
    key_usage,
    pem,
)
from etcdpilot.pki.private_keys import PrivateKey, signing_hash, traditional_key_pem


@dataclass(frozen=True, slots=True)
class OutputFile:
    """One file to be written: `mode` before the first byte, for a key."""

    name: str
    mode: int
    content: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class Output:
    """A certificate, its request and its key, as far as there are any; `warnings` are sentences for
    standard error."""

    certificate: bytes
    request: bytes = b""
    key: bytes = field(default=b"", repr=False)
    warnings: tuple[str, ...] = ()

    def as_json(self) -> str:
        """cfssl's object on one line, ended by a newline."""
        parts = {"cert": self.certificate, "csr": self.request, "key": self.key}
        texts = {name: text.decode() for name, text in parts.items() if text}
        return json.dumps(texts, separators=(",", ":")) + "\n"

    def files(self, name: str) -> tuple[OutputFile, ...]:
        """NAME.pem, NAME.csr and NAME-key.pem, the key first: who sees the certificate finds its
        key there."""
        files = (
            OutputFile(f"{name}-key.pem", 0o600, self.key),
            OutputFile(f"{name}.csr", 0o644, self.request),
            OutputFile(f"{name}.pem", 0o644, self.certificate),
        )
        return tuple(file for file in files if file.content)


def load_signer(
    certificate_pem: bytes,
    key_pem: bytes,
    configuration: bytes | str | None = None,
    profile: str = "",
    passphrase: bytes | None = None,
) -> CfsslSigner:
    """The CA and the profile to sign with; CfsslError with cfssl's code for each thing that can be
    wrong."""
    chosen = read_policy(configuration).choose(profile)
    certificate = certificates_in(certificate_pem)[0]
    key = load_private_key(key_pem, passphrase, "the CA key")
    if not is_key_of(key, certificate):
        words = "x509: provided PrivateKey doesn't match parent's PublicKey"
        raise CfsslError(
            CA_MISMATCH, words, why="The CA key does not belong to the CA certificate."
        )
    return CfsslSigner(certificate, key, chosen)


def init_authority(
    request_text: bytes | str,
    now: datetime,
    *,
    key_pem: bytes | None = None,
    passphrase: bytes | None = None,
    configuration: bytes | str | None = None,
) -> Output:
    """`gencert -initca`: a CA certificate, its request and its key. With `key_pem` the old key
    signs again."""
    request = read_request(request_text)
    if not request.subject:
        raise CfsslError(
            REQUEST, "missing subject information", why="A CA needs a CN, or one of names."
        )
    key = load_private_key(key_pem, passphrase, "the CA key") if key_pem else request.make_key()
    validity = SigningProfile("ca", request.expiry, ()).window(now)
    certificate = self_signed(request.subject, key, validity, request.path_length)
    warnings = (
        advise_on_authority(certificate, read_policy(configuration), now) if configuration else ()
    )
    asked = request_pem(request, key)
    return Output(pem(certificate), asked, b"" if key_pem else traditional_key_pem(key), warnings)


def renew_authority(
    certificate_pem: bytes, key_pem: bytes, now: datetime, passphrase: bytes | None = None
) -> Output:
    """`gencert -renewca`: the same name and key for as long again."""
    signer = load_signer(certificate_pem, key_pem, passphrase=passphrase)
    old = signer.certificate
    limits = ca_constraints(old)
    if limits is None:
        raise CfsslError(CA_MISMATCH, "the certificate to renew is not a CA's")
    lifetime = old.not_valid_after_utc - old.not_valid_before_utc
    validity = SigningProfile("ca", lifetime, ()).window(now)
    return Output(pem(self_signed(old.subject, signer.key, validity, limits.path_length)))


def generate(
    request_text: bytes | str, signer: CfsslSigner, now: datetime, *, hostname: str = ""
) -> Output:
    """`gencert`: a key, its request, and the certificate that the CA makes of it."""
    request = read_request(request_text, hostname)
    key, names = request.make_key(), request.hosts
    certificate = signed_leaf(signer, request.subject, names, key.public_key(), now)
    warnings = advise_on_leaf(certificate, signer, has_names=bool(names))
    return Output(pem(certificate), request_pem(request, key), traditional_key_pem(key), warnings)


def sign(
    request_text: bytes,
    signer: CfsslSigner,
    now: datetime,
    *,
    hostname: str = "",
    subject_text: bytes | str | None = None,
) -> Output:
    """`sign`: a certificate for the key of a request; `hostname` and `subject_text` take the place
    of its own."""
    request = load_request(request_text)
    subject = request.subject
    if subject_text is not None:
        subject = read_subject(JsonObject.read(subject_text, "the subject", REQUEST))
    if hostname:
        names = read_hosts(hostname.split(","))
    else:
        names = list(extension_of(request, x509.SubjectAlternativeName) or ())
    certificate = signed_leaf(signer, subject, names, request.public_key(), now)
    warnings = advise_on_leaf(certificate, signer, has_names=bool(names))
    return Output(pem(certificate), certificate_request(request_text), warnings=warnings)


def load_request(text: bytes) -> x509.CertificateSigningRequest:
    try:
        request = x509.load_pem_x509_csr(certificate_request(text))
    except ValueError:
        why = "It is not a certificate request in PEM."
    else:
        if request.is_signature_valid:
            return request
        why = "It is not signed by its own key."
    raise CfsslError(REQUEST_UNREADABLE, "CSR Decode failed", why=why)


# Warnings on standard error about certificates that some clients will not accept.


def advise_on_leaf(
    leaf: x509.Certificate, signer: CfsslSigner, *, has_names: bool
) -> tuple[str, ...]:
    warnings, issuer = list(signer.profile.notes), signer.certificate
    end = issuer.not_valid_after_utc
    if leaf.not_valid_after_utc > end:
        warnings.append(
            f"the certificate is valid until {leaf.not_valid_after_utc:%Y-%m-%d}, but its CA expires on "
            f'{end:%Y-%m-%d}. Create the CA again, with "ca": {{"expiry": "87600h"}} in its request'
        )
    if leaf.subject == issuer.subject:
        subject = name_text(distinguished_name(leaf.subject))
        warnings.append(
            f"the certificate has the same subject as its CA ({subject}), so some clients may reject it as "
            "self-signed. Give one of them another CN"
        )
    if not has_names and "server auth" in signer.profile.usages:
        warnings.append(
            "the certificate contains no hosts, so clients reject it as a server certificate"
        )
    if not ca_constraints(issuer):
        name = name_text(distinguished_name(issuer.subject))
        warnings.append(f"{name} is not a CA, so its certificates are rejected")
    return tuple(warnings)


def advise_on_authority(
    authority: x509.Certificate, policy: Policy, now: datetime
) -> tuple[str, ...]:
    end = authority.not_valid_after_utc
    long = [p.name for p in (policy.default, *policy.profiles.values()) if p.window(now)[1] > end]
    if not long:
        return ()
    return (
        f"the CA expires on {end:%Y-%m-%d}, before the certificates of these profiles: {', '.join(long)}. "
        'Create it again, with "ca": {"expiry": "87600h"} in its request',
    )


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
