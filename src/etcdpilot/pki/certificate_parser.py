"""Reads certificates and requests, and tells which key or signature belongs to which."""

import ipaddress
import re
from collections.abc import Iterable, Sequence
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import dsa, ec, ed448, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, ObjectIdentifier
from msgspec import Struct

from etcdpilot.libs.pem import certificate_blocks, certificate_request
from etcdpilot.libs.pem_text import PemError
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import CertificateFacts, DistinguishedName, KeyKind, KeyUsage
from etcdpilot.model.state.locks import printable
from etcdpilot.pki.private_keys import PrivateKey, PublicKey, load_key, public_key_digest

NAME_PARTS = {
    "C": NameOID.COUNTRY_NAME,
    "ST": NameOID.STATE_OR_PROVINCE_NAME,
    "L": NameOID.LOCALITY_NAME,
    "O": NameOID.ORGANIZATION_NAME,
    "OU": NameOID.ORGANIZATIONAL_UNIT_NAME,
    "CN": NameOID.COMMON_NAME,
    "serialNumber": NameOID.SERIAL_NUMBER,
    "dnQualifier": NameOID.DN_QUALIFIER,
}
PART_NAMES = {oid: part for part, oid in NAME_PARTS.items()}

EXTENDED_USAGES = {
    "any": ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE,
    "server auth": ExtendedKeyUsageOID.SERVER_AUTH,
    "client auth": ExtendedKeyUsageOID.CLIENT_AUTH,
    "code signing": ExtendedKeyUsageOID.CODE_SIGNING,
    "email protection": ExtendedKeyUsageOID.EMAIL_PROTECTION,
    "ipsec end system": ObjectIdentifier("1.3.6.1.5.5.7.3.5"),
    "ipsec tunnel": ObjectIdentifier("1.3.6.1.5.5.7.3.6"),
    "ipsec user": ObjectIdentifier("1.3.6.1.5.5.7.3.7"),
    "timestamping": ExtendedKeyUsageOID.TIME_STAMPING,
    "ocsp signing": ExtendedKeyUsageOID.OCSP_SIGNING,
    "microsoft sgc": ObjectIdentifier("1.3.6.1.4.1.311.10.3.3"),
    "netscape sgc": ObjectIdentifier("2.16.840.1.113730.4.1"),
}
EXTENDED_USAGE_WORDS = {oid: word for word, oid in EXTENDED_USAGES.items()}

_USAGE_FIELDS = {usage: usage.name.lower() for usage in KeyUsage}  # as cryptography calls them
_USAGE_FIELDS[KeyUsage.CERT_SIGN] = "key_cert_sign"


def load_certificates(text: bytes) -> list[x509.Certificate]:
    """All certificates of a PEM or DER file in order; SpecError without any."""
    try:
        return [x509.load_der_x509_certificate(each.der) for each in certificate_blocks(text)]
    except PemError as error:
        raise SpecError("This is not a certificate.", why=str(error)) from error
    except (ValueError, x509.InvalidVersion) as error:
        why = f"It contains a block that is not an X.509 certificate: {error}."
        raise SpecError("This is not a certificate.", why=why) from error


def read_certificates(text: bytes) -> tuple[CertificateFacts, ...]:
    """The facts of all certificates of a PEM or DER text; SpecError without any."""
    return tuple(facts(certificate) for certificate in load_certificates(text))


def read_certificate(text: bytes) -> CertificateFacts:
    """The facts of the first certificate, which in a chain is the leaf."""
    return facts(load_certificates(text)[0])


@lru_cache(maxsize=64)
def facts(certificate: x509.Certificate) -> CertificateFacts:
    """SpecError if its extensions cannot be read."""
    try:
        return _facts(certificate)
    except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension) as error:
        raise SpecError("The certificate is damaged.", why=str(error)) from error


