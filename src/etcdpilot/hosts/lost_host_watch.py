"""Probes a host that was declared lost in the background, so that no step waits for it.

Without this, each look would wait for its own timeout at each port of a host that is off. Here,
connections to its sshd and to etcd's ports are attempted all the time. While none is accepted or
refused, the host is silent, and other connections to it fail at once. Its first answer ends the
watch for good: from then on it gets the same time as any other host.

A check on which safety depends calls `probe_now` first. A near host that is back answers those
attempts, and a distant one has answered earlier ones, which stay open for longer.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.connection import route_hints
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.member_routes import is_behind_jump_host
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.cluster_spec import MemberSpec

Address = tuple[str, int]
FIRST_ROUNDS = 5  # without an answer, after which a host is silent
ROUND_SECONDS = 0.25
PAUSE_SECONDS = 1.0  # between the rounds in the background
ATTEMPT_SECONDS = 5.0
STEPS = 5  # of the wait in a round: a pause of this process counts as only one of them


class LostHostWatch:
    """Calls `on_return` if the host answers after it was silent."""

    def __init__(self, member: MemberSpec, on_return: Callable[[], None]) -> None:
        self._member, self._on_return = member, on_return
        urls = map(MemberUrl.parse, (*member.advertise_client_urls, *member.advertise_peer_urls))
        self._etcd_ports = {(url.host, url.port) for url in urls}
        self._sshd: Address | None = None
        self._resolved: dict[Address, list[str]] = {}
        self._silent: set[Address] = set()
        self._has_ended = False
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def is_sshd_silent(self) -> bool:
        return self._sshd in self._silent

    async def begin(self) -> None:
        """Return when the host has answered, or has been silent for some rounds."""
        self._sshd = await direct_sshd(self._member)
        await self._resolve()
        for _ in range(FIRST_ROUNDS if self._resolved else 0):
            await self._round()
        if self._resolved and not self._has_ended:
            self._silent = set(self._resolved)
            dialer.WATCHED.append(self._silent)
            self._spawn(self._keep_probing())

    async def probe_now(self) -> None:
        if self._silent:
            await self._resolve()  # it may be back with another address
            await self._round()

    def end(self) -> None:
        """Let all connections to the host have their usual time again."""
        self._has_ended = True
        self._silent.clear()
        with suppress(ValueError):
            dialer.WATCHED.remove(self._silent)
        for task in self._tasks:
            task.cancel()

    async def close(self) -> None:
        self.end()
        await cancel_all(*self._tasks)

    async def _resolve(self) -> None:
        """Resolve the names beforehand, so that slow DNS does not pass for silence."""
        ports = [each for each in (self._sshd, *self._etcd_ports) if each]
        for host in {host for host, _ in ports}:
            addresses = [host]
            if not is_address(host):
                addresses = sorted(set(await asyncio.to_thread(route_hints.resolve, host)))
            if addresses:
                self._resolved |= {each: addresses for each in ports if each[0] == host}

    async def _keep_probing(self) -> None:
        while True:
            await asyncio.sleep(PAUSE_SECONDS)
            self._attempt_all()

    async def _round(self) -> None:
        self._attempt_all()
        for _ in range(STEPS):
            if not self._has_ended:
                await asyncio.sleep(scaled(ROUND_SECONDS) / STEPS)

    def _attempt_all(self) -> None:
        if self._has_ended:
            return
        for (_, port), addresses in self._resolved.items():
            for address in addresses:
                self._spawn(self._attempt(address, port))

    async def _attempt(self, address: str, port: int) -> None:
        if await host_answers(address, port):
            if self._silent:
                self._on_return()
            self.end()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


async def host_answers(address: str, port: int) -> bool:
    """Tell whether a connection is accepted or refused."""
    try:
        async with asyncio.timeout(scaled(ATTEMPT_SECONDS)):
            writer = await dialer.connect_directly(address, port)
    except OSError as error:
        return isinstance(error, ConnectionError)
    writer.close()
    return True


async def direct_sshd(member: MemberSpec) -> Address | None:
    """Return where a login connects, or None if only a login can show that the host is back."""
    try:
        settings = await SshLogin.of(member.host, member.ssh).settings()
        if settings.get("bindaddress") or await is_behind_jump_host(member):
            return None
    except ValueError, EtcdpilotError:
        return None  # the login reports it
    return settings.host, settings.port
