"""The hosts of a cluster. Each is connected when it is first needed."""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.etcd.dialer import NOWHERE
from etcdpilot.etcd.probe_deadlines import IF_SLOW
from etcdpilot.model.addresses import MemberUrl, is_address, is_own_machine
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.member_refs import earlier
from etcdpilot.model.spec.cluster import ClusterSpec, HostKind, MemberSpec

if TYPE_CHECKING:
    from etcdpilot.hosts.interface import Host
    from etcdpilot.hosts.ssh import SshHost
    from etcdpilot.kube.client import KubeApi
    from etcdpilot.model.spec.pods import PodsSpec

    Connect = Callable[[MemberSpec], Awaitable[Host]]


class ClusterHosts:
    """Hosts by the name of their member. A failed connection is only tried again on request."""

    def __init__(self, wanted: ClusterSpec, connect: Connect) -> None:
        self.wanted, self._connect = wanted, connect
        self._hosts: dict[str, asyncio.Task[Host]] = {}
        self.failed_logins: dict[tuple[str, int], str] = {}  # why, by host and port
        self.given_up: dict[tuple[str, int], str] = {}  # those that are not waited for again
        self.login_seconds: float | None = None  # for a first answer, if less than SSH allows
        self.tunnels: dict[str, int] = {}  # local ports by member, for those that need a tunnel
        # Confirms the lock, on platforms whose members cannot do that themselves.
        self.before_change: Callable[[], Awaitable[None]] | None = None

    async def host(self, name: str) -> Host:
        if name not in self._hosts:
            self._hosts[name] = asyncio.ensure_future(self._log_in(self.wanted.machine(name)))
        return await asyncio.shield(self._hosts[name])

    async def _log_in(self, member: MemberSpec) -> Host:
        address = (member.host, member.ssh.port)
        if address in self.given_up:
            raise HostFailed(member.name, self.given_up[address])
        self.failed_logins.pop(address, None)
        login = asyncio.ensure_future(self._connect(member))
        try:
            await asyncio.wait([login], timeout=self.login_seconds)
            if not login.done():
                self._require_answer(member)
            return await login
        except HostFailed as error:
            self.failed_logins[address] = f"{error.what} {error.why}"
            raise
        finally:
            login.cancel()

    def _require_answer(self, member: MemberSpec) -> None:
        from etcdpilot.hosts.login import has_answered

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

    async def close(self) -> None:
        for task in self._hosts.values():
            if task.done() and not task.cancelled() and task.exception() is None:
                await task.result().close()
            else:
                task.cancel()
        self._hosts.clear()


async def open_tunnels(hosts: ClusterHosts) -> None:
    """Open SSH tunnels to members behind a jump host, or with a name that only the hosts resolve.

    A member whose address changes has its earlier one until it restarts. Failures are ignored:
    observing the host reports them.
    """
    if not hosts.wanted.abilities.uses_ssh:
        return
    ways = {member.name: member for member in hosts.wanted.members}
    ways |= {earlier(member.name): member for member in hosts.wanted.before}
    await asyncio.gather(*(open_tunnel(name, member, hosts) for name, member in ways.items()))


async def open_tunnel(name: str, member: MemberSpec, hosts: ClusterHosts) -> None:
    url = MemberUrl.parse(member.advertise_client_urls[0])
    addresses = [url.host] if is_address(url.host) else await asyncio.to_thread(resolve, url.host)
    leads_here = wrongly_leads_here(member, addresses)
    if addresses and not leads_here and not await is_behind_jump_host(member):
        return
    from etcdpilot.hosts.ssh import SshHost

    try:
        host = await hosts.host(member.name)
        if isinstance(host, SshHost):
            hosts.tunnels[name] = await host.tunnel(url.host, url.port)
    except HostFailed:
        if leads_here:  # without a tunnel, the etcd of this machine would answer
            hosts.tunnels[name] = NOWHERE[1]


def wrongly_leads_here(member: MemberSpec, addresses: list[str]) -> bool:
    """Tell whether these addresses mean this machine, although the member runs on another.
    Debian resolves a machine's own name to 127.0.1.1."""
    own_name = socket.gethostname().partition(".")[0]
    runs_here = own_name != "localhost" and member.host.partition(".")[0] == own_name
    is_named = MemberUrl.parse(member.advertise_client_urls[0]).host == member.host
    return any(map(is_own_machine, addresses)) and not (runs_here and is_named)


async def is_behind_jump_host(member: MemberSpec) -> bool:
    if not has_jump(member):
        return False
    from etcdpilot.hosts.login import SshLogin, jumps_of

    login = SshLogin.of(member.host, member.ssh)
    try:
        settings = await login.settings()
    except ValueError:
        return False  # the login reports it
    # That of FreeIPA is set for all hosts, and connects directly.
    proxy = settings.get("proxycommand")
    return bool(jumps_of(login, settings) or (proxy and "sss_ssh_knownhostsproxy" not in proxy))


def resolve(host: str) -> list[str]:
    try:
        return [str(answer[4][0]) for answer in socket.getaddrinfo(host, None)]
    except (OSError, UnicodeError):
        return []


def needs_tunnels(wanted: ClusterSpec) -> bool:
    """Whether some member may need a tunnel."""
    if any(has_jump(member) for member in wanted.members):
        return True
    for member in wanted.members:
        host = MemberUrl.parse(member.advertise_client_urls[0]).host
        addresses = [host] if is_address(host) else resolve(host)
        if not addresses or wrongly_leads_here(member, addresses):
            return True
    return False


def has_jump(member: MemberSpec) -> bool:
    """Whether it may be behind a jump host. Evaluating ~/.ssh/config would be slow."""
    return bool(member.ssh.jump) or mentions_proxy(Path("~/.ssh/config").expanduser())


def mentions_proxy(path: Path, depth: int = 4) -> bool:
    """Also in the files that this one includes."""
    try:
        text = path.read_text(errors="replace")
    except OSError:
        return False
    if re.search(r"(?im)^\s*proxy(jump|command)", text):
        return True
    lines = re.findall(r"(?im)^\s*include[\s=]+(.*)", text) if depth else []
    words = (word.strip('"') for line in lines for word in line.split())
    home = Path.home()
    patterns = (home / x[2:] if x.startswith("~/") else home / ".ssh" / x for x in words)
    included = (each for x in patterns if x.name for each in Path("/").glob(str(x).lstrip("/")))
    return any(mentions_proxy(each, depth - 1) for each in included)


def hosts_of(wanted: ClusterSpec) -> ClusterHosts:
    async def connect(member: MemberSpec) -> Host:
        match wanted.kind:
            case HostKind.LOCAL:
                from etcdpilot.hosts.local import LocalHost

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