def _facts(certificate: x509.Certificate) -> CertificateFacts:
    names = extension_of(certificate, x509.SubjectAlternativeName)
    other_names = _names_of(names, x509.RFC822Name, x509.UniformResourceIdentifier)
    constraints = extension_of(certificate, x509.BasicConstraints)
    usage = extension_of(certificate, x509.KeyUsage)
    extended = extension_of(certificate, x509.ExtendedKeyUsage)
    own_id = extension_of(certificate, x509.SubjectKeyIdentifier)
    issuer_id = extension_of(certificate, x509.AuthorityKeyIdentifier)
    key = certificate.public_key()
    algorithm, size = key_type(key)
    return CertificateFacts(
        subject=distinguished_name(certificate.subject),
        issuer=distinguished_name(certificate.issuer),
        serial=certificate.serial_number,
        dns_names=tuple(map(printable, _names_of(names, x509.DNSName))),
        ip_addresses=_names_of(names, x509.IPAddress),
        other_names=tuple(map(printable, other_names)),
        not_before=certificate.not_valid_before_utc,
        not_after=certificate.not_valid_after_utc,
        key_algorithm=algorithm,
        key_size=size,
        usages=key_usages(usage) if usage else frozenset(),
        extended_usages=extended_key_usages(extended) if extended else (),
        is_ca=bool(constraints and constraints.ca),
        path_length=constraints.path_length if constraints else None,
        fingerprint=certificate.fingerprint(hashes.SHA256()).hex(),
        public_key=public_key_digest(key),
        subject_key_id=own_id.digest.hex() if own_id else None,
        authority_key_id=issuer_id.key_identifier.hex()
        if issuer_id and issuer_id.key_identifier
        else None,
        signature=_signature(certificate),
    )


class RequestFacts(Struct, frozen=True):
    """What a certificate request asks for."""

    common_name: str
    hosts: tuple[str, ...]
    key: KeyKind | None  # None: of a kind that etcdpilot does not make


def request_facts(pem: bytes) -> RequestFacts:
    """SpecError if it is not a request in PEM."""
    try:
        request = x509.load_pem_x509_csr(certificate_request(pem))
        names = extension_of(request, x509.SubjectAlternativeName)
    except ValueError as error:
        raise SpecError("This is not a certificate request in PEM.", why=str(error)) from error
    hosts = _names_of(names, x509.DNSName, x509.IPAddress)
    algorithm, size = key_type(request.public_key())
    kind = f"ecdsa-p{size}" if algorithm == "ecdsa" else f"{algorithm}-{size}"
    common = next(
        (value for part, value in distinguished_name(request.subject) if part == "CN"), ""
    )
    return RequestFacts(common, hosts, next((each for each in KeyKind if each.value == kind), None))


def key_type(key: PublicKey) -> tuple[str, int]:
    """("ecdsa", 256), ("rsa", 2048), ("ed25519", 256), …"""
    match key:
        case rsa.RSAPublicKey():
            return "rsa", key.key_size
        case ec.EllipticCurvePublicKey():
            return ("ecdsa" if key.curve.name.startswith("secp") else key.curve.name), key.key_size
        case ed25519.Ed25519PublicKey():
            return "ed25519", 256
        case ed448.Ed448PublicKey():
            return "ed448", 456
        case dsa.DSAPublicKey():
            return "dsa", key.key_size
        case _:
            return type(key).__name__.removesuffix("PublicKey").lower(), 0


def key_matches(key_pem: bytes, certificate_text: bytes) -> bool:
    """Whether the key belongs to the first certificate; SpecError if one cannot be read."""
    return is_key_of(load_key(key_pem), load_certificates(certificate_text)[0])


def is_key_of(key: PrivateKey, certificate: x509.Certificate) -> bool:
    return public_key_digest(key.public_key()) == public_key_digest(certificate.public_key())


def signed_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Whether the issuer signed it. Dates and usages are not checked."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def chain(text: bytes, trusted: bytes) -> tuple[CertificateFacts, ...]:
    """From the leaf of `text` (which may contain intermediates) up to a certificate of `trusted`.

    Each signed the one before it. Empty if no signature leads to a trusted certificate.
    """
    leaf, *intermediates = load_certificates(text)
    path = climb(leaf, load_certificates(trusted), intermediates)
    return tuple(facts(certificate) for certificate in path)


def chain_or_nothing(text: bytes, trusted: bytes) -> tuple[CertificateFacts, ...]:
    """Like `chain`, but a damaged file leads to no trusted certificate either."""
    try:
        return chain(text, trusted)
    except SpecError:
        return ()


def rejects(trusted: bytes, text: bytes) -> bool:
    """Tell whether these CAs have no signer of a certificate. Damaged files decide nothing."""
    try:
        return not chain(text, trusted)
    except SpecError:
        return False


