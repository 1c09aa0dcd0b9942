"""The core of the client. Other programs use `etcdpilot.Client` (asyncio_client.py), which adds
locks, elections and copies of prefixes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from functools import cached_property
from typing import TYPE_CHECKING, Any, Literal, Self, overload

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.keys import key_range
from etcdpilot.etcd.transport.calls import Calls
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.etcd.transport.connections import Connections
from etcdpilot.etcd.transport.token_login import Password, TokenLogin
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.etcd.api.auth import Auth
    from etcdpilot.etcd.api.kv import Kv
    from etcdpilot.etcd.api.leases import Leases
    from etcdpilot.etcd.api.maintenance import Maintenance
    from etcdpilot.etcd.api.member_list import ClusterService
    from etcdpilot.etcd.api.range_pages import Ranges
    from etcdpilot.etcd.api.watch import Watcher
    from etcdpilot.model.etcd.answers import WatchEvent, WatchProgress

TIMEOUT_SECONDS = 5.0


class CoreClient:
    """Reaches etcd through any of its endpoints. `timeout` is the limit for each call in seconds,
    including retries.

    `before_change` is awaited right before each request that may change something. If it raises an
    error, the request is not sent.

    The client connects at the first call, and then belongs to the event loop of that call. Close
    it, or use it as `async with Client(...) as client`.
    """

    def __init__(
        self,
        endpoints: str | Endpoint | Iterable[str | Endpoint],
        tls: Tls | None = None,
        *,
        user: str | None = None,
        password: Password = "",
        timeout: float = TIMEOUT_SECONDS,
        before_change: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        if isinstance(endpoints, Endpoint):
            endpoints = (endpoints,)
        elif isinstance(endpoints, str):
            endpoints = tuple(text for text in endpoints.split(",") if text.strip())
        secure = tls is not None or bool(user)  # a password goes over http only if that is named
        parsed = tuple(dict.fromkeys(Endpoint.parse(text, secure=secure) for text in endpoints))
        if not parsed:
            raise SpecError(
                "No etcd endpoint was given.",
                remedy="Pass at least one, such as https://HOST:2379.",
            )
        if not isinstance(tls, Tls | None):
            raise TypeError(
                f"tls must be an etcdpilot.Tls, not {type(tls).__name__}. A port belongs to the endpoint: "
                "'https://HOST:PORT'."
            )
        if password and not user:
            raise SpecError("There is a password, but no user.", remedy="Pass user=NAME as well.")
        self._login = TokenLogin(user, password) if user else None
        self._connections = Connections(tls)
        self._assemble(
            Calls(self._connections, parsed, self._login, timeout, before_change),
            secure=secure,
        )

    def _assemble(self, calls: Calls, *, secure: bool) -> None:
        self._calls, self._secure = calls, secure
        self._pinned: dict[Endpoint, Self] = {}
        self._lost_elections: set[str] = set()  # by name, until this client leads again

    # Each part is imported when it is first used: a command needs one or two of them.

    @cached_property
    def kv(self) -> Kv:
        from etcdpilot.etcd.api.kv import Kv

        return Kv(self._calls)

    @cached_property
    def ranges(self) -> Ranges:
        from etcdpilot.etcd.api.range_pages import Ranges

        return Ranges(self._calls)

    @cached_property
    def leases(self) -> Leases:
        from etcdpilot.etcd.api.leases import Leases

        return Leases(self._calls)

    @cached_property
    def cluster(self) -> ClusterService:
        from etcdpilot.etcd.api.member_list import ClusterService

        return ClusterService(self._calls)

    @cached_property
    def maintenance(self) -> Maintenance:
        from etcdpilot.etcd.api.maintenance import Maintenance

        return Maintenance(self._calls)

    @cached_property
    def auth(self) -> Auth:
        from etcdpilot.etcd.api.auth import Auth

        return Auth(self._calls)

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        """The endpoints in use."""
        return self._calls.endpoints

    @overload
    def watch(
        self,
        key: str | bytes,
        *,
        prefix: bool = ...,
        range_end: str | bytes = ...,
        start_revision: int = ...,
        previous: bool = ...,
        puts: bool = ...,
        deletes: bool = ...,
        progress: Literal[False] = ...,
    ) -> Watcher[WatchEvent]: ...

    @overload
    def watch(
        self,
        key: str | bytes,
        *,
        prefix: bool = ...,
        range_end: str | bytes = ...,
        start_revision: int = ...,
        previous: bool = ...,
        puts: bool = ...,
        deletes: bool = ...,
        progress: Literal[True],
    ) -> Watcher[WatchEvent | WatchProgress]: ...

    def watch(
        self,
        key: str | bytes,
        *,
        prefix: bool = False,
        range_end: str | bytes = b"",
        start_revision: int = 0,
        previous: bool = False,
        puts: bool = True,
        deletes: bool = True,
        progress: bool = False,
    ) -> Watcher[Any]:
        """Every change of a key, or of all keys that begin with it (`prefix`), exactly once. Starts
        at `start_revision`, or now if it is 0. `previous` adds the key's previous value. `progress`
        also delivers how far the watch is. See Watcher."""
        from etcdpilot.etcd.api.watch import Interest, Watcher

        start, end = key_range(key, prefix, range_end)
        return Watcher(
            self._calls, Interest(start, end, previous, puts, deletes, progress), start_revision
        )

    def at(self, endpoint: str | Endpoint) -> Self:
        """A client whose calls go to this member only, and are not repeated.

        It shares channels and token with this client, and is closed with it.
        """
        parsed = Endpoint.parse(endpoint, secure=self._secure)
        if parsed not in self._pinned:
            pinned = object.__new__(type(self))
            pinned._connections = self._connections
            pinned._assemble(self._calls.only(parsed), secure=self._secure)
            self._pinned[parsed] = pinned
        return self._pinned[parsed]

    async def close(self) -> None:
        """Close every channel. Calls that still wait for an answer are cancelled."""
        await self._connections.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


if not TYPE_CHECKING:

    def __getattr__(name):
        from etcdpilot.etcd.other_names import no_name

        raise no_name(__name__, name)
