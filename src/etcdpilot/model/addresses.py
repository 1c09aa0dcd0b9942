"""URLs of members, parsed once and printed like etcd does."""

from __future__ import annotations

import ipaddress
from urllib.parse import urlsplit

from msgspec import Struct

# Another machine that connects to one of these connects to itself.
THIS_MACHINE = "this machine"
OWN_MACHINE = ("localhost", "::1", "0.0.0.0", "::")
# The variables that send connections through a proxy.
PROXIES = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy")
EXPORTER = "127.0.0.1:2378"  # where `monitor export` listens by default


class MemberUrl(Struct, frozen=True):
    """`https://10.0.0.1:2380`, `http://[::1]:2379`, `https://etcd-0.example.com:2380`."""

    scheme: str
    host: str  # without brackets
    port: int

    @classmethod
    def parse(cls, text: str) -> MemberUrl:
        """ValueError says which part is wrong.

        etcd itself refuses a missing port, a path, or an IPv6 address without brackets (at start,
        one at a time).
        """
        parts = urlsplit(text)
        if parts.scheme not in ("http", "https"):
            raise ValueError(f"{text!r} must begin with http:// or https://")
        if parts.path not in ("", "/") or parts.query or parts.fragment or parts.username:
            raise ValueError(f"{text!r} must be a scheme, a host and a port, nothing more")
        try:
            port = parts.port
        except ValueError as error:
            raise ValueError(f"{text!r} has no port between 1 and 65535") from error
        if not parts.hostname or not port:
            raise ValueError(
                f"{text!r} must name a host and a port; write an IPv6 address in brackets"
            )
        return cls(parts.scheme, parts.hostname, port)

    @property
    def is_loopback(self) -> bool:
        if self.host == "localhost":
            return True
        return is_address(self.host) and ipaddress.ip_address(self.host).is_loopback

    def __str__(self) -> str:
        return f"{self.scheme}://{bracketed(self.host)}:{self.port}"


def bracketed(host: str) -> str:
    """A host for a URL: with brackets around an IPv6 address."""
    return f"[{host}]" if ":" in host else host


def is_own_machine(host: str) -> bool:
    return host in OWN_MACHINE or host.startswith(("127.", "::ffff:127."))


def host_part(url: str) -> str:
    return MemberUrl.parse(url).host


def is_address(text: str) -> bool:
    """Whether it is an IP address rather than a name."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
