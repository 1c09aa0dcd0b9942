"""Logs in with user and password, and renews the token when it may no longer be valid.

etcd's simple tokens are valid for five minutes. Each member keeps them in memory only, so they are
lost when it restarts.

A token also contains the index of its login in the raft log. A member that has not reached this
index does not refuse the token: it waits, and the call hangs. That is the case after a restore,
which begins a new log. A client notices a restore only as a lost connection.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Hashable
from contextlib import AsyncExitStack, suppress
from typing import Any, Protocol

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import Denied, EtcdError, Rejected
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.methods import AUTHENTICATE, RpcMethod

# A function is called at each login, and returns all that may be right, the most likely first.
Password = str | Callable[[], tuple[str, ...]]
LEARNER = "not supported for learner"


class SendsCalls(Protocol):
    """The part of `Calls` that a login uses."""

    endpoints: tuple[Endpoint, ...]

    async def unary(self, method: Any, request: Any, timeout: float | None = None) -> Any: ...


class TokenLogin:
    """One user's token, shared by all calls of a client."""

    def __init__(self, user: str, password: Password) -> None:
        self.user = user
        self.password = password
        self.accepted = ""  # the password of the last login
        self._token: str | None = None
        self._doubted: str | None = None
        self._lock = asyncio.Lock()
        # One for each member, so that one that hangs does not delay the calls to others.
        self._asking = defaultdict[Hashable, asyncio.Lock](asyncio.Lock)
        self._failures: dict[Hashable, EtcdError] = {}
        self._replacing = defaultdict[Hashable, asyncio.Lock](asyncio.Lock)
        self._all_logins = [self]  # that use the same connections

    async def metadata(
        self, calls: SendsCalls, method: RpcMethod[Any, Any], within: float
    ) -> tuple[tuple[str, str], ...]:
        """The header with the token. Logs in first if there is none yet, within `within`
        seconds."""
        if method.name == AUTHENTICATE.name:
            return ()
        token = self._token if self._token is not None else await self._log_in(calls, None, within)
        return (("token", token),) if token else ()

    async def renew(self, calls: SendsCalls) -> None:
        """Get another token. If several calls were refused at once, only one of them logs in."""
        await self._log_in(calls, self._token, None)

    def doubt(self) -> None:
        """A connection was lost. The token is kept until there is another one, because no login
        is possible without a quorum."""
        for login in self._all_logins:
            login._doubted = login._token

    @property
    def is_doubted(self) -> bool:
        return bool(self._token) and self._token == self._doubted

    @property
    def trusted_token(self) -> str | None:
        """The token, unless a login has to come first. Empty if the cluster needs none."""
        return None if self.is_doubted else self._token

    async def replace_doubted(self, calls: SendsCalls, member: Hashable) -> None:
        async with self._replacing[member]:
            if self.is_doubted:
                self._token = await self._ask(calls, None)

    async def _log_in(self, calls: SendsCalls, refused: str | None, within: float | None) -> str:
        """Log in once for all calls. Waiting for another call counts towards `within`.

        A login at other endpoints gets only a head start, because its member may hang.
        """
        now, way = asyncio.get_running_loop().time, calls.endpoints
        began, old_failure = now(), self._failures.get(way)
        async with self._asking[way], AsyncExitStack() as stack:
            failure = self._failures.get(way)
            if within and failure and failure is not old_failure and now() > began + within / 2:
                raise failure
            if self._token is not None and self._token != refused:
                return self._token
            with suppress(TimeoutError):
                async with asyncio.timeout_at(within and began + within / 3):
                    await stack.enter_async_context(self._lock)
            if self._token is None or self._token == refused:
                left = within and max(0.01, began + within - now())
                try:
                    self._token = await self._ask(calls, left)
                except EtcdError as error:
                    self._failures[way] = error
                    raise
            return self._token

    async def _ask(self, calls: SendsCalls, within: float | None) -> str:
        known = (self.password,) if isinstance(self.password, str) else self.password()
        *first, last = sorted(known, key=lambda each: each != self.accepted) or [self.accepted]
        for password in first:
            with suppress(Denied):
                return await self._ask_with(password, calls, within)
        return await self._ask_with(last, calls, within)

    async def _ask_with(self, password: str, calls: SendsCalls, within: float | None) -> str:
        request = pb.AuthenticateRequest(name=self.user, password=password)
        try:
            answer = await calls.unary(AUTHENTICATE, request, within)
        except Rejected as error:
            if "authentication is not enabled" not in error.text:
                raise
            # If auth is enabled later, etcd refuses the first call, and this logs in again.
            return ""
        self.accepted = password
        return str(answer.token)


class MemberLogin(TokenLogin):
    """Holds the token for the calls to one member, which gets it from that member.

    Members may be of different clusters: after a split, or when old ones return after a restore.
    With one token for all, the side with the shorter raft log would hang, and so go unseen.
    """

    def __init__(self, shared: TokenLogin, cluster: SendsCalls) -> None:
        super().__init__(shared.user, shared.password)
        self._shared, self._cluster = shared, cluster
        self._all_logins = shared._all_logins
        self._all_logins.append(self)

    @property
    def _borrowed(self) -> str | None:
        """Return the shared token if no member would wait for it: a JWT, or none at all."""
        token = self._shared.trusted_token
        is_simple = bool(token and token.count(".") < 2)
        return None if is_simple else token

    async def _ask(self, calls: SendsCalls, within: float | None) -> str:
        now = asyncio.get_running_loop().time
        began = now()

        def seconds_left() -> float | None:
            return within and max(0.01, began + within - now())

        if self._token is None and self._borrowed is not None:
            return self._borrowed
        self.accepted = self._shared.accepted or self.accepted
        try:
            return await super()._ask(calls, seconds_left())
        except EtcdError as error:
            if any(LEARNER in each.text for each in error.failures):
                return await super()._ask(self._cluster, seconds_left())
            with suppress(TimeoutError):  # wait for a shared login that is under way
                async with asyncio.timeout((seconds_left() or 0) / 3), self._shared._lock:
                    pass
            if self._borrowed is None or self._borrowed == self._token:
                raise
            return self._borrowed  # a member without a leader lets nobody log in
