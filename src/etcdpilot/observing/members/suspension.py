"""Tells a suspended member from one that is throttled, as `cpulimit` does ten times a second."""

import time

from etcdpilot.drivers.driver_interface import Driver
from etcdpilot.etcd.transport import dialer
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.state.observation import HostObservation

GLANCE_SECONDS = 0.2
# $1 a process, $2 seconds to wait first. What it prints changes whenever one of its threads runs.
SWITCHES = 'sleep "$2"; grep -Hs ctxt_switches "/proc/$1"/task/*/status || :'
# By peer URL: what that script has last printed, and since when.
LAST_RUN: dict[str, tuple[bytes, float]] = {}


async def stands_still(member: MemberSpec, pid: int, driver: Driver, seconds: float) -> bool:
    """Tell whether this process does not run at all for so long. Earlier looks count."""
    url, asked_at = member.advertise_peer_urls[0], time.monotonic()
    switches = await driver.run_script("watching etcd", SWITCHES, str(pid), "0")
    if url not in LAST_RUN or LAST_RUN[url][0] != switches:
        LAST_RUN[url] = (switches, time.monotonic())
    left = seconds - max(asked_at - LAST_RUN[url][1], 0)
    if left <= 0:
        return True
    return switches == await driver.run_script("watching etcd", SWITCHES, str(pid), f"{left:.2f}")


async def stays_suspended(member: MemberSpec, host: HostObservation, driver: Driver) -> bool:
    if host.process is None or not host.process.is_suspended:
        return False
    url = MemberUrl.parse(member.advertise_peer_urls[0])
    is_known = dialer.is_suspended(url.host, url.port)
    return is_known or await stands_still(member, host.process.pid, driver, GLANCE_SECONDS)


def note_suspension(member: MemberSpec, *, is_suspended: bool) -> None:
    """Let the next probes of a suspended member fail at once, as they would after their time."""
    for url in map(MemberUrl.parse, (*member.advertise_client_urls, *member.advertise_peer_urls)):
        if is_suspended:
            dialer.SUSPENDED[url.host, url.port] = time.monotonic()
        else:
            dialer.SUSPENDED.pop((url.host, url.port), None)
