"""The certificates of a cluster that somebody else runs: what its listeners show, and the client
certificate that is used from here."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from etcdpilot.etcd.authorities import system_authorities
from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.observing.handshake import HandshakeTarget, shake_hands
from etcdpilot.pki.checks import CertificateContext, check_certificate
from etcdpilot.pki.reading import chain, read_certificate
from etcdpilot.pki.remedies import IssuedBy


async def look_at_external_certificates(
    wanted: ClusterSpec, connection: ClusterConnection, now: datetime
) -> CertificateReport:
    """What each listener shows. Peer ports that are closed to this machine are left out."""
    trusted = (connection.credentials.ca if connection.credentials else b"") or (
        system_authorities() or b""
    )
    rows, unseen = list(own_row(connection.credentials, now)), []
    for found in await asyncio.gather(
        *(look_at_member(member, connection, trusted, now) for member in wanted.members)
    ):
        for each in found:
            if isinstance(each, CertificateRow):
                rows.append(each)
            else:
                unseen.append(each)
    return CertificateReport(wanted.name, now, tuple(rows), unseen=tuple(unseen))


def own_row(own: TlsCredentials | None, now: datetime) -> Iterator[CertificateRow]:
    if own is not None and own.certificate:
        facts = read_certificate(own.certificate)
        where = "this machine, the client certificate"
        use = CertificateContext(where, IssuedBy.OTHER, Purpose.CLIENT)
        row = CertificateRow("this machine", "client certificate", "client", "etcdpilot", facts)
        yield replace(row, findings=check_certificate(facts, use, now))


async def look_at_member(
    member: MemberSpec, connection: ClusterConnection, trusted: bytes, now: datetime
) -> list[CertificateRow | tuple[str, str]]:
    """A row for each listener, or the member and why nothing was seen."""
    found: list[CertificateRow | tuple[str, str]] = []
    endpoint = connection.endpoints.get(member.name)
    if endpoint is not None and endpoint.secure:
        name = endpoint.name or endpoint.host
        url = f"https://{endpoint.address}"
        answer = await shake_hands(HandshakeTarget(url, trusted, server_name=name), now=now)
        if answer.chain:
            leaf = read_certificate(answer.chain[0])
            way_up = chain(as_text(answer.chain), trusted)
            use = CertificateContext(
                f"{member.name} {url}",
                IssuedBy.OTHER,
                Purpose.SERVER,
                addresses=(name,),
                chain=way_up,
            )
            found.append(listener_row(member, url, leaf, use, now))
        else:
            found.append((member.name, f"{answer.outcome.value} ({url})"))
    for url in member.advertise_peer_urls[:1]:
        if url.startswith("https:"):
            answer = await shake_hands(HandshakeTarget(url, trusted), now=now)
            if answer.chain:
                peer = Endpoint.parse(url)
                use = CertificateContext(
                    f"{member.name} {url}", IssuedBy.OTHER, Purpose.PEER, addresses=(peer.host,)
                )
                leaf = read_certificate(answer.chain[0])
                found.append(listener_row(member, url, leaf, use, now))
    return found


def listener_row(
    member: MemberSpec,
    url: str,
    leaf: CertificateFacts,
    use: CertificateContext,
    now: datetime,
) -> CertificateRow:
    assert use.purpose is not None
    row = CertificateRow(member.name, url, use.purpose.value, "the listener", leaf, shown=True)
    trusted = None if use.chain is None else bool(use.chain)
    return replace(row, trusted=trusted, findings=check_certificate(leaf, use, now))


def as_text(certificates: tuple[bytes, ...]) -> bytes:
    return "".join(map(ssl.DER_cert_to_PEM_cert, certificates)).encode()
