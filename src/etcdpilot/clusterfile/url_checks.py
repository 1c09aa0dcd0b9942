"""Checks the four lists of URLs of a member."""

from collections.abc import Callable

from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.report import Path, Report
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS
from etcdpilot.model.spec.cluster import UNREAD_ADDRESS, HostKind, MemberSpec


def check_urls(draft: ClusterDraft, path: Path, member: MemberSpec, report: Report) -> None:
    encrypted = draft.encrypted
    checks: tuple[tuple[str, Callable[[MemberUrl, bool], str]], ...] = (
        ("listen_client_urls", client_listener_problem),
        ("listen_peer_urls", peer_listener_problem),
        ("advertise_client_urls", advertised_url_problem),
        ("advertise_peer_urls", advertised_url_problem),
    )
    for key, find_problem in checks:
        for place, text in enumerate(getattr(member, key)):
            if why := find_problem(MemberUrl.parse(text), encrypted):
                report.error((*path, key.replace("_", "-"), place), f"{text} {why}")
    if not encrypted and any(
        not MemberUrl.parse(url).is_loopback for url in member.listen_client_urls
    ):
        report.warn(
            ("tls", "mode"),
            "every client that can reach these members can read and write all data; use mutual to require certificates",
        )
    loopback = {MemberUrl.parse(url).is_loopback for url in member.advertise_client_urls}
    peers_are_local = all(MemberUrl.parse(url).is_loopback for url in member.advertise_peer_urls)
    if draft.kind is HostKind.SSH and True in loopback and not peers_are_local:
        problem = "is a loopback address, which only clients on the same host can use; write the address of the host"
        report.error((*path, "advertise-client-urls"), problem)


def listen_address_problem(url: MemberUrl) -> str:
    # etcd: `expected IP in URL for binding`, exit 1. localhost is the one name that it resolves
    # itself.
    if is_address(url.host) or url.host == "localhost" or url.host.endswith(UNREAD_ADDRESS):
        return ""
    return (
        "contains a name, but etcd listens on IP addresses only; write the address, 0.0.0.0 or [::]"
    )


def client_listener_problem(url: MemberUrl, encrypted: bool) -> str:
    if why := listen_address_problem(url):
        return why
    if encrypted and url.scheme == "http" and not url.is_loopback:
        return "would allow access without a certificate; write https, or set tls.mode to off"
    return "" if encrypted else wrong_scheme(url, encrypted)


def peer_listener_problem(url: MemberUrl, encrypted: bool) -> str:
    return listen_address_problem(url) or wrong_scheme(url, encrypted)


def advertised_url_problem(url: MemberUrl, encrypted: bool) -> str:
    if url.host in EVERY_ADDRESS:
        return "is not an address to connect to; write the address of the host"
    return wrong_scheme(url, encrypted)


def wrong_scheme(url: MemberUrl, encrypted: bool) -> str:
    if encrypted and url.scheme == "http":
        return "is not encrypted while tls.mode is mutual; write https"
    return (
        ""
        if encrypted or url.scheme == "http"
        else "needs certificates, but tls.mode is off; write http"
    )


def clash(one: MemberUrl, other: MemberUrl) -> bool:
    """Whether one machine cannot have both listeners."""
    return one.port == other.port and (
        one.host == other.host or {one.host, other.host} & set(EVERY_ADDRESS) != set()
    )
