"""Asks all members how they do, and follows all writes to count them by prefix."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, deque
from copy import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.snapshot.sizes import group_of
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import MemberMetrics
from etcdpilot.model.reports.status import Status
from etcdpilot.observing.members.member_status import cause_of, outcome, own_status, read_a_key
from etcdpilot.observing.probes.http_pages import context_of, page, read_metrics, read_page
from etcdpilot.workflows.change.first_answers import status_of_cluster

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.workflows.context.cluster_context import ClusterContext

ANSWER_SECONDS = 1.5
COUNTED_SECONDS = 10
DEPTH = 2  # parts of a key between slashes that make a group


class MemberSample(Struct, frozen=True):
    """`read`: the seconds that a linearizable read took."""

    name: str
    status: Known[MemberStatus] | Unknown
    read: Known[float] | Unknown
    metrics: Known[MemberMetrics] | Unknown


class TopSample(Struct, frozen=True):
    at: datetime
    members: tuple[MemberSample, ...]
    status: Status | None = None  # only if a member does not work, or is behind an entrance

    def member(self, name: str) -> MemberSample | None:
        return next((each for each in self.members if each.name == name), None)


async def take_sample(connection: ClusterConnection) -> TopSample:
    context, client = context_of(connection), connection.client()

    async def of(name: str) -> MemberSample:
        endpoint = connection.endpoints[name]
        pinned = client.at(endpoint)
        status, read, metrics = await asyncio.gather(
            outcome(own_status(pinned, scaled(ANSWER_SECONDS))),
            timed_read(pinned),
            page(endpoint, "/metrics", context, scaled(ANSWER_SECONDS)),
        )
        return MemberSample(name, status, read, read_page(metrics, read_metrics))

    members = await asyncio.gather(*(of(name) for name in sorted(connection.endpoints)))
    return TopSample(datetime.now(UTC), tuple(members))


async def with_status(sample: TopSample, context: ClusterContext) -> TopSample:
    """The states of the members, unless all have answered for themselves."""
    roster, connection = context.wanted.roster, context.connection
    reading = {
        each.name
        for each in sample.members
        if isinstance(each.status, Known)
        and (isinstance(each.read, Known) or each.status.value.is_learner)
    }
    if reading >= {*connection.endpoints, *roster.names} and not any(
        each.is_entrance for each in connection.endpoints.values()
    ):
        return sample
    status = await status_of_cluster(context)
    return replace(sample, status=status)


async def timed_read(pinned: CoreClient) -> Known[float] | Unknown:
    began = time.monotonic()
    try:
        await read_a_key(pinned, scaled(ANSWER_SECONDS))
    except ClusterFailed as error:
        return Unknown(cause_of(error))
    return Known(time.monotonic() - began)


class PrefixWrites(Struct, frozen=True):
    """`size`: bytes of keys and values a second."""

    prefix: bytes
    writes: float
    size: float


class WriteCounter:
    """Counts the writes of the last seconds. `problem` says why there are none to count."""

    def __init__(self, now: float) -> None:
        self.problem = ""
        self._began = now
        self._seconds: deque[tuple[float, Counter[bytes], Counter[bytes]]] = deque()

    async def follow(self, client: CoreClient) -> None:
        """Until it is cancelled, or the user may not read all keys."""
        while True:
            try:
                async with client.watch("", prefix=True) as events:
                    async for event in events:
                        pair = event.kv
                        self.add(pair.key, len(pair.key) + len(pair.value), time.monotonic())
            except Denied:
                self.problem = "Only users who may read all keys see this."
                return
            except ClusterFailed:  # such as a compaction while no member could be reached
                await asyncio.sleep(1)

    def add(self, key: bytes, size: int, now: float) -> None:
        if not self._seconds or now - self._seconds[-1][0] >= 1:
            self._seconds.append((now, Counter(), Counter()))
        _, writes, sizes = self._seconds[-1]
        group = group_of(key, DEPTH) or key[:1]
        writes[group] += 1
        sizes[group] += size

    def busiest(self, now: float) -> tuple[PrefixWrites, ...]:
        """By the number of writes, the busiest first."""
        while self._seconds and now - self._seconds[0][0] > COUNTED_SECONDS:
            self._seconds.popleft()
        counted = max(1.0, min(COUNTED_SECONDS, now - self._began))
        writes: Counter[bytes] = Counter()
        sizes: Counter[bytes] = Counter()
        for _, some, bytes_ in self._seconds:
            writes.update(some)
            sizes.update(bytes_)
        return tuple(
            PrefixWrites(group, number / counted, sizes[group] / counted)
            for group, number in writes.most_common()
        )
