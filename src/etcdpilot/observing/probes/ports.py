"""Asks the ports of a member that gives no status. Its peer port needs neither a login nor a
quorum, and answers while the client port still waits for a leader."""

import asyncio
import json
import ssl
from contextlib import suppress
from copy import replace

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import TlsCredentials, connect_once, listens_behind
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, context_for, get
from etcdpilot.etcd.transport.dialer import is_opaque
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import PATTERN as RELEASE
from etcdpilot.model.state.locks import printable
from etcdpilot.model.state.member_state import Port
from etcdpilot.observing.probes.http_pages import HEX_ID

ACCEPT_SECONDS = 0.5
NO_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")  # OpenSSL's names


class PeerAnswer(Struct, frozen=True):
    """Only `port` is known if the member refuses our certificate. `members`: its member list."""

    url: str = ""
    port: Port = Port.NOT_ASKED
    cluster_id: str = ""  # hex
    members: tuple[MemberEntry, ...] = ()
    version: str | None = None
    is_tls: bool = False  # it gave no list, and the reason was not that it lacks TLS

    def expecting(self, cluster_id: str) -> PeerAnswer:
        """An etcd of another cluster says nothing about the member that should be there."""
        is_foreign = bool(cluster_id and self.cluster_id) and cluster_id != self.cluster_id
        return PeerAnswer(self.url, Port.TAKEN) if is_foreign else self


async def knock(endpoint: Endpoint, seconds: float) -> Port:
    """HANGS for every port that accepts the connection, because nothing is sent."""
    try:
        await connect_once(endpoint, seconds)
    except ConnectionRefusedError:
        return Port.REFUSES
    except OSError:
        return Port.NO_CONNECTION
    return Port.HANGS


async def accepts_connections(endpoint: Endpoint) -> bool | None:
    """Whether its port accepts connections; None if nothing comes back. A busy machine may not have
    seen in time that the call before was refused."""
    port = await knock(endpoint, scaled(ACCEPT_SECONDS))
    if not port.accepts:
        return False if port.is_closed else None
    return not is_opaque(endpoint) or await listens_behind(endpoint, scaled(ACCEPT_SECONDS))


async def ask_peer(url: str, own: TlsCredentials | None, within: float) -> PeerAnswer:
    """What answers at a peer URL."""
    try:
        endpoint = Endpoint.parse(url)
    except SpecError:  # such as unix://…
        return PeerAnswer(url)
    port = await knock(endpoint, within)
    if not port.accepts:
        return PeerAnswer(url, port)
    context = unverifying_context(own) if endpoint.secure else None
    answer = PeerAnswer(url, Port.HANGS)
    try:
        async with asyncio.timeout(within):
            listing = await get(endpoint, "/members", context)
            cluster_id = listing.cluster_id if HEX_ID.fullmatch(listing.cluster_id) else ""
            answer = PeerAnswer(url, Port.RESPONDS, cluster_id, read_members(listing))
            version = read_version(await get(endpoint, "/version", context))
    except TimeoutError:
        return answer
    except (OSError, ValueError) as error:  # a process that refuses our certificate runs
        is_refusal = isinstance(error, ssl.SSLError)  # otherwise it may just have exited
        if not is_refusal and (port := await knock(endpoint, within)).is_closed:
            return PeerAnswer(url, port)
        is_plain = isinstance(error, ssl.SSLError) and error.reason in NO_TLS
        return replace(answer, port=Port.RESPONDS, is_tls=endpoint.secure and not is_plain)
    return replace(answer, version=version)


def unverifying_context(own: TlsCredentials | None) -> ssl.SSLContext:
    """Peers may have a CA that clients do not know, or an expired certificate. Nothing secret is
    sent to them. Our certificate is accepted where one CA signs all, as with kubeadm."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if own is not None:
        with suppress(OSError, ValueError):
            context = context_for(own)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def read_members(answer: HttpResponse) -> tuple[MemberEntry, ...]:
    """Empty if this is not a member list."""

    def urls(texts: list[str] | None) -> tuple[str, ...]:
        return tuple(printable(str(each)) for each in texts or ())

    try:
        return tuple(
            MemberEntry(
                int(each["id"]),
                printable(str(each.get("name", ""))),
                urls(each["peerURLs"]),
                urls(each.get("clientURLs")),
                bool(each.get("isLearner")),
            )
            for each in json.loads(answer.body)
        )
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        return ()


def read_version(answer: HttpResponse) -> str | None:
    try:
        text = str(json.loads(answer.body)["etcdserver"])
    except ValueError, TypeError, KeyError, RecursionError:
        return None
    return text if RELEASE.fullmatch(text) else None
