"""Says where the kept copies of a cluster may be, and opens a shell there."""

from __future__ import annotations

import posixpath
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.kube.api_types import CLAIM
from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.member_refs import MemberRef, MemberRole, plain_name, retired
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.reports.unused_data import CLAIM_PREFIX
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, ClaimState, amount
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.state.records import FORMER_MACHINES, KEPT_DATA, LEFT
from etcdpilot.workflows.context.machines import machines_in

if TYPE_CHECKING:
    from etcdpilot.drivers.pod_claims import Claim
    from etcdpilot.workflows.context.cluster_context import ClusterContext

OpenShell = Callable[..., AbstractAsyncContextManager[RunScript]]  # takes `changes=True` to write
LOGIN_SECONDS = 3.0


class SiteAccess(Struct, frozen=True):
    """Says how a kind of site is reached, and what its shell sees."""

    seconds: float  # for each answer, and not for the whole search
    silence: str  # says that none came
    is_free: bool  # opening the shell creates nothing, so it can be given up at any moment
    sees_machine: bool  # with the data of other members, and not only its own volume


ON_HOST = SiteAccess(10.0, "Its host did not answer", is_free=True, sees_machine=True)
ON_VOLUME = SiteAccess(45.0, "No pod could read its volume", is_free=False, sees_machine=False)


class CopySite(Struct, frozen=True):
    """A data directory and its surroundings. The name of its `place` begins those of its copies."""

    place: MemberLocation
    shell: OpenShell
    others: tuple[str, ...] = ()  # the data directories of other etcds there
    access: SiteAccess = ON_HOST
    namespace: str = ""  # of somebody else's volume
    claim: str = ""  # that is set aside: the data directory itself is a copy then
    stamp: str = ""  # with which that was set aside
    capacity: int | None = None  # of that claim

    @classmethod
    def at(cls, run: RunScript, place: MemberLocation, others: Iterable[str] = ()) -> CopySite:
        return cls(place, lambda **_: nullcontext(run), tuple(others))

    def path_of(self, path: str) -> str:
        """Return what a name has for this path of the shell."""
        if not self.claim:
            return path
        inner = path.removeprefix(posixpath.dirname(self.place.data))
        return CLAIM_PREFIX + self.claim + ("" if path == self.place.data else inner)

    def may_have(self, member: str, path: str) -> bool:
        """Tell whether the parts of a name lead here. The host can stand for the member."""
        name, host = self.place.name.partition("@")[0], self.place.host
        claim = path.removeprefix(CLAIM_PREFIX).partition("/")[0]
        names = (name, host, f"{name}@{host}", MemberRef(name, MemberRole.LEFT, host))
        may_have_moved = path.startswith(f"{self.place.data}/")  # with its claim
        return member in (*names, *map(retired, names)) and (claim == self.claim or may_have_moved)


@asynccontextmanager
async def impatient_shell(site: CopySite) -> AsyncIterator[RunScript]:
    """Yield the shell of a site. Raise HostFailed as soon as it stays silent for too long."""
    seconds = scaled(site.access.seconds)
    try:
        async with AsyncExitStack() as stack, timeout_after_questions(seconds) as restart:
            run = await stack.enter_async_context(site.shell())

            async def watched(doing: str, script: str, *arguments: str) -> bytes:
                restart()
                return await run(doing, script, *arguments)

            yield watched
    except TimeoutError:
        what = site.access.silence
        raise HostFailed(site.place.name, f"{what} within {seconds:.0f} s.") from None


