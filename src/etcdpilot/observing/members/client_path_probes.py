"""Connects to members in the ways of other clients: through the HTTP gateway, through the v2 API,
and at the URLs in the member list. Sends no password, and changes nothing."""

import asyncio
import json
import os
import re
import socket
import ssl
from collections.abc import Iterator, Set
from contextlib import suppress
from ipaddress import ip_address, ip_network

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, HttpSession, NotHttp, get
from etcdpilot.etcd.transport.dialer import DETOURS
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.etcd.v2.v2_client import v2_store_at
from etcdpilot.model.addresses import THIS_MACHINE, MemberUrl, is_address, is_own_machine
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.gateway import REFUSES_COMMON_NAMES, gateway_prefix
from etcdpilot.model.etcd.peer_urls import options_contradict, other_peer_url, urls_in
from etcdpilot.model.etcd.v2_api import REMOVED, V2Store
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.reports.client_path_results import (
    Addresses,
    ClientAdmission,
    GatewayAnswer,
    GatewayState,
    HttpApis,
    Obstacle,
    PeerPorts,
)
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.state.locks import printable
from etcdpilot.observing.probes.http_pages import context_of, options_in, within_time
from etcdpilot.observing.probes.ports import accepts_connections, unverifying_context

# Counts the key `etcdpilot`. Learners and members without a leader answer this too.
READ = json.dumps({"key": "ZXRjZHBpbG90", "serializable": True, "count_only": True})
WANTS_LOGIN = ("etcdserver: user name is empty", "etcdserver: permission denied")
CANNOT_DIAL = "while dialing"  # the words of gRPC for a failure before the handshake
HOST_MISMATCH = (62, 64)  # of OpenSSL's X509_V_ERR_…
CERTIFICATE_SECONDS = 2.0
# The prefix and the end of a key. Other programs use /service/ too.
KEYS_OF_USERS = {"APISIX": ("/apisix/", b""), "Patroni": ("/service/", b"/initialize")}
FIRST_KEYS, KEYS_SECONDS = 200, 2.0
MISDIRECTED = 421
SERVER_ID = re.compile(r'etcd_server_id\{server_id="(\w+)')


# The gateway and the v2 API


async def http_apis(session: HttpSession, within: float) -> HttpApis:
    """This asks for the release first, because the prefix depends on it."""
    release = await within_time(release_at(session), "/version", within)
    if isinstance(release, Unknown):
        return HttpApis(release, release)
    if release.value is None:
        only_grpc = Known(GatewayAnswer(GatewayState.ONLY_GRPC))
        return HttpApis(only_grpc, Unknown("the port serves only gRPC"))
    gateway = await within_time(gateway_at(session, release.value), "the gateway", within)
    if release.value.line >= REMOVED:
        return HttpApis(gateway, Known(V2Store.OFF))
    return HttpApis(gateway, await within_time(v2_store_at(session), "/v2/keys", within))


async def release_at(session: HttpSession) -> Version | None:
    """Of the member: that of the cluster is 3.0.0 until all first members have started. None if the
    port does not speak HTTP."""
    try:
        answer = await session.request("GET", "/version", first=1024)
    except NotHttp, ConnectionResetError:
        return None
    if answer.status != 200:
        raise ValueError(f"/version answered {answer.status}")
    server = str(fields_of(answer).get("etcdserver"))
    if not PATTERN.fullmatch(server):
        raise ValueError("/version names no release of etcd")
    return Version.parse(server)


async def gateway_at(session: HttpSession, release: Version) -> GatewayAnswer:
    prefix = gateway_prefix(release)
    path = f"{prefix}/kv/range"
    answer = await session.request("POST", path, READ, "application/json", first=1024)
    fields = fields_of(answer)
    error = str(fields.get("message") or fields.get("error") or "")
    if answer.status == 200 and "header" in fields:
        may_be_server = session.endpoint.secure and release.line < REFUSES_COMMON_NAMES
        return GatewayAnswer(GatewayState.WORKS, prefix, None if may_be_server else False)
    if answer.status == 404:
        return GatewayAnswer(GatewayState.OFF, prefix)
    if answer.status == 400 and answer.body.startswith("CommonName"):
        return GatewayAnswer(GatewayState.REFUSES_COMMON_NAME, prefix, True)
    if error.startswith("etcdserver:"):
        return GatewayAnswer(GatewayState.WORKS, prefix, True if error in WANTS_LOGIN else None)
    if answer.status >= 500 and error:
        reached = session.endpoint.secure and CANNOT_DIAL not in error
        return GatewayAnswer(GatewayState.BROKEN, prefix, said=printable(error), at_tls=reached)
    raise ValueError(f"{path} answered {answer.status}")


