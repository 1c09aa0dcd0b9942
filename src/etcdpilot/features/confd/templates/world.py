"""What a template may ask of the machine that it is rendered on."""

import fcntl
import os
import socket
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path

from msgspec import Struct

_SIOCGIFADDR = 0x8915


class SrvAnswer(Struct, frozen=True):
    """One answer to a question for SRV records; `target` keeps its trailing dot."""

    target: str
    port: int
    priority: int
    weight: int


def _addresses(name: str) -> Sequence[str]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return ()
    return sorted({str(address[4][0]) for address in found})


def _services(service: str, protocol: str, name: str) -> Sequence[SrvAnswer]:
    import dns.exception
    import dns.resolver

    asked = f"_{service}._{protocol}.{name}" if service or protocol else name
    try:
        answers = dns.resolver.resolve(asked, "SRV", lifetime=5)
    except dns.exception.DNSException, OSError:
        return ()
    return [SrvAnswer(str(one.target), one.port, one.priority, one.weight) for one in answers]


def _ipv4_of(name: str) -> list[str]:

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        try:
            answer = fcntl.ioctl(asking, _SIOCGIFADDR, name.encode()[:15].ljust(256, b"\0"))
        except OSError:
            return []
    return [socket.inet_ntoa(answer[20:24])]


def _ipv6_of(name: str) -> list[str]:
    try:
        lines = Path("/proc/net/if_inet6").read_text().splitlines()
    except OSError:
        return []
    rows = [line.split() for line in lines]
    return [
        socket.inet_ntop(socket.AF_INET6, bytes.fromhex(row[0])) for row in rows if row[5] == name
    ]


def _interface_addresses(name: str) -> Sequence[str]:
    return [*_ipv4_of(name), *_ipv6_of(name)]


class TemplateEnvironment(Struct, frozen=True):
    """`environment(name)` is "" when it is not set. Lookups that fail give nothing. Addresses come
    as text."""

    environment: Callable[[str], str] = lambda name: os.environ.get(name, "")
    now: Callable[[], datetime] = lambda: datetime.now().astimezone()
    file_exists: Callable[[str], bool] = lambda path: Path(path).exists()
    addresses: Callable[[str], Sequence[str]] = _addresses  # of a host's name, IPv4 and IPv6
    services: Callable[[str, str, str], Sequence[SrvAnswer]] = _services
    hostname: Callable[[], str] = socket.gethostname
    interface_addresses: Callable[[str], Sequence[str]] = _interface_addresses
