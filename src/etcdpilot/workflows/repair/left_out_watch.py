"""Notices when a member returns that a rebuild leaves out, without making the rebuild wait.

The hosts of the rebuild probe it again and again, each time with the full timeout. So the last
probe can be short: a member behind a slow link has answered an earlier one.

This machine probes it too, because the members that return may be cut off from those hosts, and
still serve clients. From here, the address may lead to a proxy or into another network. So a port
counts only if it accepted no connection when the rebuild began.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping

from etcdpilot.etcd import dialer
from etcdpilot.hosts.concurrency import cancel_all, gather_all
from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.reports.lost_member_probes import LostMemberProbes
from etcdpilot.observing.probes.from_hosts import KNOCK_SECONDS
from etcdpilot.workflows.repair.lost_hosts import ALL_HOSTS

LAST_KNOCK_SECONDS = 0.5
PAUSE_SECONDS = 0.5
# Takes a timeout. Returns what could not be probed, and raises Refused if a member runs.
ProbeFromHosts = Callable[[float], Awaitable[str]]


class FirstKnocks:
    """Remembers for each peer URL whether it accepted this machine's first connection."""

    def __init__(self) -> None:
        """Begin without any URL. Each gets its connection attempt when it is added."""
        self._knocks: dict[str, asyncio.Task[set[str]]] = {}

    def add(self, urls: Iterable[str]) -> None:
        """Begin a first connection attempt to each URL that has had none, in the background."""
        for url in set(urls) - self._knocks.keys():
            self._knocks[url] = asyncio.create_task(open_from_here([url], KNOCK_SECONDS))

    async def was_open(self, url: str) -> bool:
        """Wait for the first connection attempt to this URL, and tell whether it was accepted."""
        return url in await asyncio.shield(self._knocks[url])

    async def close(self) -> None:
        """Cancel the connection attempts that still run."""
        await cancel_all(*self._knocks.values())


class LeftOutWatch:
    """Probes the members that a rebuild leaves out, from its hosts and from this machine."""

    def __init__(
        self,
        from_hosts: ProbeFromHosts,
        peer_urls: Mapping[str, Iterable[str]],
        knocks: FirstKnocks,
    ) -> None:
        """Prepare the watch, and make this machine's first connection to each peer URL."""
        self._from_hosts, self._knocks = from_hosts, knocks
        self._names = {url: name for name, urls in peer_urls.items() for url in urls}
        knocks.add(self._names)
        self._rounds: list[asyncio.Task[str]] = []

    def begin(self) -> None:
        """Start probing in the background, unless that has begun already."""
        if not self._rounds:
            first = asyncio.create_task(self._probe(KNOCK_SECONDS))
            self._rounds = [first, asyncio.create_task(self._probe_after(first))]

    async def require_still_lost(self) -> None:
        """Raise Refused if a left-out member has answered since `begin`, or does so now."""
        self.begin()
        first, later = self._rounds
        await first
        if await self._probe(LAST_KNOCK_SECONDS):  # a busy host may not even have tried
            await self._probe(KNOCK_SECONDS)
        if later.done():
            await later
        await self.close()

    async def close(self) -> None:
        """Cancel the probes that run in the background."""
        await cancel_all(*self._rounds)

    async def _probe_after(self, first: asyncio.Task[str]) -> str:
        """Wait for the first probe, then keep probing until cancelled or a member answers."""
        await first
        while True:
            await asyncio.sleep(PAUSE_SECONDS)
            await self._probe(KNOCK_SECONDS)

    async def _probe(self, seconds: float) -> str:
        """Probe once from the hosts and from here.

        Return what could not be probed, or raise Refused.
        """
        caution, _ = await gather_all(self._from_hosts(seconds), self._from_here(seconds))
        return caution or ""

    async def _from_here(self, seconds: float) -> None:
        """Raise Refused if a left-out member's peer port, closed at first, is open from here."""
        urls = await open_from_here(self._names, seconds)
        new = [url for url in sorted(urls) if not await self._knocks.was_open(url)]
        if alive := {self._names[url]: (url, "This machine") for url in new}:
            raise LostMemberProbes(alive).refusal(ALL_HOSTS)


async def open_from_here(urls: Iterable[str], seconds: float) -> set[str]:
    """Return the URLs of other machines that accept a connection from here, without any tunnel."""
    reached = set()

    async def attempt(url: str) -> None:
        """Connect to one URL, and note it as reached if that succeeds in time."""
        try:
            place = MemberUrl.parse(url)
            if is_own_machine(place.host):
                return
            async with asyncio.timeout(seconds):
                writer = await dialer.connect_directly(place.host, place.port)
        except (OSError, ValueError):
            return
        writer.close()
        reached.add(url)

    await gather_all(*map(attempt, urls))
    return reached
