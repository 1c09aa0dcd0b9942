"""Finds the ports of members that a firewall closes, for `check hosts`.

A firewall that rejects a connection looks like a port on which nothing listens. So a host without a
member listens on its ports for a moment, and a refusal counts if the host itself can connect.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from etcdpilot.etcd import dialer
from etcdpilot.hosts import measurements
from etcdpilot.hosts.member_routes import is_refusal
from etcdpilot.libs.values import dataclass
from etcdpilot.model.addresses import MemberUrl

if TYPE_CHECKING:
    from etcdpilot.hosts.ssh import SshHost
    from etcdpilot.model.spec.cluster import MemberSpec
    from etcdpilot.model.state.observation import HostObservation

CONNECT_SECONDS = 3.0
LISTEN_TRIES, LISTEN_PAUSE = 20, 0.05

# Takes a host, a port and seconds. Returns why it cannot connect, or None if it may not try.
Probe = Callable[[str, int, float], Awaitable[str | None]]
Place = tuple[str, int]


@dataclass(frozen=True, slots=True)
class ProbedPorts:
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


@asynccontextmanager
async def answering(
    member: MemberSpec, seen: HostObservation, ssh: SshHost
) -> AsyncIterator[frozenset[Place]]:
    """Yield the member's ports, with their hosts, to which its own host can connect in the block.

    On a host without etcd, a temporary listener holds them open. A host that has etcd or its
    service gets none, because its member could start at any time.
    """
    places = places_of(member)

    async def accepts(place: Place, tries: int) -> bool:
        """Tell whether the host can connect to this place. A refusal is tried `tries` times."""
        for _ in range(tries):
            why = await ssh.why_it_does_not_reach(*place, CONNECT_SECONDS)
            if not why or not is_refusal(why):
                return why == ""
            await asyncio.sleep(LISTEN_PAUSE)
        return False

    async def accepting(tries: int) -> frozenset[Place]:
        """Return the member's places to which its own host can connect, within `tries` tries."""
        answers = await asyncio.gather(*(accepts(place, tries) for place in places))
        return frozenset(place for place, answer in zip(places, answers, strict=True) if answer)

    if seen.service.fragment or seen.etcds or seen.runs:
        yield await accepting(1)
        return
    ports = (str(port) for _, port in places)
    async with ssh.shell.hold("listening on etcd's ports", measurements.LISTEN, *ports):
        yield await accepting(LISTEN_TRIES)


async def probed(probe: Probe, member: MemberSpec, accepting: frozenset[Place]) -> ProbedPorts:
    """Connect to the member's peer and client port with `probe`, and return the blocked ones.

    A refused connection counts only at a place in `accepting`. Elsewhere, nothing may be listening.
    """
    places = places_of(member)
    answers = await asyncio.gather(*(probe(*place, CONNECT_SECONDS) for place in places))
    blocked = (
        (place[1], why)
        for place, why in zip(places, answers, strict=True)
        if why and (place in accepting or not is_refusal(why))
    )
    return ProbedPorts(tuple(blocked), is_checked=None not in answers)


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
