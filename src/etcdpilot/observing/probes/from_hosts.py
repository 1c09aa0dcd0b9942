"""Asks the hosts that answer whether they reach members that this machine does not."""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress

from etcdpilot.hosts.failed_start_scripts import RunScript
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.sightings import Sightings

# $1 a host, $2 a port. A shell also works where sshd forwards nothing. Prints nothing if it
# cannot tell, such as for a name that only containers resolve.
KNOCK = r"""
said=$(LC_ALL=C timeout 2 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$1" "$2" 2>&1)
case $?:$said in
0:*) echo open ;;
124:* | 143:* | *refused* | *'No route'* | *unreachable*) echo closed ;;
esac
"""


async def look_from(
    shells: Mapping[str, RunScript], urls: Mapping[str, Iterable[str]]
) -> Sightings:
    """Connect from each host in `shells` to the peer `urls` of each member."""
    ways = [(name, url, host) for name, own in urls.items() for url in own for host in shells]
    answers = await asyncio.gather(*(knock(shells[host], url) for _, url, host in ways))
    results = list(zip(ways, answers, strict=True))
    seen = {name: (url, host) for (name, url, host), answer in results if answer == "open"}
    probed = {name for (name, _, _), answer in results if answer}
    return Sightings(seen, tuple(name for name in urls if name not in probed))


async def knock(run: RunScript, url: str) -> str:
    with suppress(HostFailed, ValueError):
        place = MemberUrl.parse(url)
        return (await run(f"probing {url}", KNOCK, place.host, str(place.port))).decode().strip()
    return ""
