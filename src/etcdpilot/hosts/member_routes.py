"""Chooses the route to each member of a cluster file: directly, or through SSH to its own host.

A tunnel is opened if the configuration demands one, or if SSH works and the client port does not.
A port that has accepted a connection keeps its direct route, so that its later failure is seen. A
cluster that is reached directly costs no login, and a host that is off no further wait.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.libs.prompts"]

import asyncio
import math
import re
import time
from collections.abc import Awaitable, Collection, Mapping
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Protocol

from etcdpilot.etcd.cluster_connection import (
    CONNECT_SECONDS,
    Attempt,
    connect_once,
    time_to_connect,
)
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.connection import route_hints
from etcdpilot.libs.prompts import after_questions
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.member_refs import earlier
from etcdpilot.model.reports.client_path_results import (
    OPEN_A_ROUTE,
    NeededTunnel,
    TunnelReason,
    describe_tunnels,
)
from etcdpilot.model.reports.progress import route_listener
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec

if TYPE_CHECKING:
    from etcdpilot.hosts.host_interface import Host
    from etcdpilot.hosts.ssh import SshHost

NEAR_SECONDS = 0.01
SILENT_SECONDS = 0.3  # after which SSH is tried beside the client port
LOGIN_SECONDS = 15.0
REFUSED_LOGIN_SECONDS = 4.0  # a member that refuses connections is most likely just stopped
NO_ROUTE_SECONDS = 5.0  # the direct route may only have failed for a moment
RETRY_SECONDS = 1.0  # sshd logs each connection that it could not forward

Place = tuple[str, int, str, int]  # host and port for SSH, and those of the client URL


class HostLogins(Protocol):
    """Is the part of `ClusterHosts` that routes need."""

    wanted: ClusterSpec

    @property
    def not_reached(self) -> frozenset[str]: ...

    def login_to(self, name: str) -> asyncio.Task[Host] | None: ...

    async def ssh(self, name: str) -> SshHost: ...


class MemberRoutes:
    """Holds the routes for as long as the connections to the hosts."""

    def __init__(self, hosts: HostLogins) -> None:
        self._hosts = hosts
        self._direct: set[Place] = set()
        self._ports: dict[Place, int] = {}
        self._needed: dict[Place, NeededTunnel] = {}
        self._announced: set[NeededTunnel] = set()
        self._trials: dict[Place, asyncio.Future[None]] = {}
        self._retry_at: dict[Place, float] = {}
        self._slow_logins: set[str] = set()
        self._tasks: set[asyncio.Future[Any]] = set()
        self._forwards: list[dialer.Forward] = []

    @property
    def tunnels(self) -> dict[str, int]:
        """Return the local port of each member that has a tunnel."""
        places = {name: place_of(each) for name, each in routed_members(self._hosts.wanted).items()}
        return {name: self._ports[place] for name, place in places.items() if place in self._ports}

    @property
    def needed(self) -> tuple[NeededTunnel, ...]:
        places = dict.fromkeys(map(place_of, routed_members(self._hosts.wanted).values()))
        return tuple(self._needed[place] for place in places if place in self._needed)

    @property
    def around_closed_ports(self) -> frozenset[str]:
        """Return the members whose tunnels nobody has asked for. A fault may be the reason."""
        closed = (each for each in self.needed if each.reason is TunnelReason.CLOSED_PORT)
        return frozenset(each.member for each in closed if not each.is_refused)

    async def open(self, *, may_run: bool = True) -> None:
        """Find a route to at least one member. Observing the hosts reports failed logins."""
        wanted = self._hosts.wanted
        if not wanted.abilities.uses_ssh:
            return
        await asyncio.gather(*map(self._open_as_configured, (*wanted.members, *wanted.before)))
        if may_run and not (self._direct or self._ports):
            members = routed_members(wanted).values()
            attempts = [self._begin(self._knock(each)) for each in members]
            if not await any_connects(attempts, NEAR_SECONDS):
                import_module("etcdpilot.etcd.core_client")  # needed next, and hides the round trip
            if not await any_connects(attempts, SILENT_SECONDS):
                await asyncio.gather(*map(self._try_ssh, members, attempts, strict=False))
        self._announce()

    async def reconsider(self, attempts: Mapping[str, Attempt]) -> Mapping[str, int]:
        """Open tunnels where these direct connections fail, and return all tunnels."""
        members = routed_members(self._hosts.wanted)
        await asyncio.gather(
            *(self._watch(members[name], x) for name, x in attempts.items() if name in members)
        )
        self._announce()
        return self.tunnels

    async def try_all(self, names: Collection[str]) -> None:
        """Decide for these members now, while something listens on their ports."""
        self._retry_at.clear()
        members = [self._hosts.wanted.member(name) for name in names if name not in self.tunnels]
        await self.reconsider({each.name: self._begin(self._knock(each)) for each in members})

    def require(self, names: Collection[str], *, waited: float = math.inf) -> None:
        """Raise HostFailed if there is no route to one of these members."""
        refused = [x for x in self.needed if x.is_refused and x.member in names]
        if refused and waited > scaled(NO_ROUTE_SECONDS):
            remedy = f"{OPEN_A_ROUTE}\nThen run the same command again."
            raise HostFailed(refused[0].member, " ".join(describe_tunnels(refused)), remedy=remedy)

    async def close(self) -> None:
        while self._forwards:
            dialer.FORWARDS.remove(self._forwards.pop())
        await cancel_all(*self._tasks)

    async def _open_as_configured(self, member: MemberSpec) -> None:
        url, place = client_url_of(member), place_of(member)
        if self._ports.get(place):
            return
        addresses = await addresses_of(url)
        leads_here = route_hints.wrongly_leads_here(member, addresses)
        if leads_here or not addresses:
            reason = TunnelReason.FOREIGN_NAME
        elif await is_behind_jump_host(member):
            reason = TunnelReason.JUMP_HOST
        else:
            return
        try:
            host = await self._hosts.ssh(member.name)
            target, why = await target_on(host, member)
        except HostFailed:
            if leads_here:  # without a tunnel, the etcd of this machine would answer
                self._ports[place] = dialer.NOWHERE[1]
            return
        if why is None and reason is TunnelReason.JUMP_HOST and url.scheme == "https":
            return  # a direct connection may work, and its certificate proves where it leads
        await self._open_tunnel(member, host, target)
        self._needed[place] = NeededTunnel(member.name, reason, is_refused=why is None)

    async def _watch(self, member: MemberSpec, attempt: Attempt) -> None:
        place = place_of(member)
        url = client_url_of(member)
        if place in self._direct or place in self._ports or dialer.is_mute(url.host, url.port):
            return
        await asyncio.wait([attempt], timeout=SILENT_SECONDS)
        is_worth_login = not attempt.done() or self._hosts.login_to(member.name) is not None
        is_due = place not in self._needed and time.monotonic() >= self._retry_at.get(place, 0.0)
        if is_worth_login and is_due and not has_connected(attempt):
            if place not in self._trials or self._trials[place].done():
                self._trials[place] = self._begin(self._try_ssh(member, attempt))
            await asyncio.shield(self._trials[place])
        self._note_attempt(member, await attempt)

    async def _try_ssh(self, member: MemberSpec, attempt: Attempt) -> None:
        pause = RETRY_SECONDS
        try:
            if attempt.done():
                await self._after_refusal(member)
            else:
                await self._during_silence(member, attempt)
        except HostFailed:  # it has gone down, and each new login takes its whole time
            pause = 2 * LOGIN_SECONDS
        self._retry_at[place_of(member)] = time.monotonic() + pause

    async def _after_refusal(self, member: MemberSpec) -> None:
        """Tell a firewall that rejects connections from a member that is stopped, or just starts:
        the port must be open on its host both before and after a failure from here."""
        host = await self._log_in(member, REFUSED_LOGIN_SECONDS)
        if host is None:
            return
        target, why = await target_on(host, member)
        is_open = partial(accepts_on, host, target, client_url_of(member).port)
        if why and not is_refusal(why):
            return
        if not why and await is_open():
            is_closed = await self._knock(member) is None and await is_open()
        else:
            is_closed = await is_cut_off(member)
        if is_closed:
            await self._go_around(member, host, target, is_refused=why is None)

    async def _during_silence(self, member: MemberSpec, attempt: Attempt) -> None:
        """A stopped member would refuse connections. So if its host is up, packets are dropped."""
        is_up = self._begin(self._answers_ssh(member))
        either: list[asyncio.Future[Any]] = [attempt, is_up]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        is_probably_off = bool(self._direct) and not is_up.done()
        if has_connected(attempt) or is_probably_off or not await is_up:
            return
        login = self._begin(self._log_in(member, LOGIN_SECONDS))
        if not await is_cut_off(member) or has_connected(attempt):
            return  # a packet was lost, or the link is slow
        if host := await login:
            target, why = await target_on(host, member)
            if not why or is_refusal(why):
                await self._go_around(member, host, target, is_refused=why is None)

    async def _answers_ssh(self, member: MemberSpec) -> bool:
        from etcdpilot.hosts.connection.ssh_config import settings_for

        login = self._hosts.login_to(member.name)
        if login is not None and login.done():
            return member.name not in self._hosts.not_reached
        try:
            port = 0 if member.ssh.port == 22 else member.ssh.port
            settings = await settings_for(member.host, member.ssh.user, port)
        except ValueError, EtcdpilotError:
            return False  # a login reports it
        sshd = Endpoint(settings.host, settings.port, secure=False)
        return await time_to_connect(sshd, scaled(CONNECT_SECONDS)) is not None

    async def _log_in(self, member: MemberSpec, seconds: float) -> SshHost | None:
        """Return None if the login fails. A slow one is waited for only once."""
        login = self._hosts.login_to(member.name)
        if member.name in self._slow_logins and not (login and login.done()):
            return None
        try:
            return await asyncio.wait_for(self._hosts.ssh(member.name), scaled(seconds))
        except TimeoutError, EtcdpilotError:
            self._slow_logins.add(member.name)
            return None

    async def _go_around(
        self, member: MemberSpec, host: SshHost, target: str, *, is_refused: bool
    ) -> None:
        place = place_of(member)
        if place in self._direct or place in self._ports:
            return
        if not is_refused:
            await self._open_tunnel(member, host, target)
        self._needed[place] = NeededTunnel(member.name, TunnelReason.CLOSED_PORT, is_refused)

    async def _open_tunnel(self, member: MemberSpec, host: SshHost, target: str) -> None:
        """Lead the probes of its peer port through the host too."""
        client, peer = client_url_of(member), MemberUrl.parse(member.advertise_peer_urls[0])
        port = self._ports[place_of(member)] = await host.tunnel(target, client.port)
        ways = {("127.0.0.1", port): (target, client.port)}
        if not peer.is_loopback:
            ways[peer.host, peer.port] = (
                target if peer.host == client.host else peer.host,
                peer.port,
            )
        for address, there in ways.items():
            forward = dialer.Forward(
                address, asyncio.get_running_loop(), partial(host.socket_to, *there)
            )
            self._forwards.append(forward)
            dialer.FORWARDS.append(forward)

    async def _knock(self, member: MemberSpec) -> float | None:
        took = await knock_directly(member)
        self._note_attempt(member, took)
        return took

    def _note_attempt(self, member: MemberSpec, took: float | None) -> None:
        place = place_of(member)
        if took is not None and place not in self._ports:
            self._direct.add(place)
            self._needed.pop(place, None)

    def _announce(self) -> None:
        news = [each for each in self._needed.values() if each not in self._announced]
        self._announced.update(news)
        for line in describe_tunnels(list(dict.fromkeys(news))):
            after_questions(partial(route_listener.get(), line))

    def _begin[Value](self, work: Awaitable[Value]) -> asyncio.Future[Value]:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def routed_members(wanted: ClusterSpec) -> dict[str, MemberSpec]:
    """A member whose address changes has its earlier one until it restarts."""
    if not wanted.abilities.uses_ssh:
        return {}
    members = {member.name: member for member in wanted.machines}
    return members | {earlier(member.name): member for member in wanted.before}


def client_url_of(member: MemberSpec) -> MemberUrl:
    return MemberUrl.parse(member.advertise_client_urls[0])


def place_of(member: MemberSpec) -> Place:
    url = client_url_of(member)
    return member.host, member.ssh.port, url.host, url.port


async def addresses_of(url: MemberUrl) -> list[str]:
    return (
        [url.host]
        if is_address(url.host)
        else await asyncio.to_thread(route_hints.resolve, url.host)
    )


async def is_behind_jump_host(member: MemberSpec) -> bool:
    if not route_hints.has_jump(member):
        return False
    from etcdpilot.hosts.connection.ssh_login import SshLogin, jumps_of

    login = SshLogin.of(member.host, member.ssh)
    try:
        settings = await login.settings()
    except ValueError:
        return False  # the login reports it
    proxy = settings.get("proxycommand")
    return bool(
        jumps_of(login, settings) or (proxy and not re.search(route_hints.NO_PROXIES, proxy))
    )


async def knock_directly(member: MemberSpec) -> float | None:
    endpoint = Endpoint.parse(member.advertise_client_urls[0])
    return await time_to_connect(endpoint, scaled(CONNECT_SECONDS))


async def is_cut_off(member: MemberSpec) -> bool:
    """Tell whether a direct connection is neither accepted nor refused."""
    try:
        await connect_once(Endpoint.parse(member.advertise_client_urls[0]), scaled(CONNECT_SECONDS))
    except OSError as error:
        return not isinstance(error, ConnectionRefusedError)
    return False


def has_connected(attempt: Attempt) -> bool:
    return attempt.done() and not attempt.cancelled() and attempt.result() is not None


async def any_connects(attempts: list[Attempt], seconds: float) -> bool:
    while not any(map(has_connected, attempts)):
        pending = [each for each in attempts if not each.done()]
        if not pending:
            return False
        done, _ = await asyncio.wait(pending, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        if not done:
            return False
    return True


async def target_on(host: SshHost, member: MemberSpec) -> tuple[str, str | None]:
    """Return where the host reaches its member, and `why_it_does_not_reach` it there now.

    Behind NAT, a host may not reach its own public address.
    """
    url = client_url_of(member)
    why = await host.why_it_does_not_reach(url.host, url.port, scaled(2))
    listeners = [
        x.host for x in map(MemberUrl.parse, member.listen_client_urls) if x.port == url.port
    ]
    if (
        not why
        or is_refusal(why)
        or url.host != member.host
        or url.host in listeners
        or not listeners
    ):
        return url.host, why
    target = "127.0.0.1" if listeners[0] in ("0.0.0.0", "::") else listeners[0]
    return target, await host.why_it_does_not_reach(target, url.port, scaled(2))


async def accepts_on(host: SshHost, address: str, port: int) -> bool:
    """Tell whether the host can connect there. Ask its shell if its sshd refuses."""
    from etcdpilot.hosts.setup.measurements import KNOCK

    why = await host.why_it_does_not_reach(address, port, scaled(2))
    if why is not None:
        return not why
    printed = await host.shell.run(f"probing port {port}", KNOCK, address, str(port), changes=False)
    return printed.strip() == b"open"


def is_refusal(why: str) -> bool:
    return "refused" in why.lower()  # sshd passes on only the words of its operating system


async def needs_tunnels(wanted: ClusterSpec, *, probes: bool) -> bool:
    """Tell without a login whether a program on this machine may need tunnels."""
    for member in wanted.members:
        addresses = await addresses_of(client_url_of(member))
        if (
            not addresses
            or route_hints.wrongly_leads_here(member, addresses)
            or route_hints.has_jump(member)
        ):
            return True
    if not probes:
        return False
    attempts: list[Attempt] = [asyncio.ensure_future(knock_directly(x)) for x in wanted.members]
    try:
        return not await any_connects(attempts, SILENT_SECONDS)
    finally:
        await cancel_all(*attempts)
