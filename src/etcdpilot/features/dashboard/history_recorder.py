"""Measures the members of one cluster every few seconds, and writes the history."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from copy import replace
from dataclasses import dataclass, field

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.features.dashboard.history import (
    DAY,
    KEPT_SECONDS,
    STEP,
    MeasuredValues,
    StoredHistory,
    readings_between,
)
from etcdpilot.features.dashboard.noticed_changes import Happening, RecordedStatus, status_to_record
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.status import Status
from etcdpilot.workflows.live.sampler import MemberSample, TopSample, take_sample, timed_read

RECENT = 60 // STEP + 1  # samples of the last minute
GROWTH_SECONDS = DAY  # of sizes for the forecast
SIZES_SECONDS = 60.0  # after which they are read again


@dataclass
class HistoryWriter:
    """The disk may stall, most likely during an incident. So looks only leave their results here,
    and one task writes them."""

    history: StoredHistory = field(default_factory=StoredHistory)
    samples: deque[TopSample] = field(default_factory=lambda: deque(maxlen=RECENT))
    recent: dict[str, MeasuredValues] = field(default_factory=dict)  # the last minute, by member
    sizes: tuple[tuple[float, int], ...] = ()  # of the largest database
    last_status: RecordedStatus | None = None
    _remembered: set[Happening] = field(default_factory=set)
    _sizes_at: float = 0.0
    _waiting: deque[Callable[[], None]] = field(default_factory=lambda: deque(maxlen=1000))
    _woken: asyncio.Event = field(default_factory=asyncio.Event)

    def saw(self, status: Status, began: float) -> None:
        """A look waits for members that have failed. So a failure is as old as its beginning, but
        a recovery may be as new as its end."""
        before, recorded = self.last_status, status_to_record(status, self.last_status)
        has_recovered = before is not None and working(recorded) > working(before)
        self._note(recorded, time.time() if has_recovered else began)

    def failed(self, why: str) -> None:
        self._note(replace(self.last_status or RecordedStatus(), problem=why), time.time())

    def did(self, kind: str, what: str) -> None:
        event = Happening(time.time(), kind, what)
        self._later(lambda: self.history.add(event))

    def remember(self, events: Iterable[Happening]) -> None:
        """Keep events whose source may go away, as a backup does when it is pruned."""
        oldest = time.time() - KEPT_SECONDS
        if new := {each for each in events if each.at > oldest} - self._remembered:
            self._remembered |= new
            self._later(lambda: self.history.add(*sorted(new)))

    def _note(self, recorded: RecordedStatus, at: float) -> None:
        if recorded != self.last_status:
            self.last_status = recorded
            self._later(lambda: self.history.record(at, recorded))

    async def measure(self, connection: ClusterConnection | None) -> None:
        readings: Sequence[MeasuredValues] = ()
        # After a pause, a rate would be that of the whole pause.
        oldest = time.time() - 2 * RECENT * STEP
        self.samples = deque((x for x in self.samples if x.at.timestamp() > oldest), maxlen=RECENT)
        if connection is None:
            self.recent = {}
        else:
            sample = await with_quiet_reads(await take_sample(connection), connection)
            earlier = self.samples or deque([sample])
            readings = list(readings_between(earlier[-1], sample))
            self.recent = {each.member: each for each in readings}
            minute = readings_between(earlier[0], sample)  # without rates, if it has started since
            self.recent |= {each.member: each for each in minute if each.cpu is not None}
            self.samples.append(sample)
        now, recorded = time.time(), self.last_status
        self._later(lambda: self.history.record(now, recorded, readings))
        if now - self._sizes_at > SIZES_SECONDS:
            self._sizes_at = now
            self._later(lambda: self.read_sizes(now))

    def read_sizes(self, now: float) -> None:
        largest: dict[float, int] = {}
        for each in self.history.readings(now - GROWTH_SECONDS, now, 120, now):
            if each.size:
                largest[each.at] = max(largest.get(each.at, 0), int(each.size))
        self.sizes = tuple(sorted(largest.items()))

    def _later(self, work: Callable[[], None]) -> None:
        self._waiting.append(work)
        self._woken.set()

    async def keep_writing(self, written: Callable[[], None]) -> None:
        while True:
            await self._woken.wait()
            self._woken.clear()
            await self.flush()
            written()

    async def flush(self) -> None:
        while self._waiting:
            await asyncio.to_thread(self._waiting.popleft())


def working(recorded: RecordedStatus) -> int:
    return sum(each.state == "voting" for each in recorded.members)


async def with_quiet_reads(sample: TopSample, connection: ClusterConnection) -> TopSample:
    """The reads of a sample have waited while this process parsed metrics. So they are repeated,
    and the quicker one counts."""

    async def again(member: MemberSample) -> MemberSample:
        if not isinstance(member.read, Known):
            return member
        read = await timed_read(connection.client().at(connection.endpoints[member.name]))
        is_quicker = isinstance(read, Known) and read.value < member.read.value
        return replace(member, read=read) if is_quicker else member

    return replace(sample, members=tuple(await asyncio.gather(*map(again, sample.members))))
