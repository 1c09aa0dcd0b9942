"""Checks the certificates that members show."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.tls_context import client_context
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import MemberEvidence
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.observing.handshake import HandshakeTarget, served_chain

CHAIN_SECONDS = 0.7
PORTS = {Purpose.SERVER: "client port", Purpose.PEER: "peer port"}


async def served_certificate_findings(
    members: Sequence[MemberEvidence], own: TlsCredentials | None, now: datetime
) -> tuple[Finding, ...]:
    """What is wrong with the certificates of the client ports and the peer ports.

    Peers log each connection that shows no certificate, so ours is shown: where one authority signs
    everything, as with kubeadm, it is accepted.
    """
    ports = [
        (member.name, purpose, urls)
        for member in members
        for purpose, urls in (
            (Purpose.SERVER, client_urls(member)),
            (Purpose.PEER, peer_urls(member)),
        )
        if urls
    ]
    if not ports:
        return ()
    try:
        context = client_context(own.ca, own.certificate, own.key) if own else None
    except (OSError, ValueError):
        context = None
    chains = await asyncio.gather(*(chain_at(urls[0], context) for _, _, urls in ports))
    trusted = own.ca if own else b""
    findings = [*of_authorities(trusted, now)]
    for (name, purpose, urls), chain in zip(ports, chains, strict=True):
        findings += judged(name, purpose, urls, chain, trusted, now)
    return tuple(findings)


def of_authorities(trusted: bytes, now: datetime) -> Iterator[Finding]:
    """Of the CA certificates that this client was given."""
    from etcdpilot.pki.checks import check_authority
    from etcdpilot.pki.reading import read_certificates
    from etcdpilot.pki.remedies import IssuedBy

    try:
        authorities = read_certificates(trusted) if trusted else ()
    except SpecError:
        return
    for authority in authorities:
        subject = f"The CA certificate {authority.common_name}".rstrip()
        for finding in check_authority(authority, "cluster", IssuedBy.OTHER, now):
            yield replace(finding, what=f"{subject} {finding.what}.")


async def chain_at(url: str, context: ssl.SSLContext | None) -> tuple[bytes, ...]:
    try:
        async with asyncio.timeout(CHAIN_SECONDS):
            return await served_chain(HandshakeTarget(url, b""), context)
    except (TimeoutError, OSError):
        return ()


def client_urls(member: MemberEvidence) -> tuple[str, ...]:
    advertised = member.entry.client_urls if member.entry else ()
    return tuple(url for url in dict.fromkeys((member.url, *advertised)) if is_https(url))


def peer_urls(member: MemberEvidence) -> tuple[str, ...]:
    return tuple(url for url in member.entry.peer_urls if is_https(url)) if member.entry else ()


def is_https(url: str) -> bool:
    return url.startswith("https://")


def judged(
    name: str,
    purpose: Purpose,
    urls: tuple[str, ...],
    chain: tuple[bytes, ...],
    trusted: bytes,
    now: datetime,
) -> tuple[Finding, ...]:
    if not chain:
        return ()
    from etcdpilot.pki.checks import CertificateContext, check_certificate
    from etcdpilot.pki.reading import chain as path_up
    from etcdpilot.pki.reading import read_certificate
    from etcdpilot.pki.remedies import IssuedBy

    text = "".join(map(ssl.DER_cert_to_PEM_cert, chain)).encode()
    try:
        leaf = read_certificate(text)
        way_up = path_up(text, trusted) if trusted and purpose is Purpose.SERVER else None
    except SpecError:
        return ()
    hosts = tuple(dict.fromkeys(MemberUrl.parse(url).host for url in urls))
    use = CertificateContext(name, IssuedBy.OTHER, purpose, addresses=hosts, chain=way_up)
    return tuple(
        in_words(finding, f"The certificate of its {PORTS[purpose]}")
        for finding in check_certificate(leaf, use, now)
    )


def in_words(finding: Finding, subject: str) -> Finding:
    """The same as a sentence with this subject."""
    severity = finding.severity
    if finding.rule == "TLS-001" and finding.stops:
        severity = Severity.CRITICAL  # the next restart of the member costs its vote
    return replace(finding, severity=severity, what=f"{subject} {finding.what}.")
