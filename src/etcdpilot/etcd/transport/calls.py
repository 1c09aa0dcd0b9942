"""Sends calls to etcd. Every call goes through this module, which decides on the endpoint and on
retries.

A client stays with the endpoint that answered last, because one busy connection is faster than
three. A failed call goes to the next endpoint if it was certainly not carried out, or if carrying
it out twice does no harm.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

import grpc
import grpc.aio
from google.protobuf.message import Message

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import EtcdError, Failure, NotFound, Unavailable
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.connection_problems import (
    hanging,
    no_answer,
    not_sent,
    require_listed_member,
)
from etcdpilot.etcd.transport.connections import STREAMS, Connection, Connections
from etcdpilot.etcd.transport.failures import (
    FailureMeaning,
    TryFailed,
    classify_failure,
    error_of,
    require_not_done,
)
from etcdpilot.etcd.transport.methods import AUTHENTICATE, LEASE_REVOKE, WATCH_LOCAL, RpcMethod
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.etcd.transport.token_login import LEARNER, MemberLogin, TokenLogin
from etcdpilot.libs.request_log import is_tracing, traced
from etcdpilot.model.unreachable import NoAnswer

CONNECT_SECONDS = 2.0
FIRST_PAUSE, LONGEST_PAUSE = 0.05, 0.5
WITH_LEADER = (("hasleader", "true"),)


class FixedMetadata(grpc.aio.Metadata):
    """Metadata that never changes. gRPC's own type takes much longer to create and to read."""

    def __init__(self, *pairs: tuple[str, str]) -> None:
        super().__init__(*pairs)
        self._pairs = pairs

    def __len__(self) -> int:
        return len(self._pairs)

    def __bool__(self) -> bool:
        """True, also when it is empty: otherwise gRPC creates another one."""
        return True

    def __iter__(self) -> Iterator[tuple[str, str]]:
        return iter(self._pairs)


LEADER_METADATA, NO_METADATA = FixedMetadata(*WITH_LEADER), FixedMetadata()


class Tries:
    """The failed attempts of one call, and the time that it has left."""

    def __init__(self, call: str, deadline: float, endpoints: int, *, repeatable: bool) -> None:
        self.call = call
        self.deadline = deadline
        self.endpoints = endpoints
        self.repeatable = repeatable
        self.logged_in = False
        self.failures: list[Failure] = []

    def remaining(self) -> float:
        return self.deadline - asyncio.get_running_loop().time()

    def next_limit(self) -> float:
        """Time limit of the next attempt, in seconds. If the call may be repeated, some time is
        left for the endpoints that were not tried yet."""
        if not self.repeatable or self.endpoints == 1:
            return max(0.01, self.remaining())
        untried = self.endpoints - len(self.failures)
        return max(0.01, self.remaining() / (untried if untried > 0 else 2))

    def pause(self) -> float:
        """Seconds to wait before the next attempt: 0 until every endpoint was tried."""
        rounds = len(self.failures) // self.endpoints - 1
        if len(self.failures) % self.endpoints or rounds < 0:
            return 0.0
        return min(FIRST_PAUSE * 2.0 ** min(rounds, 10), LONGEST_PAUSE)


class FollowsMembers(Protocol):
    """Looks for new members after connections and failures; see joined_members.py."""

    def connected(self) -> None: ...
    def failed(self) -> None: ...