async def sites_of(context: ClusterContext, *, former: bool = True) -> list[CopySite]:
    """List the sites of all members, and of the `former` ones. Nothing connects to a host yet."""
    wanted = context.wanted
    if not wanted.has_hosts:
        return installed_sites(context.installed)
    if wanted.abilities.provisions_volumes:
        return await claim_sites(context)
    sites: dict[tuple[str, str], CopySite] = {}
    hosts = {each.name: each.host for each in wanted.members}
    for machine in (*wanted.members, *wanted.former, *(left_behind(context) if former else ())):
        name = plain_name(machine.name)
        if machine in (*wanted.members, *wanted.former):
            driver = driver_of(wanted, machine.name, context.hosts)
            shell: OpenShell = driver.at_data
        else:
            alone = replace(wanted, members=(machine,), former=(), before=())
            driver, shell = driver_of(alone, name, context.hosts), partial(own_login, alone)
        if hosts.setdefault(name, machine.host) != machine.host:
            name = f"{name}@{machine.host}"
        others = tuple(each.paths.data for each in wanted.members if each.host == machine.host)
        site = CopySite(replace(driver.member_location(), name=name), shell, others)
        sites.setdefault((machine.host, machine.paths.data), site)
    return list(sites.values())


def left_behind(context: ClusterContext) -> list[MemberSpec]:
    """Return where members have been. Earlier releases recorded only the host and the path."""
    state, model = context.state, context.wanted.members[0]
    machines = [*reversed(machines_in(FORMER_MACHINES, state)), *machines_in(LEFT, state)]
    for kept in state.read(KEPT_DATA):
        paths = replace(model.paths, data=kept.before.removesuffix("/member"))
        machine = replace(model, name=plain_name(kept.member), host=kept.host)
        machines.append(replace(machine, paths=paths, advertise_peer_urls=("unknown",)))
    return machines


@asynccontextmanager
async def own_login(alone: ClusterSpec, *, changes: bool = False) -> AsyncIterator[RunScript]:
    """Log in to the host of a former member. Most are gone for good, so it is not awaited long."""
    hosts = hosts_of(alone)
    hosts.login_seconds = scaled(LOGIN_SECONDS)
    try:
        async with driver_of(alone, alone.members[0].name, hosts).at_data(changes=changes) as run:
            yield run
    finally:
        await hosts.close()


async def claim_sites(context: ClusterContext) -> list[CopySite]:
    """List the claims that etcd has run with, also those of former members."""
    from etcdpilot.drivers.pod_claims import Claim
    from etcdpilot.drivers.pod_namespace import InNamespace

    own, labels = InNamespace(context.wanted), f"{CLUSTER_LABEL}={context.wanted.name}"
    claims = map(Claim, await own.api.list(CLAIM, own.namespace, labels=labels))
    return [claim_site(context, claim) for claim in claims if claim.may_have_data]


def claim_site(context: ClusterContext, claim: Claim) -> CopySite:
    from etcdpilot.drivers.pod_claims import ASIDE_ANNOTATION
    from etcdpilot.drivers.pod_driver import KubernetesDriver

    wanted, name = context.wanted, claim.member
    member = wanted.member(name) if name in wanted.names else wanted.members[0]
    driver = KubernetesDriver(wanted, replace(member, name=name), name, context.hosts)
    place = replace(driver.member_location(), host="")
    site = CopySite(place, partial(driver.at_data, claim=claim), access=ON_VOLUME)
    if claim.state is not ClaimState.ASIDE:
        return site
    stamp, capacity = claim.noted(ASIDE_ANNOTATION), amount(claim.capacity or claim.size)
    return replace(site, claim=claim.name, stamp=stamp, capacity=int(capacity))


def installed_sites(installed: Iterable[InstalledMember]) -> list[CopySite]:
    """List the sites of units, static pods and containers that somebody else has set up."""
    return [
        CopySite.at(each.machine.run, place_of(each), each.data_on_host)
        for each in installed
        if each.data.startswith("/")
    ]


def place_of(member: InstalledMember) -> MemberLocation:
    options = {name: value for name, value in member.options.items() if value}
    if "wal-dir" in options:
        options["wal-dir"] = member.path("wal-dir").rstrip("/")
    return MemberLocation(member.name, options, member.data.rstrip("/"), member.log, member.host)
