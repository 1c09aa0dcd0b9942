"""Converts subjects, alternative names and usages between text and X.509."""

import ipaddress
from collections.abc import Iterable

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID, ObjectIdentifier

from etcdpilot.model.spec.certificates import DistinguishedName, KeyUsage
from etcdpilot.model.state.locks import printable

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
