"""The hosts of a cluster. Each is connected when it is first needed."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.probe_deadlines import IF_SLOW
from etcdpilot.hosts.member_routes import MemberRoutes
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, HostKind, MemberSpec

if TYPE_CHECKING:
    from etcdpilot.hosts.host_interface import Host
    from etcdpilot.hosts.lost_host_watch import LostHostWatch
    from etcdpilot.hosts.ssh import SshHost
    from etcdpilot.kube.api_client import KubeApi
    from etcdpilot.model.spec.pod_spec import PodsSpec

    Connect = Callable[[MemberSpec], Awaitable[Host]]


class ClusterHosts:
    """Hosts by the name of their member. A failed connection is only tried again on request."""

    def __init__(self, wanted: ClusterSpec, connect: Connect) -> None:
        self.wanted, self._connect = wanted, connect
        self._hosts: dict[str, asyncio.Task[Host]] = {}
        self.failed_logins: dict[tuple[str, int], str] = {}  # why, by host and port
        self.given_up: dict[tuple[str, int], str] = {}  # those that are not waited for again
        self.not_back: set[str] = set()  # former members that were looked for in vain
        self.login_seconds: float | None = None  # for a first answer, if less than SSH allows
        self._watches: dict[tuple[str, int], LostHostWatch] = {}
        self.routes = MemberRoutes(self)
        # Confirms the lock, on platforms whose members cannot do that themselves.
        self.before_change: Callable[[], Awaitable[None]] | None = None

    async def require_lock(self) -> None:
        """Raise LockLost if this command has taken a lock on the cluster, and has lost it."""
        if self.before_change is not None:
            await self.before_change()

    async def host(self, name: str) -> Host:
        if name not in self._hosts:
            self._hosts[name] = asyncio.ensure_future(self._log_in(self.wanted.machine(name)))
        return await asyncio.shield(self._hosts[name])

    async def _log_in(self, member: MemberSpec) -> Host:
        address = (member.host, member.ssh.port)
        if address in self.given_up:
            raise HostFailed(member.name, self.given_up[address])
        self.failed_logins.pop(address, None)
        watch = self._watches.get(address)
        if watch is not None and watch.is_sshd_silent:
            what = f"{member.name} ({member.host}) cannot be reached."
            why = f"It answers neither at the port of SSH nor at those of etcd. {IF_SLOW}"
            self.failed_logins[address] = f"{what} {why}"
            raise HostFailed(member.name, what, why=why)
        login = asyncio.ensure_future(self._connect(member))
        try:
            await asyncio.wait([login], timeout=self.login_seconds)
            if not login.done():
                self._require_answer(member)
            host = await login
        except HostFailed as error:
            self.failed_logins[address] = f"{error.what} {error.why}"
            raise
        finally:
            login.cancel()
        if address in self._watches:
            self._watches[address].end()
        return host

    def _require_answer(self, member: MemberSpec) -> None:
        from etcdpilot.hosts.connection.ssh_login import has_answered

        if not has_answered(member.host, member.ssh.port):
            what = f"{member.name} ({member.host}) cannot be reached."
            why = f"It did not answer within {self.login_seconds:.0f} s. {IF_SLOW}"
            raise HostFailed(member.name, what, why=why)

    async def reach(self, name: str) -> None:
        """HostFailed unless a member could start at this place. Kubernetes finds one for a pod."""
        if self.wanted.pods is None:
            await self.host(name)

    def try_again(self, name: str) -> None:
        """Forget that the connection has failed: the host may be back."""
        if name in self.not_reached:
            del self._hosts[name]

    async def watch_lost(self, names: Collection[str]) -> None:
        """Stop waiting for the hosts of these members, for as long as they give no sign of life."""
        if not (names and self.wanted.abilities.uses_ssh) or dialer.DETOURS:
            return
        from etcdpilot.hosts.lost_host_watch import LostHostWatch

        members = self.wanted.machines
        staying = {each.host for each in members if each.name not in names}
        reached = {x for x, login in self._hosts.items() if login.done()} - self.not_reached
        new = []
        for member in members:
            address = (member.host, member.ssh.port)
            if not (member.host in staying or member.name in reached or address in self._watches):
                self._watches[address] = LostHostWatch(member, partial(self.try_again, member.name))
                new.append(self._watches[address])
        await asyncio.gather(*(each.begin() for each in new))

    async def probe_lost(self, *names: str) -> None:
        """Give the watched hosts of these members, or all, a chance to answer now."""
        asked = {self.wanted.machine(name).host for name in names}
        watches = [x for (host, _), x in self._watches.items() if host in asked or not names]
        await asyncio.gather(*(each.probe_now() for each in watches))

    async def ssh(self, name: str) -> SshHost:
        """For platforms with the ability `uses_ssh`."""
        from etcdpilot.hosts.ssh import SshHost

        host = await self.host(name)
        assert isinstance(host, SshHost), f"{name} is not reached with SSH"
        return host

    @property
    def not_reached(self) -> frozenset[str]:
        """Members whose hosts were asked for, and could not be reached."""
        return frozenset(
            name
            for name, task in self._hosts.items()
            if task.done() and (task.cancelled() or task.exception() is not None)
        )

    def login_to(self, name: str) -> asyncio.Task[Host] | None:
        """Return the login to this host, if one was begun."""
        return self._hosts.get(name)

    async def close(self) -> None:
        while self._watches:
            await self._watches.popitem()[1].close()
        await self.routes.close()
        for task in self._hosts.values():
            if task.done() and not task.cancelled() and task.exception() is None:
                await task.result().close()
            else:
                task.cancel()
        self._hosts.clear()


def hosts_of(wanted: ClusterSpec) -> ClusterHosts:
    async def connect(member: MemberSpec) -> Host:
        match wanted.kind:
            case HostKind.LOCAL:
                from etcdpilot.hosts.local_host import LocalHost

                return LocalHost(member.name, member.paths.config, member.paths.data)
            case HostKind.SSH | HostKind.KUBEADM:
                from etcdpilot.hosts import ssh

                return await ssh.connect(member)
            case HostKind.KUBERNETES:
                raise no_shell(member.name)
            case HostKind.EXTERNAL:
                raise not_managed(member)

    if wanted.pods is not None:
        kube_of(wanted.pods)
    return ClusterHosts(wanted, connect)


def kube_of(pods: PodsSpec) -> KubeApi:
    """From now on, the names of the members lead to their pods. Repeating this costs nothing."""
    from etcdpilot.kube import api_factory, port_forward

    api = api_factory.open_api(pods.kubeconfig, pods.context)
    port_forward.forward_into(api, pods.namespace)
    return api


def no_shell(name: str) -> HostFailed:
    return HostFailed(name, f"{name} runs in a pod, which has no shell.")


def not_managed(member: MemberSpec) -> HostFailed:
    return HostFailed(member.name, f"The host of {member.name} is not managed by etcdpilot.")
