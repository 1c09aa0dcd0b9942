"""Verifies with TLS handshakes which certificates members show and accept, because they may still
use older ones than those in their files.

Peer ports are checked only if they can be reached from this machine.
"""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.applying.ca_signer import PROBE_LIFETIME, SignerChanged, issuing
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.reports.handshakes import Handshake, HandshakeOutcome
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.observing.clock import until
from etcdpilot.observing.probes.handshake import ClientPair, HandshakeTarget, shake_hands
from etcdpilot.observing.state_reading import authority, trusted
from etcdpilot.rendering.certificate_files import client_authority, peer_authority
from etcdpilot.rendering.security import tls_options
from etcdpilot.state.record_types import Family
from etcdpilot.state.records import NEXT_AUTHORITIES

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext
    from etcdpilot.pki.authority import Issued

DEADLINE = 20.0
NO_WAY = (HandshakeOutcome.REFUSED, HandshakeOutcome.UNREACHABLE, HandshakeOutcome.TIMEOUT)


class Listener(Struct, frozen=True):
    member: str
    role: str  # client, peer
    authority: str
    url: str
    server_name: str
    visitor: str  # a common name that it accepts

    def __str__(self) -> str:
        return f"the {self.role} port of {self.member}"


async def all_accept(place: Family, context: StepContext) -> None:
    """Wait until all members accept certificates of these authorities."""
    explain_error = "does not trust the new CA"
    await all_listeners(place, context, lambda _, met: met.accepted, explain_error)


async def all_refuse(place: Family, context: StepContext) -> None:
    """Wait until all members reject certificates of these authorities."""

    def refuses(_: Listener, met: Handshake) -> bool:
        if met.outcome in NO_WAY and (rotation := context.state.rotation()):
            return rotation.phase is RotationPhase.RESCUING  # which starts only those that it can
        return met.outcome is HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY

    await all_listeners(place, context, refuses, "still trusts the old CA")


async def all_show(context: StepContext) -> None:
    """Wait until all members show a certificate of the present authority."""
    from etcdpilot.pki.certificate_parser import read_certificate

    def shows(each: Listener, met: Handshake) -> bool:
        signer = authority(context.state, each.authority)
        own = signer.facts.subject_key_id if signer else None
        return bool(met.chain) and read_certificate(met.chain[0]).authority_key_id == own

    await all_listeners(None, context, shows, "does not serve its new certificate")


async def all_listeners(
    place: Family | None,
    context: StepContext,
    holds: Callable[[Listener, Handshake], bool],
    explain_error: str,
) -> None:
    async def wrong() -> str:
        for each, met in await meet_all(place, context):
            if not holds(each, met):
                return f"{each} {explain_error} ({met})"
        return ""

    def too_late(reason: str) -> ClusterFailed:
        return ClusterFailed(
            f"{reason[0].upper()}{reason[1:]}.",
            remedy=Remedy(
                "Nothing was changed by this step. Restart that member:",
                Command("restart --member NAME"),
                THEN_AGAIN,
            ),
        )

    patience = DEADLINE + context.wanted.abilities.delivery_seconds
    await until(wrong, context.clock, patience, late=too_late, show=context.show_wait)


async def meet_all(place: Family | None, context: StepContext) -> list[tuple[Listener, Handshake]]:
    """A handshake with every listener, with a certificate of the authority at `place`, or without
    one."""
    with tempfile.TemporaryDirectory(prefix="etcdpilot-") as folder:
        wanted = [
            each
            for each in listeners(context)
            if place is None or can_sign(place, each.authority, context)
        ]
        visitors = {(each.role, each.visitor): each for each in wanted}
        shown = {  # in a thread, because an outside signer may be slow
            key: await asyncio.to_thread(probe, place, each, Path(folder), context)
            for key, each in visitors.items()
        }

        async def meet(each: Listener) -> tuple[Listener, Handshake]:
            signers, pair = anchors(each.authority, context), shown[each.role, each.visitor]
            target = HandshakeTarget(each.url, signers, pair, each.server_name)
            return each, await shake_hands(target)

        met = await asyncio.gather(*map(meet, wanted))
    return [
        (each, answer)
        for each, answer in met
        if each.role == "client" or answer.outcome not in NO_WAY
    ]


def can_sign(place: Family, name: str, context: StepContext) -> bool:
    """Whether the authority exists and has not expired. Not an old one whose outside signer is
    gone, or that a rescue has taken from the same signer again."""
    from etcdpilot.pki.certificate_parser import read_certificate

    pair, new = (context.state.pair(each.pair(name)) for each in (place, NEXT_AUTHORITIES))
    if pair is None or (place is not NEXT_AUTHORITIES and pair == new):
        return False
    try:
        issuing(name, pair, context.wanted)
    except SignerChanged:
        if place is NEXT_AUTHORITIES:
            raise
        return False
    return read_certificate(pair.certificate.encode()).not_after > context.clock.now()


def listeners(context: StepContext) -> Iterator[Listener]:
    """The first client port and the first peer port of every member."""
    wanted = context.wanted
    for member in wanted.members:
        endpoint = context.connection.endpoints[member.name]
        name = endpoint.name or endpoint.host
        url = f"https://{endpoint.address}"
        yield Listener(member.name, "client", client_authority(wanted), url, name, ROOT)
        options = dict(member.options) | tls_options(wanted, member)
        if "peer-cert-allowed-hostname" not in options:  # it only accepts clients from that address
            visitor = options.get("peer-cert-allowed-cn", member.name).partition(",")[0]
            url = member.advertise_peer_urls[0]
            yield Listener(member.name, "peer", peer_authority(wanted), url, "", visitor)


def anchors(name: str, context: StepContext) -> bytes:
    return "".join(each.certificate for each in trusted(context.state, name)).encode()


def probe(
    place: Family | None, listener: Listener, folder: Path, context: StepContext
) -> ClientPair | None:
    """A client certificate for some minutes, in a temporary folder. It contains no hosts, which a
    peer listener would compare with our address."""
    if place is None:
        return None
    pair = context.state.pair(place.pair(listener.authority))
    assert pair is not None
    spec = CertificateSpec.of_client(
        listener.visitor, authority=listener.authority, lifetime=PROBE_LIFETIME
    )
    issued = issuing(listener.authority, pair, context.wanted)(spec, context.clock.now())
    return written_pair(issued, folder, f"{listener.role}-{listener.visitor}")


def written_pair(issued: Issued, folder: Path, name: str) -> ClientPair:
    pair = ClientPair(folder / f"{name}.crt", folder / f"{name}.key")
    pair.certificate.write_bytes(issued.certificate_pem)
    pair.key.touch(mode=0o600)
    pair.key.write_bytes(issued.key_pem)
    return pair
