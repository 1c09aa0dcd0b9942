"""Instructions to start a new member of an external cluster."""

from collections.abc import Iterator, Mapping
from copy import replace

from msgspec import Struct

from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.state.installed import InstalledMember


class Newcomer(Struct, frozen=True):
    """A new member. `peers` has the peer URLs of all members by name, including its own.
    `client_url` and `other_peer_url` are those of another member: the new member uses the same
    scheme and ports."""

    name: str
    peer_url: str
    peers: Mapping[str, tuple[str, ...]]
    client_url: str
    other_peer_url: str
    version: str
    shared_options: tuple[tuple[str, str], ...] = ()
    installed: tuple[InstalledMember, ...] = ()  # its files may be among theirs

    @property
    def own_client_url(self) -> str:
        """The ports for clients and members differ by as much as those of the other member."""
        own, client = MemberUrl.parse(self.peer_url), MemberUrl.parse(self.client_url)
        port = own.port + client.port - MemberUrl.parse(self.other_peer_url).port
        return str(replace(client, host=own.host, port=port if 0 < port < 65536 else client.port))

    @property
    def host(self) -> str:
        return MemberUrl.parse(self.peer_url).host


def start_instructions(new: Newcomer) -> Iterator[str]:
    yield f"Start etcd {new.version} on {new.host}, with an empty data directory and these options:"
    yield ""
    yield from (f"    --{name}={value}" for name, value in options(new))
    files = list(certificates(new))
    if files:
        yield ""
        yield "It needs certificates from the same CAs as the other members:"
        yield from files


def options(new: Newcomer) -> Iterator[tuple[str, str]]:
    urls = ",".join(f"{name}={url}" for name in sorted(new.peers) for url in new.peers[name])
    yield "name", new.name
    yield "initial-cluster-state", "existing"
    yield "initial-cluster", urls
    yield "initial-advertise-peer-urls", new.peer_url
    yield "listen-peer-urls", listening(new.peer_url)
    yield "advertise-client-urls", new.own_client_url
    yield "listen-client-urls", listening(new.own_client_url)
    yield from new.shared_options


def listening(url: str) -> str:
    """The URL to listen on, which must not contain a name."""
    found = MemberUrl.parse(url)
    return str(found if is_address(found.host) else replace(found, host="0.0.0.0"))


def certificates(new: Newcomer) -> Iterator[str]:
    """The certificates that it needs, the names in them, and their options."""
    for what, url, prefix in (
        ("a peer certificate", new.peer_url, "peer-"),
        ("a server certificate", new.own_client_url, ""),
    ):
        if url.startswith("https:"):
            yield f"  {what}, valid for {new.host}:"
            yield f"    --{prefix}cert-file=…  --{prefix}key-file=…  --{prefix}trusted-ca-file=…  --{prefix}client-cert-auth"
