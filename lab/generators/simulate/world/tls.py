"""Decides whether two parties accept each other's certificates, at a virtual time."""

from functools import lru_cache
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from etcdpilot.model.reports.handshakes import HandshakeOutcome as Outcome

OF_CLIENT = {
    Outcome.WRONG_AUTHORITY: Outcome.CLIENT_OF_ANOTHER_AUTHORITY,
    Outcome.EXPIRED: Outcome.CLIENT_EXPIRED,
    Outcome.NOT_YET_VALID: Outcome.CLIENT_NOT_YET_VALID,
}


class Party(NamedTuple):
    """In PEM. Empty: it has none."""

    trusted: bytes = b""
    certificate: bytes = b""
    key: bytes = b""
    revocation_list: bytes | None = None  # in DER. None: it has no such option

    @property
    def is_usable(self):
        return belong_together(self.certificate, self.key)

    @property
    def chain(self):
        return tuple(each.public_bytes(Encoding.DER) for each in parsed(self.certificate))

    @property
    def common_name(self):
        return common_name(self.certificate)


def handshake(client, server, name, now):
    """`name`: what the client expects in the certificate of the server."""
    if not server.is_usable:
        return Outcome.FAILED
    if problem := problem_with(server.certificate, client.trusted, now):
        return problem
    if name not in names_in(server.certificate):
        return Outcome.NAME_MISMATCH
    if not server.trusted:
        return Outcome.ACCEPTED
    if not client.is_usable:
        return Outcome.CLIENT_MISSING
    if problem := OF_CLIENT.get(problem_with(client.certificate, server.trusted, now)):
        return problem
    return Outcome.FAILED if refuses_by_list(server, client) else Outcome.ACCEPTED


def refuses_by_list(server, client):
    """etcd compares only serial numbers, and refuses everybody if it cannot read its list."""
    if server.revocation_list is None:
        return False
    listed = listed_serials(server.revocation_list)
    return listed is None or any(x.serial_number in listed for x in parsed(client.certificate))


@lru_cache(maxsize=256)
def listed_serials(der):
    try:
        return frozenset(each.serial_number for each in x509.load_der_x509_crl(der))
    except ValueError:
        return None


def problem_with(certificate, trusted, now):
    periods = valid_periods(certificate, trusted)
    if not periods:
        return Outcome.WRONG_AUTHORITY
    if any(begin <= now <= end for begin, end in periods):
        return None
    return Outcome.EXPIRED if now > periods[0][1] else Outcome.NOT_YET_VALID


@lru_cache(512)
def valid_periods(certificate, trusted):
    """One for each way from the certificate to a trusted CA."""
    if not parsed(certificate):
        return ()
    leaf, *intermediates = parsed(certificate)
    ways = [(leaf,), *((leaf, each) for each in intermediates if has_signed(each, leaf))]
    chains = [(*way, ca) for way in ways for ca in parsed(trusted) if has_signed(ca, way[-1])]
    return tuple(
        (
            max(each.not_valid_before_utc for each in chain).timestamp(),
            min(each.not_valid_after_utc for each in chain).timestamp(),
        )
        for chain in chains
    )


def has_signed(issuer, certificate):
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


@lru_cache(512)
def parsed(pem):
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        return []


@lru_cache(512)
def belong_together(certificate, key):
    try:
        own = load_pem_private_key(key, None, unsafe_skip_rsa_key_validation=True)
        return own.public_key() == parsed(certificate)[0].public_key()
    except ValueError, IndexError:
        return False


@lru_cache(512)
def names_in(certificate):
    extensions = (each.value for each in parsed(certificate)[0].extensions)
    lists = (each for each in extensions if isinstance(each, x509.SubjectAlternativeName))
    return {str(name.value) for names in lists for name in names}


@lru_cache(512)
def common_name(certificate):
    names = parsed(certificate)[0].subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    return names[0].value if names else ""
