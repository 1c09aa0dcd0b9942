"""Measures how fast a cluster writes, reads and reports changes, with keys of its own.

All keys hang on a lease, so that they vanish even if this process is killed. While it measures, it
watches how long writes take, and stops if they become slow: other clients would suffer too.
"""

import asyncio
import secrets
import time
from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import dataclass, field

from etcdpilot.etcd.api.watch import Watcher
from etcdpilot.etcd.call_errors import Denied, EtcdError
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import WatchEvent
from etcdpilot.model.reports.host_checks import percentile
from etcdpilot.model.reports.performance_limits import Performance, Times

PREFIX = "/etcdpilot/check-perf/"
VALUE = b"x" * 1024
LOOK_SECONDS = 1.0  # how long the load of others is observed
BUSY = 100  # writes a second of others, above which nothing is measured unless the user asks for it
FIRST_WRITES = 20  # one after the other, to know how long a write takes without load
RAMP_SECONDS = 2.0  # until the full rate is reached
MOST_WAITING = 500  # writes at a time
WINDOW = 50  # writes; their median tells whether the cluster has become slow
SLOW, SLOWER = 0.1, 5  # it has if that is more than so many seconds, and so many times the first
SECONDS_TO_CLEAN = 60
OWN_LIMIT = 0.85  # of one processor: from there on this process cannot send more


@dataclass
class Measurement:
    """Collects the seconds that puts, gets and watch events have taken, and the last failure.

    `prefix` begins all keys of this run. `sent` has the time at which the put of each key began.
    """

    prefix: str
    puts: list[float] = field(default_factory=list)
    gets: list[float] = field(default_factory=list)
    delays: list[float] = field(default_factory=list)
    sent: dict[bytes, float] = field(default_factory=dict)
    failure: str = ""


async def measure_performance(
    client: CoreClient, rate: int, seconds: float, *, may_disturb: bool = False
) -> Performance:
    """Write `rate` keys a second for `seconds`, and return the latency of puts, gets and watches.

    Raises Refused if etcd has an alarm. Unless it `may_disturb`, it also refuses a busy cluster,
    and stops when writes become slow. Its keys are deleted in any case.
    """
    others = await load_of_others(client)
    if others is not None and others > BUSY and not may_disturb:
        raise Refused(
            f"The cluster is busy: {others:.0f} writes per second. Nothing was measured.",
            why="The measurement could slow down its clients.",
            remedy="Run it at a quieter time. To measure in spite of that, add --busy.",
            code="REF-053",
        )
    lease = await client.leases.grant(int(seconds) + SECONDS_TO_CLEAN)
    found = Measurement(f"{PREFIX}{secrets.token_hex(4)}/")
    try:
        async with client.watch(found.prefix, prefix=True) as events:
            following = asyncio.ensure_future(follow(events, found))
            try:
                return await run(client, lease.id, found, rate, seconds, others, may_disturb)
            finally:
                following.cancel()
    finally:
        await asyncio.shield(clean(client, lease.id, found.prefix))


async def load_of_others(client: CoreClient) -> float | None:
    """Return the writes per second of all clients, by how far one member's raft index advances.

    Return None if this user may not ask for the status. Raises Refused if etcd has raised an alarm.
    """
    with suppress(Denied):  # only root may list alarms; with NOSPACE, the first write fails anyway
        if alarms := await client.maintenance.alarms():
            raise Refused(
                f"etcd has raised an alarm: {alarms[0].type.value}. Nothing was measured.",
                why="It refuses writes, or members hold different data.",
                remedy="See what to do about it: " + Command("doctor"),
                code="I22",
            )
    member = client.at(client.endpoints[0])
    try:
        before, began = await member.maintenance.status(), time.perf_counter()
        await asyncio.sleep(LOOK_SECONDS)
        after = await member.maintenance.status()
    except Denied:
        return None
    return max(0.0, (after.raft_index - before.raft_index) / (time.perf_counter() - began))


