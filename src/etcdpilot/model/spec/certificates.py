"""Certificates to issue (`CertificateSpec`, `AuthoritySpec`), and the content of existing ones
(`CertificateFacts`). Keys are never part of these values.
"""

import ipaddress
from collections.abc import Iterable
from datetime import datetime, timedelta
from enum import Enum

from msgspec import Struct
from msgspec.structs import force_setattr

DistinguishedName = tuple[
    tuple[str, str], ...
]  # (("C", "US"), ("CN", "etcd-0")), in the certificate's own order

PEER_AUTHORITY = "peer-ca"  # signs what members show each other
CLIENT_AUTHORITY = "client-ca"  # signs what members show clients, and what clients show members

# All authorities that etcdpilot creates have this attribute, and no leaf has it. If a CA and a leaf
# had the same subject, OpenSSL, Python and curl would reject the leaf as self-signed.
AUTHORITY_ATTRIBUTE = "dnQualifier"

SUBJECT_PARTS = ("C", "ST", "L", "O", "OU", "CN", "serialNumber", AUTHORITY_ATTRIBUTE)

DEFAULT_LEAF_LIFETIME = timedelta(days=365)
DEFAULT_AUTHORITY_LIFETIME = timedelta(days=3650)


class Purpose(Enum):
    """Which of a member's listeners, or which client, a certificate is for."""

    SERVER = "server"
    PEER = "peer"
    CLIENT = "client"


class KeyKind(Enum):
    """The keys that etcdpilot creates, such as `KeyKind("rsa-2048")`."""

    ECDSA_P256 = "ecdsa-p256"
    ECDSA_P384 = "ecdsa-p384"
    ECDSA_P521 = "ecdsa-p521"
    RSA_2048 = "rsa-2048"
    RSA_3072 = "rsa-3072"
    RSA_4096 = "rsa-4096"

    @property
    def algorithm(self) -> str:
        return self.value.partition("-")[0]

    @property
    def size(self) -> int:
        """Bits of the modulus, or of the curve's field."""
        return int(self.value.partition("-")[2].lstrip("p"))


class KeyUsage(Enum):
    """The nine bits of the key usage extension, RFC 5280 section 4.2.1.3."""

    DIGITAL_SIGNATURE = "digital signature"
    CONTENT_COMMITMENT = "content commitment"
    KEY_ENCIPHERMENT = "key encipherment"
    DATA_ENCIPHERMENT = "data encipherment"
    KEY_AGREEMENT = "key agreement"
    CERT_SIGN = "cert sign"
    CRL_SIGN = "crl sign"
    ENCIPHER_ONLY = "encipher only"
    DECIPHER_ONLY = "decipher only"


SERVER_AUTH = "server auth"
CLIENT_AUTH = "client auth"

# Server certificates also need clientAuth: etcd's HTTP gateway uses them to connect to its own
# member. Without it, all calls through the gateway fail, although gRPC works.
EXTENDED_USAGES = {
    Purpose.SERVER: (SERVER_AUTH, CLIENT_AUTH),
    Purpose.PEER: (SERVER_AUTH, CLIENT_AUTH),
    Purpose.CLIENT: (CLIENT_AUTH,),
}


class CertificateSpec(Struct, frozen=True):
    """A leaf to issue. ValueError if a name, an address or the lifetime is not valid.

    Empty `usages` and `extended_usages` mean those of the purpose and the key. A `lifetime` of
    None leaves it to the CA: one that etcdpilot has created signs until its own end, and any other
    for a year.
    """

    authority: str
    purpose: Purpose
    common_name: str
    organisation: DistinguishedName = ()
    dns_names: tuple[str, ...] = ()
    ip_addresses: tuple[str, ...] = ()
    lifetime: timedelta | None = DEFAULT_LEAF_LIFETIME
    key: KeyKind = KeyKind.ECDSA_P256
    usages: tuple[KeyUsage, ...] = ()
    extended_usages: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if self.purpose is Purpose.CLIENT and self.organisation and not self.common_name:
            require_organisation(self.organisation)  # a client that logs in with a password
        else:
            require_subject(self.common_name, self.organisation)
        require_lifetime(self.lifetime_under_other_ca)
        for address in self.ip_addresses:
            if str(ipaddress.ip_address(address)) != address:
                raise ValueError(
                    f"write the address {address!r} as {ipaddress.ip_address(address)}"
                )
        if self.purpose is not Purpose.CLIENT and not self.dns_names + self.ip_addresses:
            raise ValueError(
                f"the {self.purpose.value} certificate of {self.common_name} does not cover any host or address"
            )
        force_setattr(self, "usages", self.usages or default_usages(self.key))
        force_setattr(
            self, "extended_usages", self.extended_usages or EXTENDED_USAGES[self.purpose]
        )

    @classmethod
    def of_client(
        cls,
        common_name: str,
        *,
        organisation: DistinguishedName = (),
        authority: str = CLIENT_AUTHORITY,
        lifetime: timedelta | None = DEFAULT_LEAF_LIFETIME,
        key: KeyKind = KeyKind.ECDSA_P256,
    ) -> CertificateSpec:
        """For a client. With etcd's auth, the common name is its user."""
        return cls(authority, Purpose.CLIENT, common_name, organisation, (), (), lifetime, key)

    @property
    def hosts(self) -> tuple[str, ...]:
        return self.dns_names + self.ip_addresses

    @property
    def lifetime_under_other_ca(self) -> timedelta:
        """The lifetime to ask of a CA that etcdpilot has not created, or whose key is outside."""
        return DEFAULT_LEAF_LIFETIME if self.lifetime is None else self.lifetime