async def gateway_users_by_keys(
    evidence: ClusterEvidence, connection: ClusterConnection
) -> tuple[str, ...]:
    """Name the programs that need the gateway, and have keys at their default prefixes.

    It asks only if a gateway is off or broken. Keys that this user may not read name nobody.
    """
    answers = known_values((each.name, each.gateway) for each in evidence.members if each.answers)
    if not any(x.state in (GatewayState.OFF, GatewayState.BROKEN) for x in answers.values()):
        return ()
    users, keys = [], connection.client().kv
    for program, (prefix, ending) in KEYS_OF_USERS.items():
        with suppress(EtcdpilotError):
            first = await keys.range(
                prefix, prefix=True, limit=FIRST_KEYS, keys_only=True, timeout=scaled(KEYS_SECONDS)
            )
            if any(each.key.endswith(ending) for each in first.kvs):
                users.append(program)
    return tuple(users)


def fields_of(answer: HttpResponse) -> dict[str, object]:
    try:
        document = json.loads(answer.body)
    except ValueError, RecursionError:
        return {}
    return document if isinstance(document, dict) else {}


# The URLs in the member list


async def addresses_of(
    member: MemberEvidence,
    way: Endpoint | None,
    context: ssl.SSLContext | None,
    within: float,
    ids: Set[str],
) -> Addresses:
    """Usually nothing is left to try. Behind a tunnel, this machine is not where clients are."""
    if way is None or way.behind or member.entry is None or not member.answers:
        return Addresses()
    urls = other_client_urls(member, way)
    ports, *obstacles = await asyncio.gather(
        peer_ports(member), *(obstacle_at(url, way, context, within, ids) for url in urls)
    )
    assert ports is None or isinstance(ports, PeerPorts)
    tried = zip(urls, obstacles, strict=True)
    return Addresses(
        tuple((str(url), each) for url, each in tried if isinstance(each, Obstacle)), ports
    )


def other_client_urls(member: MemberEvidence, way: Endpoint) -> tuple[MemberUrl, ...]:
    """Without those that only the member's own machine can use, as kubeadm advertises them."""
    assert member.entry is not None
    used = MemberUrl("https" if way.secure else "http", way.host, way.port)
    is_remote = not any(is_own_machine(url.host) for url in urls_in(*member.entry.peer_urls))
    return tuple(
        url
        for url in urls_in(*member.entry.client_urls)
        if url != used and not (is_remote and is_own_machine(url.host))
    )


async def obstacle_at(
    url: MemberUrl,
    used: Endpoint | None,
    context: ssl.SSLContext | None,
    within: float,
    ids: Set[str],
) -> Obstacle | None:
    """None also if it only wants other certificates than ours, or serves only gRPC."""
    if used and (url.host, url.port) == (used.host, used.port):
        return None if await has_scheme(url, within) else Obstacle.OTHER_SCHEME
    try:
        async with asyncio.timeout(within):
            answer = page = await get(Endpoint.parse(str(url)), "/version", context)
            if used is None or not is_address(url.host):
                page = await get(Endpoint.parse(str(url)), "/metrics", context)
    except socket.gaierror:
        return Obstacle.UNKNOWN_NAME
    except ConnectionRefusedError:
        return Obstacle.REFUSED
    except ssl.SSLCertVerificationError as error:
        return Obstacle.NOT_IN_SANS if error.verify_code in HOST_MISMATCH else None
    except ssl.SSLError, ConnectionError, ValueError:
        return None
    except OSError:
        return Obstacle.SILENT
    if answer.status == MISDIRECTED:
        return Obstacle.NOT_WHITELISTED
    if ids and (own_id := SERVER_ID.search(page.body)) and own_id[1] not in ids:
        return Obstacle.OTHER_CLUSTER
    return None if "etcdserver" in fields_of(answer) else Obstacle.OTHER_SERVER


