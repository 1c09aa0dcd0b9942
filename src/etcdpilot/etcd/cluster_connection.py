"""Connections to the members of one cluster, by name. gRPC is imported when it is first needed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.etcd.endpoints import HTTP2_GREETING, Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.dialer import answer_to, client_hello
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.etcd.capabilities import RaftRoles

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.etcd.transport.channels import Tls
    from etcdpilot.etcd.transport.token_login import Password
    from etcdpilot.model.advice import Advice
    from etcdpilot.model.etcd.comparison import MatchingKeys
    from etcdpilot.model.reports.member_blocks import MemberBlock
    from etcdpilot.model.reports.pod_conditions import PodsEvidence
    from etcdpilot.model.state.installed import InstalledMember

CONNECT_SECONDS = 0.8
BeforeChange = Callable[[], Awaitable[None]]
Attempt = asyncio.Future[float | None]  # of `time_to_connect`
# Watches attempts to connect to members, and returns the local ports of tunnels, by member.
Reroute = Callable[[Mapping[str, Attempt]], Awaitable[Mapping[str, int]]]
WAIT = 0.1


@dataclass(frozen=True, slots=True)
class TlsCredentials:
    """A client certificate with its key, and the trusted authorities, in PEM."""

    ca: bytes
    certificate: bytes
    key: bytes = field(repr=False)
    ca_file: str = ""  # for messages, if the user has named the files
    certificate_file: str = ""
    machine: str = ""  # that has these files, unless it is this one
    # For the members that need others, by host and port.
    exceptions: tuple[tuple[tuple[str, int], TlsCredentials], ...] = ()

    def at(self, endpoint: Endpoint) -> TlsCredentials:
        return dict(self.exceptions).get((endpoint.host, endpoint.port), self)

    def as_tls(self) -> Tls:
        from etcdpilot.etcd.transport.channels import Tls, TlsByMember

        if not self.exceptions:
            return Tls(self.ca, self.certificate, self.key)
        others = tuple((address, each.as_tls()) for address, each in self.exceptions)
        return TlsByMember(self.ca, self.certificate, self.key, exceptions=others)


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """How to reach an external cluster. `installed`: its members on machines that can be read."""

    endpoints: tuple[str, ...]
    credentials: TlsCredentials | None = None
    user: str | None = None
    password: str = field(default="", repr=False)
    installed: tuple[InstalledMember, ...] = ()
    unread_hosts: tuple[tuple[str, str], ...] = ()  # of --host, each with the reason
    lookalikes: tuple[MemberBlock, ...] = ()  # on those that have no member
    pods: Callable[[bool], Awaitable[PodsEvidence]] | None = None  # of --pods
    names: tuple[str, ...] = ()  # of the members at the endpoints, if they are known
    state: Path | None = None  # the state directory, if it has a cluster file

    @property
    def addresses(self) -> tuple[str, ...]:
        """Say where it is. Endpoints on other hosts may be their loopback addresses."""
        hosts = tuple(each.machine.name for each in self.installed if each.machine.is_remote)
        return hosts or self.endpoints

    @property
    def urls(self) -> dict[str, str]:
        """URLs by endpoint. Without a scheme, certificates or a password mean https."""
        scheme = "https" if self.credentials or self.user else "http"
        return {each: each if "://" in each else f"{scheme}://{each}" for each in self.endpoints}


class ClusterConnection:
    """The endpoints of all members, and one client for them."""

    def __init__(
        self,
        urls: Mapping[str, str | Endpoint],
        credentials: TlsCredentials | None,
        *,
        user: str | None = None,
        password: Password = "",
        maybe_plain: Iterable[str] = (),
        former_ids: frozenset[str] = frozenset(),
        avoided: Iterable[str] = (),
    ) -> None:
        """`maybe_plain`: members with https URLs that may still use http.

        `former_ids`: of this cluster before restores, in hex. `avoided`: members that may still
        have one of them. The client uses those only for calls that name them.
        """
        self.former_ids, self.avoided = former_ids, frozenset(avoided)
        self.endpoints = {name: Endpoint.parse(url) for name, url in urls.items()}
        self.maybe_plain = {
            *maybe_plain,
            *(name for name, each in self.endpoints.items() if not each.secure),
        }
        self.credentials, self.user, self.password = credentials, user, password
        self.if_refused: Advice = ""  # what to do if etcd refuses the password of etcdpilot itself
        self.can_reset_password = False  # the state has it, and no person was asked for it
        self.lacks_password = False  # the cluster file says that etcdpilot needs one
        self.changed_scheme: set[str] = set()  # members that used another scheme than expected
        self.cluster_ids: dict[str, str] = {}  # by member, in hex, as it has last answered
        self.without_quorum = False  # whether no member answered a read the last time
        self.distance = 0.0  # seconds to connect to the most distant member
        self.before_change: BeforeChange | None = None  # awaited before every changing call
        self.peer_urls: dict[str, str] = {}  # by client URL, as the members' hosts show them
        self.reroute: Reroute | None = None
        self.raft_roles = RaftRoles()
        self.matching_keys: MatchingKeys | None = None  # of the processes that it names
        self._client: CoreClient | None = None
        self._replaced: list[CoreClient] = []  # other tasks may still wait for their answers

    def log_in_as(self, user: str, password: Password) -> None:
        """For clusters with etcd's auth enabled. Applies to the next client."""
        self.user, self.password = user, password

    @property
    def accepted_password(self) -> str:
        """With which the client has last logged in; empty if it has not."""
        login = self._client and self._client._login
        return login.accepted if login else ""

    def use(self, endpoints: Mapping[str, Endpoint]) -> None:
        """Use these names and endpoints for the same cluster from now on. The login is kept,
        because etcd needs a while for each."""
        self.endpoints = dict(endpoints)
        self.maybe_plain = {name for name, each in endpoints.items() if not each.secure}
        if self._client is not None:
            self._client._calls.use(self.usable)

    def use_tunnels(self, ports: Mapping[str, int]) -> None:
        """Reach members at these local ports from now on."""
        direct = {x: way for x, way in self.endpoints.items() if x in ports and not way.behind}
        for name, way in direct.items():
            self.endpoints[name] = Endpoint(
                "127.0.0.1", ports[name], way.secure, way.host, str(way)
            )
        if direct and self._client is not None:
            self._client._calls.use(self.usable)

    @property
    def usable(self) -> tuple[Endpoint, ...]:
        """The endpoints for calls that any member may answer. A client needs at least one."""
        own = [way for name, way in self.endpoints.items() if name not in self.avoided]
        return tuple(dict.fromkeys(own or self.endpoints.values()))

    def avoid(self, name: str, *, avoided: bool) -> None:
        """After this member has answered with a former cluster ID, or with another one."""
        if avoided != (name in self.avoided):
            self.avoided ^= {name}
            if self._client is not None:
                self._client._calls.use(self.usable)

    def prefer(self, name: str) -> None:
        """Try this member first for calls that any member may answer."""
        if name not in self.avoided:
            self.client()._calls.use((self.endpoints[name],))
            self.client()._calls.use(self.usable)

    async def listening(
        self, seconds: float = CONNECT_SECONDS, *, only: tuple[str, ...] = ()
    ) -> frozenset[str]:
        """The members that accept TCP connections. `only`: check these members only."""
        names = [name for name in self.endpoints if not only or name in only]

        def attempt(name: str) -> Attempt:
            return asyncio.ensure_future(time_to_connect(self.endpoints[name], scaled(seconds)))

        attempts = {name: attempt(name) for name in names}
        if self.reroute is not None:
            before = dict(self.endpoints)
            self.use_tunnels(await self.reroute(attempts))
            attempts |= {
                name: attempt(name) for name in names if self.endpoints[name] != before[name]
            }
        times = await asyncio.gather(*attempts.values())
        reached = {name: took for name, took in zip(names, times, strict=True) if took is not None}
        self.distance = max(reached.values(), default=0.0)
        return frozenset(reached)

    def client(self) -> CoreClient:
        if self._client is None:
            from etcdpilot.etcd.core_client import CoreClient

            self._client = CoreClient(
                self.usable,
                tls=self.credentials.as_tls() if self.credentials else None,
                user=self.user,
                password=self.password,
                before_change=self._permit,
            )
            self._client._calls.may_be_split = True
        return self._client

    def client_of(self, member: str) -> CoreClient:
        """Return a client that asks only this member."""
        return self.client().at(self.endpoints[member])

    async def _permit(self) -> None:
        if self.before_change is not None:
            await self.before_change()

    async def redetect_scheme(self, name: str, seconds: float = CONNECT_SECONDS) -> bool:
        """Check whether this member uses http instead of https, or the reverse. True if the scheme
        was corrected.

        While a cluster changes between http and https, a member can use either at the same port. At
        any other time, http is not accepted instead of https, because another program could answer
        without a certificate.
        """
        endpoint = self.endpoints[name]
        encrypted = await speaks_tls(endpoint, seconds)
        if encrypted is None or encrypted == endpoint.secure:
            return False
        if not encrypted and name not in self.maybe_plain:
            return False
        self.endpoints[name] = replace(endpoint, secure=encrypted)
        self.changed_scheme.add(name)
        if self._client is not None:
            self._replaced.append(self._client)
            self._client = None
        return True

    async def reopen_as(self, fresh: ClusterConnection) -> None:
        """Go on with the endpoints and credentials of a `fresh` connection, under the same lock."""
        await self.close()
        fresh.before_change, fresh.matching_keys = self.before_change, self.matching_keys
        vars(self).update(vars(fresh))

    async def close(self) -> None:
        while self._replaced:
            await self._replaced.pop().close()
        if self._client is not None:
            await self._client.close()
            self._client = None


