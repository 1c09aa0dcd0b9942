"""The open channels of a client, one per endpoint, all bound to one event loop."""

from __future__ import annotations

import asyncio
import functools
import os
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack, suppress
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary, WeakSet

import grpc
import grpc.aio
from google.protobuf.message import Message

from etcdpilot.etcd.call_errors import Failure
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.channels import Tls, open_channel, open_plain_channel, tls_for
from etcdpilot.etcd.transport.connection_problems import find_connection_problem, hanging, not_sent
from etcdpilot.etcd.transport.methods import CallKind, RpcMethod
from etcdpilot.etcd.transport.tls_context import shared_context

if TYPE_CHECKING:
    from etcdpilot.etcd.transport.tls_relay import TlsRelay

Metadata = tuple[tuple[str, str], ...]
REPORT_SECONDS = 0.5  # usually, a report comes within a millisecond
READY = grpc.ChannelConnectivity.READY
FINAL_STATES = (READY, grpc.ChannelConnectivity.TRANSIENT_FAILURE)
TRIAL_SECONDS = 10.0
WORKS_NOW = "the connection failed a moment ago, but works now"


class Connection:
    """The channel to one endpoint and the calls made on it so far."""

    def __init__(self, endpoint: Endpoint, tls: Tls | None) -> None:
        self.endpoint = endpoint
        self.may_get_password = endpoint.secure or not endpoint.listed_as
        self._tls = tls_for(endpoint, tls)
        self._channel = open_channel(endpoint, self._tls)
        self._relays: list[TlsRelay] = []
        self._relay = ""  # the socket of the one that is in use
        self._relay_trial: asyncio.Task[Failure | None] | None = None
        self._thread_channels: list[grpc.Channel] = []
        self._closing: list[asyncio.Task[None]] = []
        self._problem: Failure | None = None
        self._checked_at = 0.0
        self._stubs: dict[str, Callable[..., Any]] = {}

    def stub[Request: Message, Answer: Message](
        self, method: RpcMethod[Request, Answer]
    ) -> Callable[..., Any]:
        """The callable for this method. It is kept, because creating it takes as long as a call."""
        found = self._stubs.get(method.name)
        if found is None:
            found = self._stubs[method.name] = self._new_stub(method)
        return found

    def _new_stub[Request: Message, Answer: Message](
        self, method: RpcMethod[Request, Answer]
    ) -> Callable[..., Any]:
        makers: dict[CallKind, Callable[..., Any]] = {
            CallKind.UNARY: self._channel.unary_unary,
            CallKind.ANSWER_STREAM: self._channel.unary_stream,
            CallKind.BOTH_STREAM: self._channel.stream_stream,
        }
        stub: Callable[..., Any] = makers[method.kind](
            method.path,
            request_serializer=method.request.SerializeToString,
            response_deserializer=method.answer.FromString,
        )
        return stub

    @property
    def is_ready(self) -> bool:
        """Whether a request can be sent at once."""
        return self._channel.get_state() is READY

    async def wait_until_ready(self, within: float) -> grpc.ChannelConnectivity | None:
        """Wait until the connection is ready or has failed, and return its state. None if it is
        neither after `within` seconds.

        Without this limit, a host that does not answer would use up the time of the whole call, and
        leave unknown whether a write was sent. A connection is ready only after the server has
        accepted our certificate.
        """
        state = self._channel.get_state(try_to_connect=True)
        if state is READY:
            return state
        try:
            async with asyncio.timeout(within):
                while state not in FINAL_STATES:
                    await self._channel.wait_for_state_change(state)
                    state = self._channel.get_state(try_to_connect=True)
        except TimeoutError:
            return None
        return state

    async def find_problem(self, within: float) -> Failure | None:
        """Why the connection failed, or None if it is ready now through a relay. Checks once a
        second at most, because calls are repeated in short intervals."""
        now = asyncio.get_running_loop().time()
        if self._problem is None or now - self._checked_at > 1.0:
            problem = await find_connection_problem(self.endpoint, self._tls, within)
            self._problem = problem or await self._relay_if_needed(now, within)
            self._checked_at = now
            if problem and problem.tls is not None:
                self._use_renewed_certificates()
        return self._problem

    async def _relay_if_needed(self, began: float, within: float) -> Failure | None:
        """Python can connect, and gRPC could not. Calls share one trial, which outlasts them."""
        if self._relay and self.is_ready:
            return None
        if self._relay or not self.endpoint.secure:
            return not_sent(self.endpoint, WORKS_NOW)
        if self._relay_trial is None or self._relay_trial.done():
            self._relay_trial = asyncio.create_task(self._try_relay())
        trial, left = self._relay_trial, began + within - asyncio.get_running_loop().time()
        await asyncio.wait((trial,), timeout=left)
        has_result = trial.done() and not trial.cancelled()
        return trial.result() if has_result else hanging(self.endpoint, within)

    async def _try_relay(self) -> Failure | None:
        """Switch to a relay only if gRPC fails once more: the member may just have started."""
        async with open_channel(self.endpoint, self._tls) as direct:
            if await final_state(direct) is not grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                return not_sent(self.endpoint, WORKS_NOW)
        from etcdpilot.etcd.transport.tls_relay import TlsRelay, sign_failed_handshakes

        tls = self._tls or Tls()
        name = self.endpoint.name or tls.server_name or self.endpoint.host
        try:
            relay = TlsRelay(self.endpoint, shared_context(tls.ca, tls.cert, tls.key, "h2"), name)
        except OSError as error:
            why = "its certificates need a relay, for which TMPDIR must be writable"
            return not_sent(self.endpoint, f"{why} ({error.strerror})")
        async with AsyncExitStack() as unused:
            unused.callback(relay.close)
            channel = await unused.enter_async_context(open_channel(self.endpoint, tls, relay.path))
            signing = sign_failed_handshakes(self.endpoint)
            state, _ = await asyncio.gather(final_state(channel), signing)
            if state is not READY or self.is_ready:
                return not_sent(self.endpoint, WORKS_NOW)
            unused.pop_all()
        self._relays.append(relay)
        self._use(channel, relay.path)
        return None

    def _use(self, channel: grpc.aio.Channel, relay: str = "") -> None:
        self._closing.append(asyncio.create_task(self._channel.close()))
        self._channel, self._relay, self._stubs = channel, relay, {}

    def _use_renewed_certificates(self) -> None:
        """Open another channel if the certificates were renewed. A channel keeps those that it was
        opened with."""
        renewed = self._tls and self._tls.read_again()
        if renewed == self._tls:
            return
        self._tls = renewed
        self._use(open_channel(self.endpoint, renewed))

    def thread_stream[Request: Message, Answer: Message](
        self, method: RpcMethod[Request, Answer], request: Request, metadata: Metadata
    ) -> Any:
        """Start a call whose answers are read by a thread. It has its own connection."""
        channel = open_plain_channel(self.endpoint, self._tls, self._relay)
        self._thread_channels.append(channel)
        stub = channel.unary_stream(
            method.path, method.request.SerializeToString, method.answer.FromString
        )
        return stub(request, metadata=metadata)

    async def close(self) -> None:
        if self._relay_trial is not None:
            self._relay_trial.cancel()
            await asyncio.wait((self._relay_trial,))
        for channel in self._thread_channels:
            channel.close()
        await self._wait_for_reports()
        await asyncio.gather(self._channel.close(), *self._closing)
        for relay in self._relays:
            relay.close()

    async def _wait_for_reports(self) -> None:
        """Wait until gRPC has reported the end of all cancelled calls. A report that comes after
        the event loop has ended appears as an error in the next loop, such as that of the next
        test. gRPC reports in order, so this waits for one more report. It comes at once, because an
        open channel is never in the state SHUTDOWN. Streams may take longer: see `Streams`."""
        await self._channel.wait_for_state_change(grpc.ChannelConnectivity.SHUTDOWN)