async def has_scheme(url: MemberUrl, within: float) -> bool:
    """etcd can serve http and https at one port."""
    try:
        async with asyncio.timeout(within):
            answer = await get(Endpoint.parse(str(url)), "/version", unverifying_context(None))
    except ssl.SSLError as error:
        return "ALERT" in (error.reason or "")  # it wants a certificate
    except OSError, ValueError:
        return False
    return "etcdserver" in fields_of(answer)


async def peer_ports(member: MemberEvidence) -> PeerPorts | None:
    assert member.entry is not None
    listed, options = member.entry.peer_urls, options_in(member.arguments)
    other = other_peer_url(listed, options, member.entry.client_urls)
    if other is None or options_contradict(listed, options, other):
        return None
    endpoints = (Endpoint.parse(str(url)) for url in (other, *urls_in(*listed)))
    at_other, *at_listed = await asyncio.gather(*map(accepts_connections, endpoints))
    return PeerPorts(next(each for each in (True, None, False) if each in at_listed), at_other)


# Who is let in


async def admission_of(evidence: ClusterEvidence, connection: ClusterConnection) -> ClientAdmission:
    """Asks only what the answers so far do not show, because members log these attempts."""
    answering = [member for member in evidence.members if member.answers]
    enabled = evidence.auth_enabled
    if enabled is None and any(isinstance(each.read, Known) for each in answering):
        from etcdpilot.observing.members.etcd_users import ask_whether_enabled

        enabled = await ask_whether_enabled(connection)
    secure = [each for each in answering if each.url.startswith("https:") and not enabled]
    if connection.credentials is None or not connection.credentials.certificate:
        return ClientAdmission(enabled, tuple(each.name for each in secure))
    open_ = await asyncio.gather(*map(answers_without_certificate, secure))
    return ClientAdmission(
        enabled, tuple(each.name for each, yes in zip(secure, open_, strict=True) if yes)
    )


async def answers_without_certificate(member: MemberEvidence) -> bool:
    """With a `trusted-ca-file`, etcd asks for one even without `client-cert-auth`."""
    if options_in(member.arguments).get("trusted-ca-file"):
        return False
    asking = get(Endpoint.parse(member.url), "/version", unverifying_context(None))
    answer = await within_time(asking, "/version", scaled(CERTIFICATE_SECONDS))
    return isinstance(answer, Known) and answer.value.status == 200


# Other names of the members


async def try_names(
    evidence: ClusterEvidence, connection: ClusterConnection
) -> dict[MemberUrl, Obstacle | None]:
    """Return the obstacle at each URL. Behind a tunnel, this machine is not where clients are."""
    answering = urls_in(*(each.url for each in evidence.members if each.answers))
    if not answering or any(each.behind for each in connection.endpoints.values()):
        return {}
    ids = evidence.names_by_id.keys()
    urls = tuple(dict.fromkeys(untried_urls(evidence)))
    tries = (obstacle_at(url, None, context_of(connection), scaled(1.0), ids) for url in urls)
    proxied = {url: Obstacle.PROXIED for url in answering if not DETOURS and is_proxied(url)}
    return proxied | dict(zip(urls, await asyncio.gather(*tries), strict=True))


def untried_urls(evidence: ClusterEvidence) -> Iterator[MemberUrl]:
    tried: set[MemberUrl] = set()
    for member in evidence.members:
        tried.update(urls_in(member.url, *(member.entry.client_urls if member.entry else ())))
        if member.answers and isinstance(member.gateway, Unknown):
            yield from urls_in(member.url)
    for consumer in evidence.consumers:
        urls = [url for url in urls_in(*consumer.endpoints) if url not in tried]
        yield from (x for x in urls if consumer.where == THIS_MACHINE or not is_own_machine(x.host))


def is_proxied(url: MemberUrl) -> bool:
    """Follow Go's rules. gRPC takes HTTPS_PROXY also for http."""
    variables = {name.lower(): value for name, value in os.environ.items() if value}
    if url.is_loopback or not {"https_proxy", f"{url.scheme}_proxy"} & variables.keys():
        return False
    for entry in variables.get("no_proxy", "").lower().replace(",", " ").split():
        name = entry.removesuffix(f":{url.port}").lstrip("*.")
        if entry == "*" or f".{url.host.lower()}".endswith(f".{name}"):
            return False
        with suppress(ValueError):
            if ip_address(url.host) in ip_network(name, strict=False):
                return False
    return True
