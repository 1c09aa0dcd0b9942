"""Checks whether a new member and the voters can connect, and accept each other's certificates.

Removing an unreachable member again would need a quorum. So a temporary etcd listens at its address
before it is added, and every voter's host makes a handshake with it, and the other way round.
"""

import asyncio
import tempfile
from contextlib import AsyncExitStack
from copy import replace
from pathlib import Path

from msgspec import Struct

from etcdpilot.applying.ca_signer import PROBE_LIFETIME
from etcdpilot.applying.certificate_issuing import issuer_of
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.trust import written_pair
from etcdpilot.etcd.cluster_connection import speaks_tls
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.handshakes import Handshake, HandshakeOutcome
from etcdpilot.model.steps.member_steps import ProbePeer
from etcdpilot.observing.probes.handshake import ClientPair, HandshakeTarget, shake_hands
from etcdpilot.rendering.certificate_files import peer_authority, peer_certificate
from etcdpilot.rendering.options import InitialCluster, member_options

# For each connection, and before that for the listener; less than half of the listener's time. On a
# busy host, a single handshake may need all of it.
PATIENCE = 9.0
WITHIN = 3.0  # for opening a connection without a handshake
# Outcomes that may change: the listener has not started yet, or a host is busy.
PASSING = (HandshakeOutcome.REFUSED, HandshakeOutcome.CLOSED, HandshakeOutcome.TIMEOUT)
# What the trial or the voter says of our certificate is asked only where we have one to show.
ABOUT_US = (HandshakeOutcome.CLIENT_MISSING,)


class Way(Struct, frozen=True):
    """A connection from the host of one member to a peer URL of another."""

    of: str
    to: str
    url: str
    shown: ClientPair | None = None  # a certificate like that of `of`

    @property
    def place(self) -> MemberUrl:
        return MemberUrl.parse(self.url)


async def probe(step: ProbePeer, context: StepContext) -> None:
    """Check the connections between the new member and every voter, in both directions."""
    names = (step.member, *(name for name, _ in step.voters))
    async with AsyncExitStack() as held:
        folder = Path(held.enter_context(tempfile.TemporaryDirectory(prefix="etcdpilot-")))
        # Before any deadline begins, because an outside signer may be slow.
        shown = {x: await asyncio.to_thread(identity, x, folder, context) for x in names}
        there = [
            Way(x, step.member, url, shown[x]) for x, _ in step.voters for url in step.peer_urls
        ]
        back = [
            Way(step.member, x, url, shown[step.member]) for x, urls in step.voters for url in urls
        ]
        options = peer_options(step.member, context)
        await held.enter_async_context(context.driver(step.member).listening(options))
        await until_it_listens(step, shown[step.member], context)
        try:
            unknown = await gather_all(*(walk(way, context) for way in (*there, *back)))
        except HostFailed as error:
            error.advice = Remedy(
                error.advice,
                f"The cluster file lists {step.member}. If its address is wrong, correct it there, and run:",
                Command("apply"),
            )
            raise
    for name in dict.fromkeys(filter(None, unknown)):
        context.show_wait(f"could not check whether {name} reaches the other members; continuing")


def peer_options(name: str, context: StepContext) -> dict[str, str]:
    member = context.wanted.member(name)
    options = member_options(context.wanted, member, InitialCluster("new", "probe", ()))
    prefixes = ("peer-", "listen-peer-", "initial-adv")
    shared = ("cipher-suites", "tls-min-version", "logger")
    return {key: options[key] for key in options if key.startswith(prefixes) or key in shared}


async def until_it_listens(step: ProbePeer, shown: ClientPair | None, context: StepContext) -> None:
    """Checked from its own host. If the port or the certificates are wrong, the listener ends."""
    deadline = context.clock.monotonic() + PATIENCE
    own = Way(step.member, step.member, own_url(step, context), shown)
    while (await shake(own, context, deadline)).outcome in PASSING:
        if context.clock.monotonic() > deadline:
            return
        await context.clock.sleep(0.05)