async def time_to_connect(endpoint: Endpoint, seconds: float) -> float | None:
    """Seconds until a TCP connection to a listener was open. None if there was none."""
    try:
        took = await connect_once(endpoint, seconds)
    except OSError:
        return None
    return (
        took if not dialer.is_opaque(endpoint) or await listens_behind(endpoint, seconds) else None
    )


async def connect_once(endpoint: Endpoint, seconds: float) -> float:
    """Open a TCP connection, and close it. The seconds until it was open, or OSError."""
    if dialer.only_accepts(endpoint.host, endpoint.port):
        return 0.0
    began = asyncio.get_running_loop().time()
    opening = asyncio.ensure_future(dialer.connect(endpoint.host, endpoint.port))
    # Wait in short steps. If this process is paused, for example on a busy machine, the pause
    # counts as one step only.
    try:
        for _ in range(max(1, round((seconds + dialer.opening_seconds()) / WAIT))):
            await asyncio.wait((opening,), timeout=WAIT)
            if opening.done():
                break
    finally:
        opening.cancel()
    try:
        _, writer = await opening
    except asyncio.CancelledError:
        raise TimeoutError from None
    took = asyncio.get_running_loop().time() - began
    writer.close()
    with suppress(OSError):
        await writer.wait_closed()
    return took


