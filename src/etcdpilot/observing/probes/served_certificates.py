"""Fetches the certificates that the ports of members show."""

import asyncio
import ssl
from collections.abc import Iterator, Sequence

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint, is_endpoint
from etcdpilot.etcd.transport.dialer import certified_name, only_accepts, opening_seconds
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import MemberEvidence
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.observing.probes.handshake import HandshakeTarget, served_chain
from etcdpilot.observing.probes.ports import unverifying_context

CHAIN_SECONDS = 0.7
PORTS = {Purpose.SERVER: "client port", Purpose.PEER: "peer port"}
SILENT = Unknown("does not answer")
Chain = Known[tuple[bytes, ...]] | Unknown


class MemberPort(Struct, frozen=True):
    """A port with TLS. `hosts`: what its certificate must cover."""

    member: str
    purpose: Purpose
    endpoint: Endpoint
    hosts: tuple[str, ...] = ()
    is_guessed: bool = False  # another program may listen there
    urls: tuple[str, ...] = ()  # all under which it is known

    @property
    def title(self) -> str:
        if self.is_guessed:
            return f"The certificate of port {self.endpoint.port}, probably its peer port,"
        return f"The certificate of its {PORTS[self.purpose]}"


def port_at(member: str, purpose: Purpose, urls: Sequence[str | Endpoint]) -> Iterator[MemberPort]:
    """The first of the URLs with TLS, if there is one."""
    secure = [
        Endpoint.parse(url) for url in urls if str(url).startswith("https://") and is_endpoint(url)
    ]
    if secure:
        hosts = dict.fromkeys(x for x in map(certified_name, secure) if x not in EVERY_ADDRESS)
        yield MemberPort(member, purpose, secure[0], tuple(hosts), urls=tuple(map(str, secure)))


def ports_of(members: Sequence[MemberEvidence]) -> Iterator[MemberPort]:
    for member in members:
        entry = member.entry
        advertised = entry.client_urls if entry else ()
        yield from port_at(member.name, Purpose.SERVER, (member.url, *advertised))
        yield from port_at(member.name, Purpose.PEER, entry.peer_urls if entry else ())


def ports_of_cluster(wanted: ClusterSpec, connection: ClusterConnection) -> Iterator[MemberPort]:
    for member in wanted.members:
        if endpoint := connection.endpoints.get(member.name):
            yield from port_at(member.name, Purpose.SERVER, (endpoint,))
        yield from port_at(member.name, Purpose.PEER, member.advertise_peer_urls)


async def chains_at(
    ports: Sequence[MemberPort], own: TlsCredentials | None, within: float = CHAIN_SECONDS
) -> dict[MemberPort, Chain]:
    """Peers log each connection that shows no certificate, so ours is shown: where one authority
    signs everything, as with kubeadm, it is accepted."""
    context = unverifying_context(own) if ports else None
    chains = await asyncio.gather(*(chain_at(port.endpoint, context, within) for port in ports))
    return dict(zip(ports, chains, strict=True))


async def chain_at(endpoint: Endpoint, context: ssl.SSLContext | None, within: float) -> Chain:
    if only_accepts(endpoint.host, endpoint.port):
        return SILENT
    target = HandshakeTarget(f"https://{endpoint.address}", b"", server_name=endpoint.name)
    try:
        async with asyncio.timeout(scaled(within) + opening_seconds()):
            chain = await served_chain(target, context)
    except TimeoutError:
        return SILENT
    return Known(chain) if chain else Unknown("cannot be reached with TLS")
