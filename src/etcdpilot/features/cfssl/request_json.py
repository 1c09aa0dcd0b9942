"""The JSON of a certificate request: `{"CN": …, "hosts": […], "key": {…}, "names": […], "ca":
{…}}`."""

import ipaddress
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import timedelta
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from msgspec import Struct

from etcdpilot.features.cfssl.cfssl_errors import (
    KEY_GENERATION,
    REQUEST,
    REQUEST_INVALID,
    CfsslError,
)
from etcdpilot.features.cfssl.go_json_fields import JsonObject
from etcdpilot.model.spec.certificates import KeyKind
from etcdpilot.pki.certificate_parser import NAME_PARTS, subject_problem
from etcdpilot.pki.private_keys import PrivateKey, make_key

AUTHORITY_EXPIRY = timedelta(hours=43800)  # five years, whatever the signing configuration says

# One relative name per part, with as many values as there are entries of it, as Go's pkix.Name
# writes a subject.
PART_ORDER = ("C", "ST", "L", "O", "OU")

HOST_ORDER = (x509.DNSName, x509.RFC822Name, x509.IPAddress, x509.UniformResourceIdentifier)

_NAME = re.compile(r"[A-Za-z0-9_*](?:[A-Za-z0-9_*-]*[A-Za-z0-9_])?", re.ASCII)


class CfsslRequest(Struct, frozen=True):
    """What one JSON asks for. `expiry` and `path_length` count for a CA alone."""

    subject: x509.Name
    hosts: list[x509.GeneralName]
    make_key: Callable[[], PrivateKey]
    expiry: timedelta
    path_length: int | None


def read_request(text: bytes | str, hostname: str = "") -> CfsslRequest:
    """Read the JSON; `hostname` (separated by commas) takes the place of its hosts. CfsslError says
    what is wrong."""
    document = JsonObject.read(text, "the request", REQUEST)
    authority = document.section("ca")
    hosts = hostname.split(",") if hostname else document.texts("hosts")
    return CfsslRequest(
        subject=read_subject(document),
        hosts=read_hosts(hosts),
        make_key=_key_maker(document.section("key")),
        expiry=(authority.duration("expiry") if authority else None) or AUTHORITY_EXPIRY,
        path_length=_path_length(authority) if authority else None,
    )


def read_subject(document: JsonObject) -> x509.Name:
    names = document.sections("names")
    parts = [(part, [name.text(part) for name in names]) for part in PART_ORDER]
    parts += [("CN", [document.text("CN")]), ("serialNumber", [document.text("serialnumber")])]
    try:
        return x509.Name([_relative_name(part, values) for part, values in parts if any(values)])
    except ValueError as error:
        raise CfsslError(REQUEST, f"the subject cannot be written: {error}") from None


def read_hosts(hosts: Iterable[str]) -> list[x509.GeneralName]:
    """Sort the hosts by kind; CfsslError lists those that are neither names nor addresses.

    An empty one is passed over: the classic tutorials write `"hosts": [""]` for none.
    """
    names = {host: _host(host) for host in map(str.strip, hosts) if host}
    if bad := [host for host, name in names.items() if name is None]:
        raise CfsslError(
            REQUEST_INVALID,
            f"neither host names nor addresses: {', '.join(map(repr, bad))}",
            why="No client could use a certificate for them.",
            remedy="Write addresses without a port, and names of letters, digits, dots and hyphens.",
        )
    distinct = dict.fromkeys(names.values())
    return [name for kind in HOST_ORDER for name in distinct if isinstance(name, kind)]


def _host(host: str) -> x509.GeneralName | None:
    with suppress(ValueError):
        return x509.IPAddress(ipaddress.ip_address(host.strip("[]")))
    if "://" in host and host.isascii() and (parts := urlsplit(host)).scheme and parts.netloc:
        return x509.UniformResourceIdentifier(host)
    if re.fullmatch(r"[^@\s<>]+@[^@\s<>]+", host, re.ASCII) and _is_name(host.partition("@")[2]):
        return x509.RFC822Name(host)
    return x509.DNSName(host) if _is_name(host) else None


def _is_name(name: str) -> bool:
    labels = name.removesuffix(".").split(".")
    # 10.0.0.300 is neither an address nor a name. If the last label has digits only, an address was
    # meant.
    meant_address = len(labels) > 1 and labels[-1].isdigit()
    return (
        len(name) <= 253
        and not meant_address
        and all(_NAME.fullmatch(label) and len(label) <= 63 for label in labels)
    )


def _key_maker(section: JsonObject | None) -> Callable[[], PrivateKey]:
    """cfssl's limits: ECDSA 256, 384 and 521, RSA from 2048 to 8192 bits; ECDSA 256 where nothing
    is given."""
    algorithm, size = (section.text("algo"), section.number("size")) if section else ("ecdsa", 256)
    match algorithm:
        case "rsa" if 2048 <= size <= 8192:
            return lambda: rsa.generate_private_key(public_exponent=65537, key_size=size)
        case "ecdsa" if size in (256, 384, 521):
            return lambda: make_key(KeyKind(f"ecdsa-p{size}"))
        case "rsa":
            words = "RSA key is too weak" if size < 2048 else "RSA key size too large"
            advice = f"{size} bits; use 2048, 3072 or 4096"
        case "ecdsa":
            words, advice = "invalid curve", f"{size}; use 256, 384 or 521"
        case _:
            words, advice = "invalid algorithm", f"{algorithm!r}; use rsa or ecdsa"
    raise CfsslError(KEY_GENERATION, words, why=f"The request has {advice}.")


def _path_length(authority: JsonObject) -> int | None:
    """0 means "not limited" unless `pathlenzero` is set."""
    length = authority.number("pathlen")
    if length < 0:
        raise authority.error("pathlen", "must not be negative")
    return length if length > 0 or authority.flag("pathlenzero") else None


def _relative_name(part: str, values: list[str]) -> x509.RelativeDistinguishedName:
    attributes = []
    for value in dict.fromkeys(filter(None, values)):
        if problem := subject_problem(part, value):
            raise ValueError(f"{part} {problem}")
        attributes.append(x509.NameAttribute(NAME_PARTS[part], value))
    return x509.RelativeDistinguishedName(attributes)
