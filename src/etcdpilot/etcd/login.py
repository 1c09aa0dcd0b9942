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
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.errors import Denied, EtcdError, Rejected
from etcdpilot.etcd.methods import AUTHENTICATE, RpcMethod

# A function is called at each login, and returns all that may be right, the most likely first.
Password = str | Callable[[], tuple[str, ...]]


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
        self._doubted = self._token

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