async def listens_behind(endpoint: Endpoint, seconds: float) -> bool:
    """Whether something listens at the other end of a tunnel. The tunnel itself accepts every
    connection, and closes it if nothing does. A suspended member listens, and does not answer."""
    greeting = client_hello(endpoint) if endpoint.secure else HTTP2_GREETING
    return (
        await answer_to(greeting, endpoint, seconds) != b""
        or await speaks_tls(endpoint, seconds) is not None
    )


async def speaks_tls(endpoint: Endpoint, seconds: float) -> bool | None:
    """Whether a listener uses TLS; None if it answers neither TLS nor HTTP/2.

    A TLS server answers with a TLS record (type 22 or 21). Without certificates, etcd closes the
    connection, but answers HTTP/2. A tunnel to a closed port does neither.
    """
    # A forward to a pod needs a second to pass on that a connection was closed.
    is_slow = not endpoint.secure and dialer.opening_seconds() > 0
    if is_slow and await answer_to(HTTP2_GREETING, endpoint, seconds) == b"\0":
        return False
    greeted = await answer_to(client_hello(endpoint), endpoint, seconds)
    if greeted in (b"\x16", b"\x15"):
        return True
    return (
        False
        if greeted is not None and await answer_to(HTTP2_GREETING, endpoint, seconds)
        else None
    )
