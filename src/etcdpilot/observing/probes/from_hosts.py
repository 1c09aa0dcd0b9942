"""Asks the hosts that answer whether they reach members that this machine does not."""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress

from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.setup.measurements import KNOCK
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.reachability import LostMemberProbes

KNOCK_SECONDS = 2.0


async def look_from(
    shells: Mapping[str, RunScript],
    urls: Mapping[str, Iterable[str]],
    seconds: float = KNOCK_SECONDS,
) -> LostMemberProbes:
    """Connect from each host in `shells` to the peer `urls` of each member."""
    ways = [(name, url, host) for name, own in urls.items() for url in own for host in shells]
    answers = await asyncio.gather(*(knock(shells[host], url, seconds) for _, url, host in ways))
    results = list(zip(ways, answers, strict=True))
    seen = {name: (url, host) for (name, url, host), answer in results if answer == "open"}
    probed = {name for (name, _, _), answer in results if answer in ("open", "closed")}
    return LostMemberProbes(seen, tuple(name for name in urls if name not in probed))


async def knock(run: RunScript, url: str, seconds: float = KNOCK_SECONDS) -> str:
    with suppress(HostFailed, ValueError):
        place = MemberUrl.parse(url)
        printed = await run(f"probing {url}", KNOCK, place.host, str(place.port), f"{seconds:g}")
        return printed.decode().strip()
    return ""
