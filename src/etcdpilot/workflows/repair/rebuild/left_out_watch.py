"""Notices when a member returns that a rebuild leaves out, without making the rebuild wait.

The hosts of the rebuild probe it again and again, each time with the full timeout. So the last
probe can be short: a member behind a slow link has answered an earlier one.

This machine probes it too, because the members that return may be cut off from those hosts, and
still serve clients. From here, the address may lead to a proxy or into another network. So a port
counts only if it accepted no connection when the rebuild began.
"""

import asyncio
from collections.abc import Collection, Iterable

from etcdpilot.etcd.transport import dialer
from etcdpilot.hosts.concurrency import cancel_all, gather_all
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.addresses import MemberUrl, is_own_machine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.observing.probes.from_hosts import KNOCK_SECONDS, look_from
from etcdpilot.workflows.repair.lost_host_questions import ALL_HOSTS
from etcdpilot.workflows.repair.rebuild.site import RebuildSite

LAST_KNOCK_SECONDS = 0.5
PAUSE_SECONDS = 0.5
REJOIN_INSTEAD = Remedy(
    "If they have a quorum, let this member rejoin. To see how:",
    Command("doctor --endpoints URL", selects=False),
)


class LeftOutWatch:
    """Probes the members that a rebuild leaves out, from its hosts and from this machine."""

    def __init__(self, site: RebuildSite) -> None:
        """Make the first connection to the other founders: they may return while data is read."""
        self._site, self._stored = site, tuple[StoredMember, ...]()
        self._names: tuple[str, ...] | None = None
        self._knocks: dict[str, asyncio.Task[set[str]]] = {}  # the first one at each URL
        self._rounds: list[asyncio.Task[str]] = []
        self._knock_first(site.other_founders())

    async def require_lost(self, names: tuple[str, ...], stored: tuple[StoredMember, ...]) -> str:
        """Watch these members from now on, and raise Refused if one runs.

        Return a caution about those that could not be probed. Do nothing if the same members are
        watched already, as after the stop.
        """
        if names == self._names:
            return ""
        await cancel_all(*self._rounds)
        self._names, self._stored, self._rounds = names, stored, []
        self._knock_first(names)
        return await self._from_hosts(KNOCK_SECONDS)

    def begin(self) -> None:
        """Start probing in the background, unless that has begun already."""
        if self._names and not self._rounds:
            first = asyncio.create_task(self._probe(KNOCK_SECONDS))
            self._rounds = [first, asyncio.create_task(self._probe_after(first))]

    async def require_still_lost(self) -> None:
        """Raise Refused if a left-out member has answered since `begin`, or does so now."""
        if not self._names:
            return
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
        await cancel_all(*self._rounds, *self._knocks.values())

    async def _probe_after(self, first: asyncio.Task[str]) -> str:
        """Wait for the first probe, then keep probing until cancelled or a member answers."""
        await first
        while True:
            await asyncio.sleep(PAUSE_SECONDS)
            await self._probe(KNOCK_SECONDS)

    async def _probe(self, seconds: float) -> str:
        """Probe from the hosts and from here. Return what could not be probed, or raise Refused."""
        caution, _ = await gather_all(self._from_hosts(seconds), self._from_here(seconds))
        return caution or ""

    async def _from_hosts(self, seconds: float) -> str:
        """Raise Refused if a host of the rebuild reaches a left-out member, or return a caution."""
        site, members = self._site, self._site.members.values()
        shells = {each.place.host or "this machine": each.run_script for each in members}
        urls = left_out_urls(site, self._names or (), self._stored)
        probes = await look_from(shells, urls, seconds)
        if probes.alive:
            raise probes.refusal(REJOIN_INSTEAD if site.rules.is_one_directory else ALL_HOSTS)
        return probes.caution

    async def _from_here(self, seconds: float) -> None:
        """Raise Refused if a left-out member's peer port, closed at first, is open from here."""
        names, alive = self._urls_from_here(self._names or ()), {}
        for url in sorted(await open_from_here(names, seconds)):
            if url not in await asyncio.shield(self._knocks[url]):
                alive[names[url]] = (url, "This machine")
        if alive:
            raise LostMemberProbes(alive).refusal(ALL_HOSTS)

    def _urls_from_here(self, names: Collection[str]) -> dict[str, str]:
        """Map their peer URLs to these members, if this machine has another view than the hosts."""
        members = self._site.guarded("probe from here").values()
        if not any(member.machine.is_remote for member in members):
            return {}
        urls = left_out_urls(self._site, names, self._stored)
        return {url: name for name, own in urls.items() for url in own}

    def _knock_first(self, names: Collection[str]) -> None:
        """Begin a first connection attempt to each URL that has had none, in the background."""
        for url in self._urls_from_here(names).keys() - self._knocks.keys():
            self._knocks[url] = asyncio.create_task(open_from_here([url], KNOCK_SECONDS))


def left_out_urls(
    site: RebuildSite, left_out: Collection[str], stored: Iterable[StoredMember]
) -> dict[str, set[str]]:
    """Return the peer URLs at which to probe each member that a rebuild leaves out.

    They come from the `stored` member list, or from `initial-cluster` for a member that it lacks.
    URLs of the rebuilt members are dropped, and so is a member at whose URL another cluster
    answers.
    """
    known: dict[str, Iterable[str]] = {}
    taken: set[str] = set()
    for member in site.members.values():
        taken.update(member.place.peer_urls)
        known |= {name: (url,) for name, url in member.place.founders}
    known |= {entry.name or f"{entry.id:x}": entry.peer_urls for entry in stored}
    asked = (each for each in left_out if site.foreign_urls.isdisjoint(known.get(each, ())))
    return {name: set(known.get(name, ())) - taken for name in asked}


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
        except OSError, ValueError:
            return
        writer.close()
        reached.add(url)

    await gather_all(*map(attempt, urls))
    return reached
