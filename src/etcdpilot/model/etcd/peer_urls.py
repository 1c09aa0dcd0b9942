"""Whether the member list has the peer URL at which a running member listens.

etcd reads `initial-advertise-peer-urls` only at the first start. Afterwards, neither does the
option change the list, nor `member update` the option. So either may be the outdated one.
"""

from collections.abc import Mapping
from contextlib import suppress

from etcdpilot.model.addresses import MemberUrl, is_address

EVERY_ADDRESS = ("0.0.0.0", "::")


def urls_in(*texts: str) -> tuple[MemberUrl, ...]:
    """Of lists with commas. Unix sockets are left out."""
    found = []
    for text in ",".join(texts).split(","):
        with suppress(ValueError):
            found.append(MemberUrl.parse(text.strip()))
    return tuple(found)


def may_lead_to(url: MemberUrl, listener: MemberUrl) -> bool:
    """A name may stand for any address."""
    if (url.scheme, url.port) != (listener.scheme, listener.port):
        return False
    if listener.host in (url.host, *EVERY_ADDRESS):
        return True
    if "localhost" in (url.host, listener.host):
        return {url.host, listener.host} <= {"localhost", "127.0.0.1", "::1"}
    return not is_address(url.host)


def other_peer_url(
    listed: tuple[str, ...], options: Mapping[str, str], client_urls: tuple[str, ...]
) -> MemberUrl | None:
    """Where the member may be instead. None if its options agree with the list.

    Without options, that is the host which it advertises to clients: etcd updates these URLs at
    every start.
    """
    peers = urls_in(*listed)
    if not peers:
        return None
    if "initial-advertise-peer-urls" in options:
        claimed = urls_in(options["initial-advertise-peer-urls"])
        return None if not claimed or set(claimed) & set(peers) else claimed[0]
    hosts = [url.host for url in urls_in(*client_urls) if url.host not in EVERY_ADDRESS]
    if not hosts or any(url.host in hosts for url in peers):
        return None
    return MemberUrl(peers[0].scheme, hosts[0], peers[0].port)


def options_contradict(
    listed: tuple[str, ...], options: Mapping[str, str], other: MemberUrl
) -> bool:
    """Whether the options alone prove that other members cannot reach it at the listed URLs."""
    peers, listeners = urls_in(*listed), urls_in(options.get("listen-peer-urls", ""))
    if not any(may_lead_to(other, listener) for listener in listeners):
        return False
    if all(url.is_loopback for url in peers) and not other.is_loopback:
        return "initial-advertise-peer-urls" in options
    return not any(may_lead_to(url, listener) for url in peers for listener in listeners)