def climb(
    leaf: x509.Certificate,
    anchors: Sequence[x509.Certificate],
    between: Sequence[x509.Certificate],
) -> list[x509.Certificate]:
    """The shortest path of signatures from the leaf to an anchor; empty without one.

    Each intermediate is tried only once, because a file may contain many certificates with the same
    key, each of which could have signed all others.
    """
    paths, left = [[leaf]], list(between)
    for path in paths:
        if path[-1] in anchors:
            return path
        for anchor in anchors:
            if signed_by(path[-1], anchor):
                return [*path, anchor]
        issuers = [issuer for issuer in left if signed_by(path[-1], issuer)]
        left = [issuer for issuer in left if issuer not in issuers]
        paths += [[*path, issuer] for issuer in issuers]
    return []


def pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def extension_of[Extension: x509.ExtensionType](
    signed: x509.Certificate | x509.CertificateSigningRequest, kind: type[Extension]
) -> Extension | None:
    try:
        return signed.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def ca_constraints(certificate: x509.Certificate) -> x509.BasicConstraints | None:
    """Return None unless it is a CA certificate."""
    constraints = extension_of(certificate, x509.BasicConstraints)
    return constraints if constraints and constraints.ca else None


def _names_of(
    names: x509.SubjectAlternativeName | None, *kinds: type[x509.GeneralName]
) -> tuple[str, ...]:
    return tuple(str(each.value) for kind in kinds for each in names or () if type(each) is kind)


def _signature(certificate: x509.Certificate) -> str:
    name = certificate.signature_algorithm_oid._name
    with_rsa = re.fullmatch(r"(sha(?:1|256|384|512))WithRSAEncryption", name)
    return f"rsa-{with_rsa[1]}" if with_rsa else name.replace("-with-", "-").lower()


def x509_name(name: DistinguishedName) -> x509.Name:
    """ValueError if a part is not valid, such as a country of three letters."""
    return x509.Name([x509.NameAttribute(NAME_PARTS[part], value) for part, value in name])


def distinguished_name(name: x509.Name) -> DistinguishedName:
    """Each value in one line: with line breaks, it could look like advice in a message."""
    return tuple(
        (PART_NAMES.get(part.oid, part.oid.dotted_string), printable(_text(part.value)))
        for part in name
    )


def alternative_names(dns_names: Iterable[str], addresses: Iterable[str]) -> list[x509.GeneralName]:
    """ValueError if a name is not ASCII; international names need their xn-- form."""
    names: list[x509.GeneralName] = [x509.DNSName(name) for name in dns_names]
    return names + [x509.IPAddress(ipaddress.ip_address(address)) for address in addresses]


def key_usage(usages: Iterable[KeyUsage]) -> x509.KeyUsage:
    wanted = set(usages)
    return x509.KeyUsage(**{field: usage in wanted for usage, field in _USAGE_FIELDS.items()})


def key_usages(extension: x509.KeyUsage) -> frozenset[KeyUsage]:
    # cryptography raises an error if the last two are read without key agreement.
    readable = set(KeyUsage)
    if not extension.key_agreement:
        readable -= {KeyUsage.ENCIPHER_ONLY, KeyUsage.DECIPHER_ONLY}
    return frozenset(usage for usage in readable if getattr(extension, _USAGE_FIELDS[usage]))


def extended_key_usage(usages: Iterable[str]) -> x509.ExtendedKeyUsage:
    return x509.ExtendedKeyUsage(
        [EXTENDED_USAGES.get(word) or ObjectIdentifier(word) for word in usages]
    )


def extended_key_usages(extension: x509.ExtendedKeyUsage) -> tuple[str, ...]:
    return tuple(EXTENDED_USAGE_WORDS.get(oid, oid.dotted_string) for oid in extension)


def _text(value: str | bytes) -> str:
    return value if isinstance(value, str) else value.hex()


def subject_problem(part: str, value: str) -> str:
    """Why a part of a subject cannot have this value, as the end of a sentence. Empty if it can."""
    if part == "C" and len(value.encode()) != 2:
        return f'is "{value[:64]}", but a country is a code of two letters, such as "US"'
    if part == "CN" and len(value.encode()) > 64:
        return f"has {len(value.encode())} bytes, but X.509 allows 64"
    return ""
