"""Checks which certificates a cluster accepts, and creates old authorities and expired
certificates."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec
from etcdpilot.observing.probes.handshake import ClientPair, HandshakeTarget, shake_hands
from etcdpilot.pki.authority import Authority, issue, load_authority, make_authority
from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.records import AUTHORITIES, ISSUED
from tests.support.certificate_specs import peer_spec
from tests.support.states import writing

CLIENT, PEER = "client-ca", "peer-ca"
Urls = Iterable[tuple[str, str]]  # name of the CA, URL of a listener


def authority_at(stem: Path) -> Authority:
    """The authority with the files STEM.crt and STEM.key. It can be a retired one."""
    certificate, key = (
        stem.with_name(f"{stem.name}.{suffix}").read_bytes() for suffix in ("crt", "key")
    )
    return load_authority(certificate, key)


def retired(state: Path, name: str) -> Path:
    """The path of the newest retired authority, without `.crt`."""
    return max(
        (state / "authorities" / "retired").glob(f"{name}-*.crt"),
        key=lambda path: path.stat().st_mtime,
    ).with_suffix("")


def issue_client_pair(authority: Authority, folder: Path) -> ClientPair:
    """A client certificate of this authority. It names no host, because a peer listener would
    compare it with the address of the client."""
    made = issue(authority, CertificateSpec.of_client("visitor"), datetime.now(UTC))
    identity = ClientPair(folder / "visitor.crt", folder / "visitor.key")
    identity.certificate.write_bytes(made.certificate_pem)
    identity.key.write_bytes(made.key_pem)
    return identity


async def outcomes(
    urls: Urls, stem_of: Callable[[str], Path], state: Path, folder: Path
) -> dict[str, HandshakeOutcome]:
    """The result of a TLS handshake with each URL. `stem_of` returns the path of the authority that
    signs the client certificate."""
    found = {}
    for name, url in urls:
        trusted = (state / "authorities" / f"{name}.crt").read_bytes()
        met = await shake_hands(
            HandshakeTarget(url, trusted, issue_client_pair(authority_at(stem_of(name)), folder))
        )
        found[url] = met.outcome
    return found


def all_outcomes(
    urls: Urls, stem_of: Callable[[str], Path], state: Path, folder: Path
) -> set[HandshakeOutcome]:
    return set(asyncio.run(outcomes(list(urls), stem_of, state, folder)).values())


def repeated_at_most(times: int, seen: dict[str, Any]) -> None:
    """Check how often each write was repeated. An overloaded machine is not checked, because writes
    often take longer there than their time limit of one second."""
    if os.getloadavg()[0] < 4 * (os.cpu_count() or 1):
        assert seen["most_repeats_of_one"] <= times, seen["causes"]


def old_authorities(state: StateFolder, days: int = 30, **lifetime: int) -> None:
    """Write authorities that were created `days` ago into the state directory. The cluster uses
    them as its own."""
    for name in (CLIENT, PEER):
        spec = AuthoritySpec(
            name, f"old {name}", lifetime=timedelta(**(lifetime or {"days": 3650}))
        )
        made = make_authority(spec, datetime.now(UTC) - timedelta(days=days))
        writing(state).write_pair(
            AUTHORITIES.pair(name), KeptPair(made.certificate_pem.decode(), made.key_pem().decode())
        )


def ended(
    state: StateFolder, certificate: bytes, authority: str, now: datetime | None = None
) -> tuple[bytes, bytes]:
    """A copy of this certificate that expired two days ago, and its key. The state directory
    records the key, as for every certificate."""
    facts = read_certificate(certificate)
    purpose = peer_spec if facts.hosts else CertificateSpec.of_client
    hosts = (list(facts.hosts),) if facts.hosts else ()
    spec = purpose(facts.common_name, *hosts, authority=authority, lifetime=timedelta(days=1))
    pair = state.authority(authority)
    assert pair is not None
    signer = load_authority(pair.certificate.encode(), pair.key.encode())
    made = issue(signer, spec, (now or datetime.now(UTC)) - timedelta(days=3))
    digest = hashlib.sha256(made.key_pem).hexdigest()
    writing(state).write(
        ISSUED, (*state.read(ISSUED), (read_certificate(made.certificate_pem).fingerprint, digest))
    )
    return made.certificate_pem, made.key_pem