class AuthoritySpec(Struct, frozen=True):
    """A certificate authority to create."""

    name: str
    common_name: str
    organisation: DistinguishedName = ()
    lifetime: timedelta = DEFAULT_AUTHORITY_LIFETIME
    key: KeyKind = KeyKind.ECDSA_P256
    path_length: int | None = 0

    def __post_init__(self) -> None:
        require_subject(self.common_name, self.organisation)
        require_lifetime(self.lifetime)


class CertificateFacts(Struct, frozen=True):
    """The content of a certificate. Times are in UTC, fingerprints and identifiers in lower-case
    hex."""

    subject: DistinguishedName
    issuer: DistinguishedName
    serial: int
    dns_names: tuple[str, ...]
    ip_addresses: tuple[str, ...]
    other_names: tuple[str, ...]  # e-mail addresses and URIs among the alternative names
    not_before: datetime
    not_after: datetime
    key_algorithm: str  # rsa, ecdsa, ed25519, …
    key_size: int
    usages: frozenset[KeyUsage]
    extended_usages: tuple[
        str, ...
    ]  # "server auth", "client auth", …; a dotted number where no word is known
    is_ca: bool
    path_length: int | None
    fingerprint: str  # SHA-256 of the DER
    # SHA-256 of the subject public key info: equal where a key and a certificate belong together
    public_key: str
    subject_key_id: str | None
    authority_key_id: str | None
    signature: str  # such as "ecdsa-sha256"

    @property
    def common_name(self) -> str:
        return next((value for part, value in self.subject if part == "CN"), "")

    @property
    def hosts(self) -> tuple[str, ...]:
        return self.dns_names + self.ip_addresses

    @property
    def is_self_issued(self) -> bool:
        return self.subject == self.issuer

    @property
    def is_of_auto_tls(self) -> bool:
        """Tell whether it looks like those that etcd signs for itself."""
        return self.subject == self.issuer == (("O", "etcd"),) and self.key_size == 521

    def days_left(self, now: datetime) -> int:
        """Whole days until it ends; negative once it has ended."""
        return (self.not_after - now) // timedelta(days=1)

    def is_running_out(self, now: datetime) -> bool:
        """Tell whether less than a third of its lifetime is left, so it is renewed."""
        return self.not_after - now < (self.not_after - self.not_before) / 3


def default_usages(key: KeyKind) -> tuple[KeyUsage, ...]:
    """RSA also needs key encipherment for TLS 1.2."""
    if key.algorithm == "rsa":
        return KeyUsage.DIGITAL_SIGNATURE, KeyUsage.KEY_ENCIPHERMENT
    return (KeyUsage.DIGITAL_SIGNATURE,)


def split_hosts(hosts: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Names and addresses apart, each once, in the order given; addresses in canonical form."""
    names: dict[str, None] = {}
    addresses: dict[str, None] = {}
    for host in hosts:
        try:
            addresses[str(ipaddress.ip_address(host.strip("[]")))] = None
        except ValueError:
            names[host] = None
    return tuple(names), tuple(addresses)


def name_text(name: DistinguishedName) -> str:
    """`C=US, ST=CA, CN=etcd-0`, as openssl prints a subject."""
    return ", ".join(f"{part}={value}" for part, value in name) or "(empty)"


def require_subject(common_name: str, organisation: DistinguishedName) -> None:
    """ValueError if a subject is not valid: RFC 5280 allows 64 characters for a common name, and
    two for a country."""
    if not 0 < len(common_name) <= 64:
        raise ValueError(
            f"a common name must have 1 to 64 characters, but {common_name!r} has {len(common_name)}"
        )
    require_organisation(organisation)


def require_organisation(organisation: DistinguishedName) -> None:
    for part, value in organisation:
        if part not in SUBJECT_PARTS or part in ("CN", AUTHORITY_ATTRIBUTE):
            raise ValueError(
                f"{part!r} is not a part of an organisation; use C, ST, L, O, OU or serialNumber"
            )
        if not value:
            raise ValueError(f"the part {part} of the organisation is empty")
        if part == "C" and len(value) != 2:
            raise ValueError(f"a country must be two letters, not {value!r}")


def require_lifetime(lifetime: timedelta) -> None:
    if lifetime <= timedelta(0):
        raise ValueError(f"a lifetime must be positive, not {lifetime}")