async def run(
    client: CoreClient,
    lease: int,
    found: Measurement,
    rate: int,
    seconds: float,
    others: float | None,
    may_disturb: bool,
) -> Performance:
    """Time a few writes without load, then send the load, and return its latencies and rate.

    The first writes only show when the cluster has become slow. `others` is the write rate of other
    clients, for the report.
    """
    for number in range(FIRST_WRITES):
        await write_and_read(client, lease, found, f"first-{number}")
    usual = percentile(found.puts, 0.5)
    found.puts.clear()
    found.gets.clear()
    found.delays.clear()
    began, used = time.perf_counter(), time.process_time()
    stopped = await send(client, lease, found, rate, seconds, usual, may_disturb)
    took = time.perf_counter() - began
    busy = (time.process_time() - used) / took
    # While the rate rises, half of it is sent on average.
    full = max(took - RAMP_SECONDS / 2, 0.001)
    return Performance(
        wanted=rate,
        reached=len(found.puts) / full,
        seconds=took,
        others=others,
        put=Times(tuple(found.puts)),
        get=Times(tuple(found.gets)),
        watch=Times(tuple(found.delays)),
        written=len(found.sent) * len(VALUE),
        stopped=stopped or found.failure,
        own_limit=busy > OWN_LIMIT,
    )


async def send(
    client: CoreClient,
    lease: int,
    found: Measurement,
    rate: int,
    seconds: float,
    usual: float,
    may_disturb: bool,
) -> str:
    """Start writes at `rate` per second until `seconds` have passed or one fails, and await them.

    Unless it `may_disturb`, it stops early if the median latency is far above `usual`, that without
    load. It then returns a sentence that says so, and otherwise "".
    """
    waiting: set[asyncio.Task[None]] = set()
    began, number, stopped = time.perf_counter(), 0, ""
    while (passed := time.perf_counter() - began) < seconds and not found.failure:
        due = wanted_by(passed, rate)
        while number < due and len(waiting) < MOST_WAITING:
            task = asyncio.ensure_future(write(client, lease, found, str(number)))
            waiting.add(task)
            task.add_done_callback(waiting.discard)
            number += 1
        now = percentile(found.puts[-WINDOW:], 0.5) if len(found.puts) >= WINDOW else 0.0
        if now > max(SLOW, SLOWER * usual) and not may_disturb:
            stopped = (
                f"Stopped after {passed:.0f} s to protect other clients: half of the writes took longer than "
                f"{now * 1000:.0f} ms."
            )
            break
        await asyncio.sleep(0.005)
    if waiting:
        await asyncio.wait(waiting)
    return stopped


def wanted_by(passed: float, rate: int) -> int:
    """Return how many writes should have begun after `passed` seconds.

    The rate rises evenly from 0 to `rate` per second during RAMP_SECONDS.
    """
    if passed < RAMP_SECONDS:
        return int(rate * passed**2 / (2 * RAMP_SECONDS))
    return int(rate * (passed - RAMP_SECONDS / 2))


async def write(client: CoreClient, lease: int, found: Measurement, name: str) -> None:
    """Write and read one key in the background. An etcd error goes into `found.failure`."""
    try:
        await write_and_read(client, lease, found, name)
    except EtcdError as error:
        found.failure = f"A request failed: {error}"


async def write_and_read(client: CoreClient, lease: int, found: Measurement, name: str) -> None:
    """Put one key with this lease and get it again, and add both durations to `found`."""
    key = found.prefix + name
    found.sent[key.encode()] = time.perf_counter()
    found.puts.append(await timed(client.kv.put(key, VALUE, lease=lease)))
    found.gets.append(await timed(client.kv.get(key)))


async def timed(request: Awaitable[object]) -> float:
    """Await the request, and return the seconds that it took."""
    began = time.perf_counter()
    await request
    return time.perf_counter() - began


async def follow(events: Watcher[WatchEvent], found: Measurement) -> None:
    """Add to `found.delays` the seconds from the start of each of our puts to its watch event."""
    async for event in events:
        if event.kv.key in found.sent:
            found.delays.append(time.perf_counter() - found.sent[event.kv.key])


async def clean(client: CoreClient, lease: int, prefix: str) -> None:
    """Delete the keys and revoke their lease. If that fails, the lease soon expires with them."""
    with suppress(EtcdError):
        await client.kv.delete(prefix, prefix=True)
        await client.leases.revoke(lease)