def own_url(step: ProbePeer, context: StepContext) -> str:
    """Where it listens: behind address translation, it may not reach its advertised address."""
    url = MemberUrl.parse(context.wanted.member(step.member).listen_peer_urls[0])
    return step.peer_urls[0] if url.host in ("0.0.0.0", "::") else str(url)


async def walk(way: Way, context: StepContext) -> str:
    """HostFailed if the connection is not possible. Returns the name of a member whose host could
    not be asked, or an empty text."""
    deadline = context.clock.monotonic() + PATIENCE
    why = await why_barred(way, context, deadline)
    if why is None:
        return way.of
    if why:
        raise barred(way, context, why)
    found = await shake(way, context, deadline)
    while found.outcome in PASSING and context.clock.monotonic() < deadline:
        await context.clock.sleep(0.1)
        found = await shake(way, context, deadline)
    if not found.accepted and found.outcome not in ABOUT_US:
        raise turned_away(way, found)
    return ""


async def why_barred(way: Way, context: StepContext, deadline: float) -> str | None:
    """Empty if a connection is possible; None if the host cannot be asked."""
    while True:
        try:
            why = await context.driver(way.of).why_not_reached(way.place, WITHIN)
        except HostFailed:
            return None
        if not why or context.clock.monotonic() > deadline:
            return why
        await context.clock.sleep(0.1)


async def shake(way: Way, context: StepContext, deadline: float) -> Handshake:
    """From the host of the member, and with a certificate like its own."""
    within = max(deadline - context.clock.monotonic(), 0.5)
    place, url = way.place, await context.driver(way.of).route_to(way.place)
    if context.wanted.encrypted and not trusted(context):
        return await only_reach(url)
    target = HandshakeTarget(url, trusted(context), way.shown, server_name=place.host)
    return await shake_hands(target, within=within)


async def only_reach(url: str) -> Handshake:
    """Without certificates: given ones were already checked when they were read."""
    answers = await speaks_tls(Endpoint.parse(url), WITHIN)
    return Handshake(url, HandshakeOutcome.ACCEPTED if answers else HandshakeOutcome.REFUSED)


def trusted(context: StepContext) -> bytes:
    kept = context.recorded.authority(peer_authority(context.wanted))
    return kept.certificate.encode() if kept else b""


def identity(name: str, folder: Path, context: StepContext) -> ClientPair | None:
    """A temporary certificate with the same content as the member's, or None without the CA key."""
    wanted = context.wanted
    if not wanted.encrypted or name not in wanted.names:
        return None
    spec = replace(peer_certificate(wanted, wanted.member(name)), lifetime=PROBE_LIFETIME)
    if context.state.authority(spec.authority) is None:
        return None
    made = issuer_of(spec.authority, wanted, context.state)(spec, context.clock.now())
    return written_pair(made, folder, name)


def barred(way: Way, context: StepContext, why: str) -> HostFailed:
    place, source = way.place, context.wanted.machine(way.of).host
    return HostFailed(
        way.of,
        f"{way.of} cannot reach {way.to} at {place.host}, port {place.port}.",
        why=f"{why.rstrip('.')}. Members must reach each other in both directions.",
        remedy=f"The cluster was not changed. Open port {place.port} of {place.host} to {source}, then run this again.",
    )


def turned_away(way: Way, found: Handshake) -> HostFailed:
    detail = f" ({found.why})" if found.why else ""
    return HostFailed(
        way.of,
        f"{way.of} and {way.to} cannot connect to each other at {way.url}.",
        why=f"{way.of} reports: {found.outcome.value}{detail}.",
        remedy=Remedy(
            "The cluster was not changed. Replace the certificates with which it was adopted:",
            Command("restart"),
            THEN_AGAIN,
        )
        if found.outcome is HandshakeOutcome.SAME_SUBJECT
        else Remedy(
            "The cluster was not changed. Fix this and run this again. To see the certificates:",
            Command("pki status"),
        ),
    )