async def final_state(channel: grpc.aio.Channel) -> grpc.ChannelConnectivity:
    """Connect, and return the state of the channel once it is ready, has failed, or takes long."""
    with suppress(TimeoutError):
        async with asyncio.timeout(TRIAL_SECONDS):
            while (state := channel.get_state(try_to_connect=True)) not in FINAL_STATES:
                await channel.wait_for_state_change(state)
    return state


class Streams:
    """The streams of all clients in each event loop. It knows whether gRPC still has to report the
    end of one: a task of gRPC waits for each report, and these tasks are more than the open
    streams then."""

    def __init__(self) -> None:
        self._of_loop = WeakKeyDictionary[asyncio.AbstractEventLoop, WeakSet[Any]]()

    def add(self, stream: Any) -> None:
        self._of_loop.setdefault(asyncio.get_running_loop(), WeakSet()).add(stream)

    async def wait_for_reports(self) -> None:
        """Wait until all streams that ended are reported. This ends after REPORT_SECONDS if the
        program has other open streams of gRPC, because these cannot be told apart."""
        loop = asyncio.get_running_loop()
        streams = self._of_loop.get(loop)
        if streams is None:
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(REPORT_SECONDS):
                while waiting_for_reports() > sum(not stream.done() for stream in streams):
                    await asyncio.sleep(0.001)
        if all(stream.done() for stream in streams):
            self._of_loop.pop(loop, None)


