"""Finds the ports of members that a firewall closes, also before they have started.

A firewall that rejects a connection looks like a port on which nothing listens. So a host without a
member listens on its ports for a moment, and a refusal counts if the host itself can connect.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.connection.tunnels import CONNECTION_LOST
from etcdpilot.hosts.member_routes import is_refusal
from etcdpilot.hosts.setup import measurements
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.cluster_spec import MemberSpec

if TYPE_CHECKING:
    from etcdpilot.hosts.ssh import SshHost

CONNECT_SECONDS = 2.0  # Linux repeats a lost SYN after one
LISTEN_TRIES, LISTEN_PAUSE = 50, 0.02
CLOSED = "refused, or no answer"  # bash does not tell which

# Takes a host, a port and seconds. Returns why it cannot connect, or None if it may not try.
Probe = Callable[[str, int, float], Awaitable[str | None]]
Place = tuple[str, int]


class ProbedPorts(Struct, frozen=True):
    """The result of probing a member's ports from one machine.

    `blocked` has each blocked port with the reason. `is_checked` is false if a probe could not run.
    """

    blocked: tuple[tuple[int, str], ...]
    is_checked: bool


def places_of(member: MemberSpec) -> tuple[Place, ...]:
    """Return the host and port of the member's first advertised peer URL, then of its client URL.

    Loopback addresses are left out, because other machines cannot connect to them.
    """
    urls = map(MemberUrl.parse, (member.advertise_peer_urls[0], member.advertise_client_urls[0]))
    return tuple(dict.fromkeys((url.host, url.port) for url in urls if not url.is_loopback))


def peer_port(member: MemberSpec) -> int:
    return MemberUrl.parse(member.advertise_peer_urls[0]).port


@asynccontextmanager
async def answering(
    member: MemberSpec, ssh: SshHost, *, listens: bool
) -> AsyncIterator[frozenset[Place]]:
    """Yield the member's ports, with their hosts, to which its own host can connect in the block.

    If it `listens`, a temporary listener holds them open. Its failure is no error.
    """
    places, probe = places_of(member), from_host(ssh)

    async def accepts(place: Place) -> bool:
        """Tell whether the host can connect to this place, once its listener has started."""
        for _ in range(LISTEN_TRIES if listens else 1):
            why = await probe(*place, scaled(CONNECT_SECONDS))
            if not why or not is_refusal(why):
                return why == ""
            await asyncio.sleep(LISTEN_PAUSE)
        return False

    listener = AsyncExitStack()
    if listens:
        ports = (str(port) for _, port in places)
        holding = ssh.shell.hold("listening on etcd's ports", measurements.LISTEN, *ports)
        await listener.enter_async_context(holding)
    try:
        answers = await asyncio.gather(*map(accepts, places))
        yield frozenset(place for place, answer in zip(places, answers, strict=True) if answer)
    finally:
        with suppress(HostFailed):
            await listener.aclose()


async def probed(probe: Probe, member: MemberSpec, accepting: frozenset[Place]) -> ProbedPorts:
    """Connect to the member's peer and client port with `probe`, and return the blocked ones.

    A refused connection counts only at a place in `accepting`. Elsewhere, nothing may be listening.
    A failure counts only if it repeats.
    """

    async def why_blocked(place: Place) -> str | None:
        for _ in range(2):
            why = await probe(*place, scaled(CONNECT_SECONDS))
            if not why:
                return why
            if is_refusal(why) and place not in accepting:
                return ""
        return why

    places = places_of(member)
    answers = await asyncio.gather(*map(why_blocked, places))
    blocked = ((place[1], why) for place, why in zip(places, answers, strict=True) if why)
    return ProbedPorts(tuple(blocked), is_checked=None not in answers)


def from_host(ssh: SshHost) -> Probe:
    """Return a probe that connects from this host: through its sshd, or else with bash."""

    async def probe(host: str, port: int, seconds: float) -> str | None:
        with suppress(HostFailed):
            why = await ssh.why_it_does_not_reach(host, port, seconds)
            if why is not None:
                return None if why == CONNECTION_LOST else why
            words = (measurements.KNOCK, host, str(port), f"{seconds:g}")
            printed = await ssh.shell.run(f"probing port {port}", *words, changes=False)
            return {b"open": "", b"closed": CLOSED}.get(printed.strip())
        return None

    return probe


async def from_here(host: str, port: int, seconds: float) -> str:
    """Open a TCP connection from this machine. Return why that fails, or "" if it works."""
    try:
        async with asyncio.timeout(seconds):
            _, writer = await dialer.connect(host, port)
    except TimeoutError:
        return f"no answer within {seconds:g} s"
    except OSError as error:
        return os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
    writer.close()
    return ""
