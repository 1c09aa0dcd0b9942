"""The URLs at which etcd listens for clients: `https://10.0.0.11:2379`, `http://[::1]:2379`,
`https://etcd-0.example:2379`."""

from __future__ import annotations

from dataclasses import dataclass, field
from urllib.parse import urlsplit

from etcdpilot.model.errors import SpecError

DEFAULT_PORT = 2379
# What an HTTP/2 client sends first (RFC 9113, 3.4), with empty settings.
HTTP2_GREETING = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes((0, 0, 0, 4, 0, 0, 0, 0, 0))


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One client URL. `host` is an address or a name, IPv6 without brackets.

    Behind a tunnel, `name` is the host in the server's certificate, and `behind` the URL of the
    member, which messages show.

    `is_entrance`: it is a load balancer, a proxy or a forwarded port. Endpoints that differ only
    in `line` get separate connections, which a balancer may lead to different members.

    `listed_as`: the ID of the member that advertises it, if it comes only from the member list.
    Over http, it gets a password only after that member has answered there.
    """

    host: str
    port: int
    secure: bool
    name: str = ""
    behind: str = ""
    is_entrance: bool = False
    line: int = 0
    listed_as: int = field(default=0, compare=False, repr=False)

    @classmethod
    def parse(cls, text: str | Endpoint, *, secure: bool = False) -> Endpoint:
        """Parse a URL. If it has no scheme, which etcdctl allows, `secure` decides between https
        and http. Raises SpecError if it is not valid."""
        if isinstance(text, Endpoint):
            return text
        try:
            return cls._parse(text.strip(), secure)
        except ValueError as wrong:
            shown = f"…@{text.rpartition('@')[2]}" if "@" in text else text
            raise SpecError(
                f"{shown!r} is not an etcd endpoint.",
                why=str(wrong),
                remedy="Write it as https://HOST:PORT or http://HOST:PORT, IPv6 addresses in brackets.",
            ) from None

    @classmethod
    def _parse(cls, text: str, secure: bool) -> Endpoint:
        if "@" in text:  # before urlsplit, whose errors repeat parts of the text
            raise ValueError("it contains more than a host and a port")
        if "://" not in text:
            text = f"{'https' if secure else 'http'}://{text}"
        parts = urlsplit(text)
        if parts.scheme not in ("http", "https"):
            raise ValueError(f"its scheme is {parts.scheme}, not http or https")
        if not parts.hostname or any(character.isspace() for character in parts.hostname):
            raise ValueError("it contains no host")
        if parts.path.strip("/") or parts.query or parts.fragment:
            raise ValueError("it contains more than a host and a port")
        port = DEFAULT_PORT if parts.port is None else parts.port
        return cls(parts.hostname, port, parts.scheme == "https")

    @property
    def address(self) -> str:
        """`host:port`, as gRPC wants its target: 10.0.0.11:2379, [::1]:2379."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def __str__(self) -> str:
        return self.behind or f"{'https' if self.secure else 'http'}://{self.address}"


def is_endpoint(url: str | Endpoint) -> bool:
    try:
        Endpoint.parse(url)
    except SpecError:
        return False
    return True