class Calls:
    """Sends calls to a cluster through its endpoints, or to one member of it (`only`)."""

    def __init__(
        self,
        connections: Connections,
        endpoints: tuple[Endpoint, ...],
        login: TokenLogin | None,
        timeout: float,
        before_change: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._connections = connections
        self.endpoints = endpoints
        self._login = login
        self.timeout = timeout
        self._before_change = before_change
        self._token, self._with_token = "", LEADER_METADATA
        # Not before `members` has heard of a connection: after a failure, gRPC connects by itself.
        self._may_skip_preparing = False
        self._preferred = 0
        self._current: Connection | None = None
        self.pinned = False
        self.may_be_split = False  # then each member gets a token of its own
        self._member_logins: dict[Endpoint, MemberLogin] = {}
        self.has_proxy = False  # `members` has found etcd's gRPC proxy among the endpoints
        self.members: FollowsMembers | None = None
        self._cluster = self  # for pinned calls, those that any member may answer

    def only(self, endpoint: Endpoint) -> Calls:
        """Calls to this endpoint only, with the same channels. They are not repeated."""
        login = self._cluster._login_at(endpoint)
        pinned = Calls(self._connections, (endpoint,), login, self.timeout, self._before_change)
        pinned.pinned, pinned._cluster = True, self._cluster
        return pinned

    def _login_at(self, endpoint: Endpoint) -> TokenLogin | None:
        """Return the login for the calls that only this member may answer."""
        if self._login is None or not self.may_be_split:
            return self._login
        if endpoint not in self._member_logins:
            self._member_logins[endpoint] = MemberLogin(self._login, self)
        return self._member_logins[endpoint]

    def without_login(self, endpoint: Endpoint, timeout: float) -> Calls:
        """Calls to this endpoint only, which send neither a password nor a token."""
        alone = Calls(self._connections, (endpoint,), None, timeout)
        alone.pinned, alone._cluster = True, self._cluster
        return alone

    async def header_at(self, endpoint: Endpoint, within: float) -> pb.Header:
        """Return the header with which the member there answers, without a login. Raises TryFailed.

        Since 3.5.28 and 3.6.9, the member list needs a login. The answer to a watch names its
        member even if it refuses the watch.
        """
        alone = self.without_login(endpoint, within)
        try:
            async with asyncio.timeout(within), alone.stream(alone.current, WATCH_LOCAL) as stream:
                await stream.write(pb.WatchRequest(create=pb.WatchCreateRequest(key=b"\0")))
                answer = await stream.read()
        except TimeoutError:
            raise TryFailed(hanging(endpoint, within)) from None
        if not isinstance(answer, pb.WatchResponse):
            raise TryFailed(not_sent(endpoint, "it does not answer like etcd"))
        return answer.header

    def beside(self) -> Calls:
        """The same endpoints and token, but with a preference of its own: what fails there does
        not lead other calls away from an endpoint that answers them."""
        other = Calls(
            self._connections, self.endpoints, self._login, self.timeout, self._before_change
        )
        other._preferred, other._may_skip_preparing = self._preferred, self._may_skip_preparing
        return other

    def follow(self, other: Calls, before: Endpoint) -> None:
        """Prefer the endpoint that answered `other`, unless these calls have left `before`
        already."""
        if self.endpoints[self._preferred] == before != other.endpoints[other._preferred]:
            self._preferred = self.endpoints.index(other.endpoints[other._preferred])
            self._current = None

    @property
    def current(self) -> Connection:
        """The connection to the preferred endpoint. Raises RuntimeError in another event loop, and
        after the client was closed."""
        if self._current is None:
            self._current = self._connections.to(self.endpoints[self._preferred])
        else:
            self._connections.require_usable()
        return self._current

    def move_on_from(self, connection: Connection) -> None:
        """Prefer the next endpoint, unless another call has already done so."""
        if self.endpoints[self._preferred] == connection.endpoint:
            self._preferred = (self._preferred + 1) % len(self.endpoints)
            self._current = None
            if self.members is not None:
                self.members.failed()

    def use(self, endpoints: tuple[Endpoint, ...]) -> None:
        """Use these endpoints from now on. The preferred one stays preferred if it is among
        them."""
        before = self.endpoints[self._preferred]
        self.endpoints = endpoints
        self._preferred = endpoints.index(before) if before in endpoints else 0
        self._current = None

    async def unary[Request: Message, Answer: Message](
        self,
        method: RpcMethod[Request, Answer],
        request: Request,
        timeout: float | None = None,
        *,
        repeat: bool = False,
    ) -> Answer:
        """Send a request and return the answer, within `timeout` seconds including retries.
        `repeat`: this request may be carried out twice. Raises an `EtcdError`."""
        limit = self.timeout if timeout is None else timeout
        deadline = asyncio.get_running_loop().time() + limit
        repeatable = repeat or method.repeatable
        if self._login is not None and self._login.trusted_token is None:
            # A login may take all the time of the call, not only that of one attempt, because a
            # busy member needs a while to check a password.
            await self._login.metadata(self, method, limit)
            limit = max(0.01, deadline - asyncio.get_running_loop().time())
        connection = self.current
        try:
            first = limit / len(self.endpoints) if repeatable else limit
            return await self._try(connection, method, request, first)
        except TryFailed as failed:
            tries = Tries(method.name, deadline, len(self.endpoints), repeatable=repeatable)
            tries.failures.append(failed.failure)
        while True:
            try:
                await self._wait_or_raise(connection, method, request, tries)
                connection = self.current
                return await self._try(connection, method, request, tries.next_limit())
            except TryFailed as failed:
                tries.failures.append(failed.failure)
            except EtcdError as error:
                is_revoked = method is LEASE_REVOKE and isinstance(error, NotFound)
                if not method.repeatable and not is_revoked:
                    require_not_done(method.name, tries.failures, error)
                raise

    async def _wait_or_raise[Request: Message, Answer: Message](
        self,
        connection: Connection,
        method: RpcMethod[Request, Answer],
        request: Request,
        tries: Tries,
    ) -> None:
        """Return when the call can be tried again, or raise its error."""
        meaning = classify_failure(tries.failures[-1])
        if meaning is FailureMeaning.LOG_IN and self._login is not None and not tries.logged_in:
            tries.logged_in = True
            await self._renew(self._login)
            return
        may_retry = meaning is FailureMeaning.NOT_DONE or (
            meaning is FailureMeaning.UNKNOWN and tries.repeatable
        )
        if meaning is not FailureMeaning.REJECTED:
            # Even if this call ends here, the next one should not wait for the same endpoint.
            self.move_on_from(connection)
        pause = tries.pause()
        if not may_retry or self.pinned or tries.remaining() <= pause:
            raise error_of(
                method.name,
                tuple(tries.failures),
                changes_something=not method.repeatable,
                request=request,
            )
        await asyncio.sleep(pause)

    async def _renew(self, login: TokenLogin) -> None:
        """A learner that began with a snapshot knows no earlier token, and lets nobody log in. It
        learns of a login at a voter."""
        try:
            await login.renew(self)
        except EtcdError as error:
            if not self.pinned or not any(LEARNER in each.text for each in error.failures):
                raise
            await login.renew(self._cluster)

    def _try[Request: Message, Answer: Message](
        self,
        connection: Connection,
        method: RpcMethod[Request, Answer],
        request: Request,
        limit: float,
    ) -> Awaitable[Answer]:
        sending = self._send(connection, method, request, limit)
        return with_trace(connection, method.name, sending) if is_tracing() else sending

    async def _send[Request: Message, Answer: Message](
        self,
        connection: Connection,
        method: RpcMethod[Request, Answer],
        request: Request,
        limit: float,
    ) -> Answer:
        if not connection.may_get_password and method.name == AUTHENTICATE.name:
            await self._require_listed_member(connection, limit)
        metadata: Any = None
        if self._may_skip_preparing and connection.is_ready:
            if self._login is None:
                metadata = LEADER_METADATA if method.needs_leader else NO_METADATA
            elif method.needs_leader and method is not AUTHENTICATE:
                metadata = self._metadata_with_token(self._login)
        if metadata is None:
            metadata, limit = await self._prepare(connection, method, limit)
        try:
            answer: Answer = await connection.stub(method)(
                request, timeout=limit, metadata=metadata
            )
        except grpc.aio.AioRpcError as error:
            raise TryFailed(failure_of(connection, error)) from None
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if task is None or not task.cancelling():
                self._connections.require_usable()  # the client was closed, and says so
            raise
        return answer

    async def _require_listed_member(self, connection: Connection, within: float) -> None:
        """Raise TryFailed unless this address from the member list leads to its member."""
        named = [each for each in self._cluster.endpoints if not each.listed_as]
        await require_listed_member(
            partial(self.header_at, within=within), connection.endpoint, named
        )
        connection.may_get_password = True

    def _metadata_with_token(self, login: TokenLogin) -> FixedMetadata | None:
        """Return the metadata of a call that needs a leader. None if a login has to come first."""
        self._note_lost_connections()
        token = login.trusted_token
        if not token:
            return None
        if token != self._token:
            self._token, self._with_token = token, FixedMetadata(("token", token), *WITH_LEADER)
        return self._with_token

    async def _prepare[Request: Message, Answer: Message](
        self, connection: Connection, method: RpcMethod[Request, Answer], limit: float
    ) -> tuple[tuple[tuple[str, str], ...], float]:
        """Connect, log in, and check that a change is still permitted. Returns the metadata and the
        seconds that are left."""
        loop = asyncio.get_running_loop()
        until = loop.time() + limit
        await self._connect(connection, method, min(connect_seconds(), limit))
        metadata = await self.metadata(method, max(0.01, until - loop.time()))
        if self._before_change is not None and not method.repeatable:
            await self._before_change()
        return metadata, max(0.01, until - loop.time())

    async def _connect[Request: Message, Answer: Message](
        self, connection: Connection, method: RpcMethod[Request, Answer], within: float
    ) -> None:
        """Wait for the connection. Raises TryFailed without one: nothing was sent then, so the call
        may go to the next endpoint."""
        if dialer.is_mute(connection.endpoint.host, connection.endpoint.port):
            raise TryFailed(no_answer(connection.endpoint, NoAnswer.HANGING))
        loop = asyncio.get_running_loop()
        until = loop.time() + within
        self._note_lost_connections()
        state = await connection.wait_until_ready(within)
        self._note_lost_connections()
        if state is None:
            raise TryFailed(hanging(connection.endpoint, within))
        if state is not grpc.ChannelConnectivity.READY:
            problem = await connection.find_problem(max(0.1, until - loop.time()))
            if problem is not None:
                raise TryFailed(problem)
            self._note_lost_connections()
        if self.members is not None:
            self.members.connected()
        self._may_skip_preparing = self._before_change is None
        if self._login is not None and self._login.is_doubted and method is not AUTHENTICATE:
            why_not = await self._replace_token(self._login, connection.endpoint, within)
            if why_not and method.needs_leader:  # other calls must work without a quorum, too
                raise TryFailed(not_sent(connection.endpoint, why_not))

    def _note_lost_connections(self) -> None:
        if self._login is not None and self._connections.has_lost_one():
            self._login.doubt()

    async def _replace_token(self, login: TokenLogin, endpoint: Endpoint, within: float) -> str:
        """With one attempt at this endpoint. Returns why that was not possible, or nothing."""
        try:
            async with asyncio.timeout(within):
                await login.replace_doubted(self.without_login(endpoint, within), endpoint)
        except Unavailable as error:
            return error.failures[-1].text
        except TimeoutError:
            return f"no answer to the login within {within:.1f} s"
        return ""

    @asynccontextmanager
    async def stream[Request: Message, Answer: Message](
        self, connection: Connection, method: RpcMethod[Request, Answer]
    ) -> AsyncIterator[Any]:
        """Keep a stream to one endpoint open while the block runs. Raises TryFailed if it fails."""
        await self._connect_for_stream(connection, method)
        metadata = await self.metadata(method, self.timeout)
        stream = connection.stub(method)(metadata=metadata)
        STREAMS.add(stream)
        try:
            yield stream
        except grpc.aio.AioRpcError as error:
            raise TryFailed(failure_of(connection, error)) from None
        except asyncio.InvalidStateError:  # the stream ended before we wrote to it
            code, text = await stream.code(), await stream.details()
            raise TryFailed(Failure(str(connection.endpoint), code.name, text or "")) from None
        finally:
            stream.cancel()

    async def thread_stream[Request: Message, Answer: Message](
        self, connection: Connection, method: RpcMethod[Request, Answer], request: Request
    ) -> Any:
        """Open a stream that a thread reads: an iterator over the answers."""
        await self._connect_for_stream(connection, method)
        return connection.thread_stream(method, request, await self.metadata(method, self.timeout))

    async def _connect_for_stream[Request: Message, Answer: Message](
        self, connection: Connection, method: RpcMethod[Request, Answer]
    ) -> None:
        with traced("etcd", connection.endpoint, f"{method.name} (opening the stream)"):
            await self._connect(connection, method, connect_seconds())

    async def metadata[Request: Message, Answer: Message](
        self, method: RpcMethod[Request, Answer], within: float
    ) -> tuple[tuple[str, str], ...]:
        """The token, if there is a login, and `hasleader` if the member must have a leader."""
        token = await self._login.metadata(self, method, within) if self._login is not None else ()
        return (*token, *WITH_LEADER) if method.needs_leader else token

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task. It is cancelled when the client is closed."""
        return self._connections.spawn(work)

    async def log_in_again(self) -> bool:
        """Get a new token after etcd refused the last one. False without a user."""
        if self._login is None:
            return False
        await self._login.renew(self)
        return True


class Part:
    """Base class of the parts of a client, such as `client.leases`."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            from etcdpilot.etcd.other_names import no_attribute

            raise no_attribute(self, name)


async def with_trace[Answer](
    connection: Connection, call: str, sending: Awaitable[Answer]
) -> Answer:
    with traced("etcd", connection.endpoint, call):
        return await sending


async def cancel_and_wait(task: asyncio.Task[None] | None) -> None:
    """End a task of `Calls.spawn`. What it raises is ignored."""
    if task is not None:
        task.cancel()
        await asyncio.wait((task,))


async def finish(task: asyncio.Task[None]) -> None:
    """Wait for a task to the end, even if the caller is cancelled: this has its effect
    afterwards."""
    cancelled: asyncio.CancelledError | None = None
    while not task.done():
        try:
            await asyncio.wait((task,))
        except asyncio.CancelledError as error:
            cancelled = error
    if cancelled is not None:
        raise cancelled


def failure_of(connection: Connection, error: Any) -> Failure:
    """Convert an error of gRPC, from asyncio or from a thread."""
    return Failure(str(connection.endpoint), error.code().name, error.details() or "")


def connect_seconds() -> float:
    return max(CONNECT_SECONDS, scaled(1)) + dialer.opening_seconds()