def waiting_for_reports() -> int:
    names = (getattr(task.get_coro(), "__name__", "") for task in asyncio.all_tasks())
    return sum(name == "_handle_status_once_received" for name in names)


STREAMS = Streams()


def require_no_fork() -> None:
    """gRPC crashes or hangs in a process that was forked after gRPC had opened a channel."""
    if process_of_grpc() != os.getpid():
        raise RuntimeError(
            "This process was forked after etcd had been used, and gRPC does not work then. Use etcd "
            "only after the fork, or start the process with multiprocessing.get_context('spawn')."
        )


@functools.cache
def process_of_grpc() -> int:
    """The process that opened the first channel. The cache keeps the answer in forked ones."""
    return os.getpid()


class Connections:
    """Opens each channel when it is first needed, and closes all."""

    def __init__(self, tls: Tls | None) -> None:
        self._tls = tls
        self._open: dict[Endpoint, Connection] = {}
        self._ready: set[Connection] = set()
        self.loop: asyncio.AbstractEventLoop | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._closed = False

    def to(self, endpoint: Endpoint) -> Connection:
        self.require_usable()
        found = self._open.get(endpoint)
        if found is None:
            require_no_fork()
            found = self._open[endpoint] = Connection(endpoint, self._tls)
        return found

    def has_lost_one(self) -> bool:
        """Whether a connection is not ready that was ready when this was last asked."""
        before, self._ready = self._ready, {each for each in self._open.values() if each.is_ready}
        return not before <= self._ready

    def require_usable(self) -> None:
        """A gRPC channel works in one event loop only."""
        loop = asyncio.get_running_loop()
        if self.loop is loop and not self._closed:
            return
        if self._closed:
            raise RuntimeError("this etcd client is closed")
        if self.loop is None:
            self.loop = loop
        if self.loop is not loop:
            require_no_fork()
            raise RuntimeError(
                "An etcd client belongs to the event loop that used it first. Make one for each loop, "
                "or use etcdpilot.SyncClient."
            )

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task, such as a watch. It is cancelled when the connections are closed."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def close(self) -> None:
        self._closed = True
        for task in tuple(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        connections, self._open = tuple(self._open.values()), {}
        await asyncio.gather(*(connection.close() for connection in connections))
        await STREAMS.wait_for_reports()
