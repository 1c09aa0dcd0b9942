"""A watch that continues at another member, without losing or repeating an event.

It resumes after the last event that was *delivered*. The revision in an answer's header is not
suitable: it is the store's present revision, and a member may fail before it has sent all events up
to it.

Fragments keep answers small, but etcd's time for one grows with the square of its events: with
small events, it needs seconds. So a watch asks for them only with previous values, or when it is
behind and its events are large, because etcd then sends a thousand revisions at once.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Self
from weakref import WeakKeyDictionary

import grpc.aio
from msgspec import Struct

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.leases import now
from etcdpilot.etcd.api.watch_backlog import WatchBacklog
from etcdpilot.etcd.api.watch_history import READ_AGAIN, Recheck, WatchedHistory
from etcdpilot.etcd.call_errors import Compacted, EtcdError, Failure, Unavailable
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.calls import Calls, cancel_and_wait
from etcdpilot.etcd.transport.connections import Connection
from etcdpilot.etcd.transport.failures import FailureMeaning, TryFailed, classify_failure, error_of
from etcdpilot.etcd.transport.methods import RANGE, RANGE_LOCAL, WATCH
from etcdpilot.model.etcd.answers import WatchEvent, WatchProgress

FAR_BEHIND = 100  # revisions
LARGE_EVENT = 1024  # bytes; a thousand of them are worth splitting
AUDIT_SECONDS = 15.0
PROBE_SECONDS = 5.0
SAMPLE = 8  # keys
LARGE_ANSWER = 1024 * 1024  # bytes
FIRST_PAUSE, LONGEST_PAUSE = 0.05, 1.0


class Interest(Struct, frozen=True):
    """The events that a watch wants. `progress`: also deliver WatchProgress, which etcd sends every
    ten minutes if there are no events."""

    key: bytes
    range_end: bytes = b""
    previous: bool = False
    puts: bool = True
    deletes: bool = True
    progress: bool = False

    def request(self, start_revision: int, *, fragments: bool) -> pb.WatchRequest:
        """Always requests progress. Otherwise the revision at which a watch without events resumes
        could be compacted."""
        unwanted = {
            pb.WatchCreateRequest.NOPUT: not self.puts,
            pb.WatchCreateRequest.NODELETE: not self.deletes,
        }
        create = pb.WatchCreateRequest(
            key=self.key,
            range_end=self.range_end,
            start_revision=start_revision,
            progress_notify=True,
            filters=[kind for kind, left_out in unwanted.items() if left_out],
            prev_kv=self.previous,
            fragment=fragments,
        )
        return pb.WatchRequest(create=create)


class Watcher[Item: WatchEvent | WatchProgress]:
    """`async with client.watch("a", prefix=True) as events: async for event in events: ...`

    Delivers every event once, even if members fail. Inside the `async with`, the watch has begun:
    all changes from then on are delivered. Without it, the watch begins when the first event is
    requested. Raises Compacted if the next revision was compacted or the cluster was restored, and
    Denied if the user may not read the keys. While no member is available, it keeps trying, and
    `trouble` says why."""

    def __init__(self, calls: Calls, interest: Interest, start_revision: int) -> None:
        self._calls = calls
        self._reader = WatchReader(calls, interest, start_revision)
        # Events that were received but not returned yet.
        self.received: deque[Item] = deque()
        # The same for `revisions`, whose loop may be left and entered again: whole revisions, and
        # the first events of the next one.
        self._groups: deque[tuple[WatchEvent, ...]] = deque()
        self._gathered: list[WatchEvent] = []
        self._reading: asyncio.Task[None] | None = None
        self._writing = asyncio.Lock()

    def __del__(self) -> None:
        """End the stream of a watch that nobody reads any more, for example after a `break`."""
        reading: asyncio.Task[None] | None = getattr(self, "_reading", None)
        if reading is not None and not reading.done():
            with suppress(RuntimeError):  # the event loop is closed
                reading.get_loop().call_soon_threadsafe(reading.cancel)

    @property
    def next_revision(self) -> int:
        """The revision at which the watch would resume: all events before it were received. 0
        before the watch has begun."""
        return self._reader.point.revision

    @property
    def trouble(self) -> str:
        """Why the watch has no member at the moment; empty while one sends events."""
        return self._reader.trouble

    @property
    def endpoint(self) -> Endpoint | None:
        """The member that sends the events; None while the watch looks for one."""
        return self._reader.endpoint

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Item:
        while not self.received:
            backlog = self._reader.backlog
            if backlog.answers:
                self.received.extend(backlog.take())
            else:
                await self._arrival()
        return self.received.popleft()

    async def revisions(self) -> AsyncGenerator[tuple[WatchEvent, ...]]:
        """All events of one revision at a time, such as those of a transaction. Use either this or
        the watch itself."""
        groups, gathered, backlog = self._groups, self._gathered, self._reader.backlog
        while True:
            while groups:
                yield groups.popleft()
            if not backlog.answers:
                try:
                    await self._arrival()
                except StopAsyncIteration:
                    return
                continue
            items = backlog.take()
            is_alone = len(items) == 1 and not gathered and not backlog.is_within_revision
            if is_alone and isinstance(items[0], WatchEvent):  # the usual case needs no queue
                yield (items[0],)
                continue
            for item in items:
                if not isinstance(item, WatchEvent):
                    continue
                if gathered and item.kv.mod_revision != gathered[0].kv.mod_revision:
                    groups.append(tuple(gathered))
                    gathered.clear()
                gathered.append(item)
            if gathered and not backlog.is_within_revision:
                groups.append(tuple(gathered))
                gathered.clear()

    def _arrival(self) -> asyncio.Future[None]:
        """Return what to wait for while the backlog is empty, or raise what ended the watch."""
        if self._reader.ended_by is not None:
            raise self._reader.ended_by
        self._start()
        return self._reader.backlog.arrival()

    async def __aenter__(self) -> Self:
        self._start()
        try:
            async with asyncio.timeout(self._calls.timeout):
                await self._reader.begun.wait()
        except asyncio.CancelledError:
            await self.aclose()
            raise
        except TimeoutError:
            await self.aclose()
            failure = Failure(
                str(self._calls.current.endpoint), "UNAVAILABLE", self.trouble or "no answer"
            )
            raise Unavailable(WATCH.name, "No member accepted the watch.", failure) from None
        if isinstance(self._reader.ended_by, EtcdError):
            raise self._reader.ended_by
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """End the watch. Reading from it afterwards returns what was already received, then
        ends."""
        self._reader.ended_by = self._reader.ended_by or StopAsyncIteration()
        self._reader.backlog.wake()
        await cancel_and_wait(self._reading)

    async def request_progress(self) -> None:
        """Ask how far the watch is. The answer arrives as a WatchProgress, if the watch was created
        with `progress`.

        etcd 3.4 before 3.4.25 and 3.5 before 3.5.8 may report a revision before they have sent all
        its events, so the watch does not use this answer to resume.
        """
        async with self._writing:  # gRPC allows one write at a time
            if self._reader.endpoint is not None:
                with suppress(
                    grpc.aio.AioRpcError, asyncio.InvalidStateError
                ):  # the reader resumes
                    await self._reader.stream.write(
                        pb.WatchRequest(progress=pb.WatchProgressRequest())
                    )

    def _start(self) -> None:
        if self._reading is None and self._reader.ended_by is None:
            self._reading = self._calls.spawn(self._reader.run())


def after_read[Item: WatchEvent | WatchProgress](
    watcher: Watcher[Item], recheck: Recheck, read_at: float
) -> Watcher[Item]:
    """Tell a new watch that the revision before its first one was read from the cluster. It
    then also notices a restore before it has begun. Other watches may begin in the future.

    Whenever it resumes, it raises Compacted unless `recheck` confirms what its reader knows."""
    watcher._reader.history.begin_after_read(watcher.next_revision - 1, recheck, read_at)
    return watcher


class NeedsFragments(Exception):
    """The watch is to be requested again, from the same member."""


class MemberProbe:
    """Asks whether a member still applies changes, once for all watches of a client."""

    def __init__(self) -> None:
        self._asking = asyncio.Lock()
        self._valid_until = 0.0
        self._is_current = True

    async def is_current(self, member: Calls, key: bytes) -> bool:
        """A member answers a linearizable read only after it has applied all earlier changes."""
        async with self._asking:
            if now() >= self._valid_until:
                request = pb.RangeRequest(key=key, count_only=True)
                try:
                    await member.unary(RANGE, request, PROBE_SECONDS)
                    self._is_current = True
                except EtcdError as error:  # a refusal is no sign of a stall
                    self._is_current = not isinstance(error, Unavailable)
                self._valid_until = now() + AUDIT_SECONDS / 2
            return self._is_current


PROBES: WeakKeyDictionary[Calls, defaultdict[Endpoint, MemberProbe]] = WeakKeyDictionary()


class WatchReader:
    """Reads the events of a watch from one member after the other. It has no reference to the
    Watcher, so that the watch can end when the program has dropped that."""

    def __init__(self, calls: Calls, interest: Interest, start_revision: int) -> None:
        self._calls, self._interest = calls, interest
        self.point = ResumePoint(start_revision)
        self.backlog = WatchBacklog(previous=interest.previous)
        self.history = WatchedHistory(calls, interest.key, interest.range_end)
        self.begun = asyncio.Event()
        self.ended_by: BaseException | None = None
        self.stream: Any = None
        self.endpoint: Endpoint | None = None
        self._watch_id = 0
        self._stream_limit: asyncio.Timeout | None = None
        # One key has one event in a revision, so its fragments cost nothing.
        self._always_fragments = interest.previous or not interest.range_end
        self._fragments = self._always_fragments
        self._has_large_events = False
        self._logged_in = False
        self._pause = FIRST_PAUSE
        self.trouble = ""

    async def run(self) -> None:
        """Follow one member after the other, until there is an error to raise or the watch is
        closed."""
        auditing = self._calls.spawn(self._audit(asyncio.current_task()))
        try:
            while True:
                await self._follow_a_member()
        except Exception as error:  # Watcher raises it
            self.ended_by = error
        finally:
            auditing.cancel()
            self.ended_by = self.ended_by or StopAsyncIteration()
            self.begun.set()
            self.backlog.wake()

    async def _audit(self, reading: asyncio.Task[None] | None) -> None:
        """Look for what breaks no stream: a stalled member, and a restore behind etcd's gRPC
        proxy, which keeps our stream open and resumes its own without a check."""
        assert reading is not None
        while True:
            await asyncio.sleep(AUDIT_SECONDS)
            if self.endpoint is None:
                continue
            if not self._calls.has_proxy:
                await self._leave_if_stalled(self.endpoint)
                continue
            try:
                await self.history.audit(self.point.revision)
            except Compacted as error:
                self.ended_by = error
                reading.cancel()
                return
            except EtcdError as error:
                self.trouble = str(error)
            else:
                if self.endpoint is not None:
                    self.trouble = ""

    async def _leave_if_stalled(self, endpoint: Endpoint) -> None:
        """Report a member that answers pings but applies nothing, as with a blocked disk or log.

        A quiet watch that resumes may find its revision compacted. So it leaves only after two
        failed probes in a row, and only if another member is current."""
        limit = self._stream_limit
        if self._calls.pinned or limit is None:
            return
        is_stalled = not await self._is_current(endpoint)
        leaves = is_stalled and bool(self.trouble) and await self._has_alternative_to(endpoint)
        if limit is not self._stream_limit:  # the stream has ended meanwhile
            return
        self.trouble = f"{endpoint} answers no linearizable read" if is_stalled else ""
        if leaves and not limit.expired():
            limit.reschedule(asyncio.get_running_loop().time())

    async def _has_alternative_to(self, stalled: Endpoint) -> bool:
        for endpoint in self._calls.endpoints:
            if endpoint != stalled and await self._is_current(endpoint):
                return True
        return False

    async def _is_current(self, endpoint: Endpoint) -> bool:
        probe = PROBES.setdefault(self._calls, defaultdict(MemberProbe))[endpoint]
        return await probe.is_current(self._calls.only(endpoint), self._interest.key)

    async def _follow_a_member(self) -> None:
        connection = self._calls.current
        try:
            if await self._follow_until_token_expires(connection):
                return
        except Unavailable as error:  # for example, the login failed: try another member
            self.trouble = str(error)
            if self._calls.pinned:
                raise
        self._calls.move_on_from(connection)
        await asyncio.sleep(self._pause)
        self._pause = min(self._pause * 2, LONGEST_PAUSE)

    async def _follow_until_token_expires(self, connection: Connection) -> bool:
        """True if this member can be asked again, with a new token or for fragments."""
        try:
            await self._follow(connection)
        except NeedsFragments:
            self._fragments = True
            return True
        except TryFailed as failed:
            is_too_large = not self._fragments and "larger than max" in failed.failure.text
            self._fragments = self._always_fragments or is_too_large
            if is_too_large:
                return True
            self.trouble = str(failed.failure)
            if await self._renew_token(failed.failure):
                return True
            self._raise_if_final(failed.failure)
        return False

    async def _follow(self, connection: Connection) -> None:
        """Deliver what this member sends until the stream ends."""
        request = self._interest.request(self.point.revision, fragments=self._fragments)
        self._stream_limit = limit = asyncio.timeout(None)
        try:
            async with limit, self._calls.stream(connection, WATCH) as self.stream:
                await self.stream.write(request)
                while (answer := await self.stream.read()) is not grpc.aio.EOF:
                    if not self._keep_events(answer):
                        await self._handle_notice(connection, answer)
                    del answer  # it may be large, and the next one may take a while
                    if self.backlog.is_full:
                        await self._wait_for_reader()
        except TimeoutError:
            if not limit.expired():
                raise
        finally:
            self.stream = self.endpoint = self._stream_limit = None

    def _keep_events(self, answer: pb.WatchResponse) -> bool:
        """Add the events of this answer to the backlog. False if it has none."""
        events = answer.events
        if not events:
            return False
        last, size = events[-1], answer.ByteSize()
        # Also if no event is new, because the answer may complete a revision.
        self.backlog.add(self.point.take_new(answer), size, answer.fragment)
        # An event keeps its whole answer in memory.
        self.history.witness = last if size < LARGE_ANSWER else deepcopy(last)
        self._has_large_events = size > LARGE_EVENT * len(events)
        return True

    async def _wait_for_reader(self) -> None:
        await self.backlog.wait_for_room()
        if self._has_large_events and not self._fragments:
            raise NeedsFragments

    async def _handle_notice(self, connection: Connection, answer: pb.WatchResponse) -> None:
        if answer.canceled:
            raise self._cancellation_error(connection, answer)
        if answer.created:
            await self._begin(connection, answer)
            return
        before, interest = self.point.revision, self._interest
        self.point.progress(answer, self._watch_id)
        if interest.progress:
            self.backlog.add(WatchProgress(answer.header.revision), 0, False)
        if self.point.revision > before:
            is_filtered = not (interest.puts and interest.deletes)
            await self.history.pass_quietly(answer.header.revision, is_filtered=is_filtered)

    async def _begin(self, connection: Connection, answer: pb.WatchResponse) -> None:
        self.point.anchor(answer.header.revision)
        is_behind = answer.header.revision - self.point.revision > FAR_BEHIND
        if is_behind and not self._fragments and await self._expects_large_events():
            raise NeedsFragments
        await self.history.join(answer.header, self.point.revision)
        if self.begun.is_set() and self._interest.deletes:
            await self.history.require_deletions(self.point.revision)
        self._watch_id, self.endpoint = answer.watch_id, connection.endpoint
        self._pause, self.trouble, self._logged_in = FIRST_PAUSE, "", False
        self.begun.set()

    async def _expects_large_events(self) -> bool:
        """Judge by a few keys at both ends of what was missed. True if there are none."""
        if self._has_large_events:
            return True
        request = pb.RangeRequest(
            key=self._interest.key,
            range_end=self._interest.range_end,
            limit=SAMPLE,
            serializable=True,
        )
        sizes: list[int] = []
        with suppress(EtcdError, TimeoutError):
            async with asyncio.timeout(self._calls.timeout / 4):
                for revision in (0, self.point.revision + FAR_BEHIND):
                    request.revision = revision
                    answer = await self._calls.unary(RANGE_LOCAL, request)
                    sizes += [each.ByteSize() for each in answer.kvs]
        return sum(sizes) >= LARGE_EVENT * len(sizes)

    def _cancellation_error(self, connection: Connection, answer: pb.WatchResponse) -> Exception:
        failure = Failure(str(connection.endpoint), "OUT_OF_RANGE", answer.cancel_reason)
        if not answer.compact_revision:
            return TryFailed(failure)
        return Compacted(
            WATCH.name,
            f"Revision {self.point.revision} was compacted; the oldest available one is {answer.compact_revision}.",
            failure,
            revision=answer.compact_revision,
            remedy=READ_AGAIN,
        )

    async def _renew_token(self, failure: Failure) -> bool:
        """Log in again if the token may have expired. etcd 3.4 and 3.5 answer `permission denied`
        then, so that is also tried once with a new token."""
        refused = (
            classify_failure(failure) is FailureMeaning.LOG_IN
            or "permission denied" in failure.text
        )
        if not refused or self._logged_in:
            return False
        self._logged_in = await self._calls.log_in_again()
        return self._logged_in

    def _raise_if_final(self, failure: Failure) -> None:
        meaning = classify_failure(failure)
        if self._calls.pinned or meaning in (FailureMeaning.REJECTED, FailureMeaning.LOG_IN):
            raise error_of(WATCH.name, (failure,), changes_something=False, request=self._interest)


@dataclass(slots=True)
class ResumePoint:
    """`revision` is the first one whose events were not all received. 0 means "from now", before
    the watch has begun.

    etcd splits a large revision into fragments. If the stream ends between two of them, the watch
    requests the same revision again. `received` has the key and type of each delivered event.
    The key alone is not enough: a transaction may delete all keys, and write some of them again.
    """

    revision: int
    received: set[tuple[bytes, int]] = field(default_factory=set)

    def anchor(self, present: int) -> None:
        """A watch "from now" has begun: it delivers all changes after the revision `present`, from
        any member."""
        self.revision = self.revision or present + 1

    def take_new(self, answer: pb.WatchResponse) -> Sequence[pb.Event]:
        """Return the events of this answer that were not received before, and resume after them."""
        events: Sequence[pb.Event] = answer.events
        last = events[-1].kv.mod_revision
        first = last if len(events) == 1 else events[0].kv.mod_revision
        if self.received or first < self.revision:
            events = [event for event in events if self._is_new(event)]
        if answer.fragment:
            self._stop_within(last, answer)
        else:
            self._move_to(last + 1)
        return events

    def _is_new(self, event: pb.Event) -> bool:
        kv = event.kv
        at = kv.mod_revision
        if at != self.revision:
            return at > self.revision
        return (kv.key, event.type) not in self.received

    def _stop_within(self, last: int, answer: pb.WatchResponse) -> None:
        self._move_to(last)
        if last == self.revision:
            for event in answer.events:
                kv = event.kv
                if kv.mod_revision == last:
                    self.received.add((kv.key, event.type))

    def _move_to(self, revision: int) -> None:
        if revision > self.revision:
            self.revision, self.received = revision, set()

    def progress(self, answer: pb.WatchResponse, watch_id: int) -> None:
        """etcd reports that it has sent all events up to the header's revision.

        Ignored unless it has the ID of this watch. Answers to `request_progress` have the ID -1,
        and there 3.4 before 3.4.25 and 3.5 before 3.5.8 report this too early.
        """
        if answer.watch_id == watch_id:
            self._move_to(answer.header.revision + 1)


if not TYPE_CHECKING:

    def __getattr__(name):
        from etcdpilot.etcd.other_names import no_name

        raise no_name(__name__, name)
