"""Opens what every workflow needs: the state directory, the hosts and a connection to the
members."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.model.state.installed"]

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection, TlsCredentials
from etcdpilot.hosts.cluster_hosts import ClusterHosts, hosts_of
from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.model.errors import EtcdpilotError, Problem, SpecError
from etcdpilot.model.spec.cluster_spec import (
    ClientAccess,
    ClusterSpec,
    Discovery,
    MemberSpec,
    RosterEntry,
)
from etcdpilot.model.spec.discovered_members import with_settled
from etcdpilot.model.spec.interfaces import unread, with_addresses
from etcdpilot.model.state.installed import InstalledMember, manager_of
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.observing.clock import Clock, SystemClock
from etcdpilot.observing.state_reading import open_connection
from etcdpilot.state.directory import LockedState, StateFolder, root_without_file
from etcdpilot.state.records import ADDRESSES, BOOTSTRAP, CLIENT_CA, Identity
from etcdpilot.workflows.context.machines import former_machines, with_kept_timers
from etcdpilot.workflows.context.state_places import state_of

if TYPE_CHECKING:
    from etcdpilot.applying.host_lock import HeldLock
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.state.observation import Observation
    from etcdpilot.model.steps.steps import Step
    from etcdpilot.state.journal import Journal


# these warnings about a release are shown only when members are created with it
RELEASE = "etcd.version"


class FromFile(Struct, frozen=True):
    """A cluster file has described the cluster."""

    written: ClusterSpec  # without what a first start has resolved
    warnings: tuple[Problem, ...]


class FromMembers(Struct, frozen=True):
    """We have no records of the cluster, so its members have described it."""

    access: ClientConfig
    identity: Identity | None  # if they were asked


class PlanTerms(Struct, frozen=True):
    """Tells planners and checks for what kind of change they work."""

    waived: frozenset[str] = frozenset()  # safety checks that the user has switched off by name
    repair_id: str = ""  # the journal has all changes of one `repair` as one run
    shared_look: Observation | None = None  # in place of a new one, for plans that are only tried


@dataclass(frozen=True, eq=False, repr=False)
class ClusterContext:
    """One open cluster: what it should be, and the ways to its records, hosts and members.

    Nobody leaves a result here. Whoever learns more goes on with a new context, or returns it.
    """

    wanted: ClusterSpec
    state: StateFolder
    hosts: ClusterHosts
    connection: ClusterConnection
    origin: FromFile | FromMembers
    clock: Clock = field(default_factory=SystemClock)
    terms: PlanTerms = PlanTerms()
    done: tuple[Step, ...] = ()  # by earlier plans of this stage
    lock: HeldLock | None = None

    @property
    def access(self) -> ClientConfig | None:
        """Return the way to a cluster of which we have no records."""
        return self.origin.access if isinstance(self.origin, FromMembers) else None

    @property
    def warnings(self) -> tuple[Problem, ...]:
        return self.origin.warnings if isinstance(self.origin, FromFile) else ()

    @property
    def waived(self) -> frozenset[str]:
        return self.terms.waived

    @property
    def repair_id(self) -> str:
        return self.terms.repair_id

    @property
    def installed(self) -> tuple[InstalledMember, ...]:
        """List the members that somebody else has installed, as far as their machines are read."""
        return self.access.installed if self.access else ()

    @property
    def known_identity(self) -> Identity | None:
        """Return the identity that the members have reported, or else the recorded one."""
        reported = self.origin.identity if isinstance(self.origin, FromMembers) else None
        return reported or self.state.identity()

    @property
    def identity(self) -> Identity:
        """Return the known identity, or a new one for a cluster that does not exist yet."""
        return self.known_identity or new_identity(self.wanted, self.wanted.token)

    def waiving(self, *checks: str) -> Self:
        return replace(self, terms=replace(self.terms, waived=self.waived.union(checks)))

    def aimed_at(self, wanted: ClusterSpec) -> Self:
        """Return the context for other or further members, and let the hosts know of them.

        A plan that is made from a look at it takes them along, so its steps reach them too.
        """
        self.hosts.wanted = wanted
        return replace(self, wanted=wanted)

    def for_plan(self, plan: Plan) -> Self:
        """Return the context with the members at which the planner has looked."""
        return replace(self, wanted=plan.looked_at) if plan.looked_at else self


@dataclass(frozen=True, eq=False, repr=False)
class LockedContext(ClusterContext):
    """A cluster whose records may be written. Planners get a `ClusterContext`, so they cannot."""

    state: LockedState


def with_lock(context: ClusterContext, state: LockedState, lock: HeldLock | None) -> LockedContext:
    """Return the same cluster with its locked state, and with the `lock` on its hosts, if any."""
    fields: dict[str, Any] = {**vars(context), "state": state, "lock": lock}
    return LockedContext(**fields)


@asynccontextmanager
async def open_cluster(
    wanted: ClusterSpec, state: StateFolder | Path, warnings: tuple[Problem, ...] = ()
) -> AsyncIterator[ClusterContext]:
    """Open one version of a cluster file with its records, such as the edited one of a change.

    Writes nothing: what it finds out is only assumed. Closes all connections at the end.
    """
    state = state_of(wanted, state) if isinstance(state, Path) else state
    assert state.places.is_shared or wanted.pods is None, "the folder was opened without `state_of`"
    hosts = hosts_of(wanted)
    try:
        async with open_through(hosts, wanted, state, warnings) as context:
            yield context
    finally:
        await hosts.close()


@asynccontextmanager
async def open_again(
    before: LockedContext, wanted: ClusterSpec, warnings: tuple[Problem, ...]
) -> AsyncIterator[LockedContext]:
    """The cluster for the next stage of a change. It keeps the connections to the hosts, and with
    them their lock."""
    await before.connection.close()
    async with open_through(before.hosts, wanted, before.state, warnings) as context:
        context.connection.before_change = before.lock.confirm if before.lock else None
        yield with_lock(context, before.state, before.lock)


@asynccontextmanager
async def open_through(
    hosts: ClusterHosts, wanted: ClusterSpec, state: StateFolder, warnings: tuple[Problem, ...]
) -> AsyncIterator[ClusterContext]:
    if not wanted.abilities.retires_in_file:
        wanted = with_retired(wanted, state)
    former: tuple[MemberSpec, ...]
    before: tuple[MemberSpec, ...]
    if wanted.abilities.follows_manager:
        from etcdpilot.workflows.context.kubeadm_members import as_it_is_now

        wanted = await as_it_is_now(wanted, state, hosts)
        former, before = (), ()
    else:
        former, before = former_machines(wanted, state)
    wanted = with_peers_of_chart(replace(wanted, former=former, before=before), state)
    hosts.wanted = wanted = with_kept_timers(wanted, state)
    written = await with_addresses_read(wanted, state, hosts)
    hosts.wanted = wanted = with_settled(written, state.read(BOOTSTRAP))
    if wanted.adopted is not None and state.identity() is None:
        from etcdpilot.workflows.context.adopted_state import fill_state

        await fill_state(wanted, state, hosts)
    elif wanted.tls.issuer.borrows_operator and not wanted.abilities.follows_manager:
        from etcdpilot.workflows.context.adopted_state import renew_copy

        await renew_copy(wanted, state, hosts)
    elif wanted.adopted is not None and not state.authorities() and state.operator():
        from etcdpilot.workflows.context.adopted_state import creates_first_ca, missing_ca_key

        if creates_first_ca(wanted):  # but it has borrowed the certificate of a member
            raise missing_ca_key(wanted)
    if wanted.adopted is not None and wanted.adopted.user:
        from etcdpilot.state.adoptions import assume_password

        assume_password(state, wanted.adopted.user)
    if wanted.pods is not None and wanted.tls.issuer.provided_files is not None:
        from etcdpilot.workflows.context.named_secrets import copy_certificates

        await copy_certificates(wanted, state)
    await hosts.routes.open(may_run=may_run(wanted, state))
    borrowed = await borrowed_credentials(wanted, state, hosts)
    connection = open_connection(wanted, state, hosts.routes, borrowed)
    try:
        yield ClusterContext(wanted, state, hosts, connection, FromFile(written, warnings))
    except EtcdpilotError as error:
        error.failed_logins = hosts.failed_logins
        raise
    finally:
        await connection.close()


async def borrowed_credentials(
    wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts
) -> TlsCredentials | None:
    """If the state of pods is lost, return the certificate of a member, as `--pods` would use it.

    Its Secret lay beside that of the state, so this needs no further right. It is never recorded.
    """
    if not (wanted.abilities.holds_state and wanted.encrypted):
        return None
    if state.read(CLIENT_CA) is not None or state.authorities():
        return None
    from etcdpilot.observing.lost_state import credentials_of_members

    return await credentials_of_members(wanted, hosts)


def may_run(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Tell whether it is worth trying the ports of members on hosts."""
    try:
        return wanted.abilities.uses_ssh and state.identity() is not None
    except SpecError:  # a damaged record: the commands that depend on it report that
        return True


def with_peers_of_chart(wanted: ClusterSpec, state: StateFolder) -> ClusterSpec:
    """While `migrate` takes over a chart that has TLS only for clients, our peers use http too: its
    members have no certificate to show them."""
    old = (each.advertise_peer_urls[0] for each in wanted.former)
    if not (wanted.pods and wanted.encrypted and any(url.startswith("http:") for url in old)):
        return wanted
    if state.operation(OperationKind.MOVE_IN) is None:
        return wanted
    from etcdpilot.planning.converge.encryption import with_plain_peers

    return replace(wanted, members=tuple(map(with_plain_peers, wanted.members)), before=())


def with_retired(wanted: ClusterSpec, state: StateFolder) -> ClusterSpec:
    """With `retire` for the members that the open replacement names."""
    operation = None
    with suppress(SpecError):  # a damaged record: the commands that depend on it report that
        operation = state.operation(OperationKind.REPLACEMENT)
    old = {each.name: each.id for each in operation.members} if operation else {}
    members = (replace(each, retire=old.get(each.name, "")) for each in wanted.members)
    return replace(wanted, members=tuple(members))


@asynccontextmanager
async def open_without_records(
    config: ClientConfig, name: str, root: Path | None, *, needs_members: bool
) -> AsyncIterator[ClusterContext]:
    """The part of `Cluster.open` that has only a client's configuration.

    The `name` and the state directory `root` come from a cluster file, or else follow from the ID.
    """
    from etcdpilot.model.spec.external_cluster import external_cluster
    from etcdpilot.workflows.context.external import open_endpoints

    async with open_endpoints(config) as connection:
        entries: tuple[RosterEntry, ...] = ()
        identity = None
        if needs_members:
            from etcdpilot.observing.members.external_endpoints import find_cluster

            found = await find_cluster(connection)
            connection.use(found.endpoints)
            entries, name = found.members, name or found.roster.cluster
            ids = tuple((entry.name, entry.id) for entry in entries)
            identity = Identity(name, "", found.roster.cluster, ids, formed=True)
        access = ClientAccess(config.endpoints, user=config.user or "")
        wanted = external_cluster(name, access, entries)
        wanted = replace(wanted, found_manager=manager_of(config.installed))
        context = ClusterContext(
            wanted,
            StateFolder(root or root_without_file(identity.cluster_id if identity else "")),
            hosts_of(wanted),
            connection,
            FromMembers(config, identity),
        )
        yield context


def keep_assumed(context: ClusterContext, command: str) -> None:
    """For a command that changes no host, but whose result needs what it has found out. Takes the
    lock for a moment, and only if there is something to record."""
    if context.state.has_assumed:
        from etcdpilot.state.lock import locked

        with locked(context.state, command, context.clock.now()) as held:
            held.keep_assumed()


def fetch_credentials(wanted: ClusterSpec, root: Path, command: str) -> None:
    """For a command that needs the certificates of etcdpilot as files. Those of an adopted cluster
    are only on its hosts at first, and a copy of a member's certificate expires."""
    state = StateFolder(root)
    from etcdpilot.workflows.context.adopted_state import needs_new_copy

    async def fetch() -> None:
        async with open_cluster(wanted, state) as context:
            keep_assumed(context, command)

    if state.identity() is None or (wanted.tls.issuer.borrows_operator and needs_new_copy(state)):
        asyncio.run(fetch())


async def with_addresses_read(
    wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts
) -> ClusterSpec:
    """Addresses of interfaces are read once and recorded, so that the URLs of members do not
    change."""
    wanted = with_addresses(wanted, state.read(ADDRESSES))
    if missing := unread(wanted):
        from etcdpilot.observing.starts.service_states import read_addresses

        found = await read_addresses(missing, hosts)
        wanted = with_addresses(wanted, found)
        state.assume(ADDRESSES, {**state.read(ADDRESSES), **found})
    return wanted


def journal_of(context: LockedContext, *, is_automatic: bool) -> Journal:
    import secrets  # and in the functions that need it: `status` does not

    from etcdpilot.state.journal import UPKEEP, Journal
    from etcdpilot.state.lock import user

    by = context.state.places.author(UPKEEP if is_automatic else user())
    return Journal(context.state, run=context.repair_id or secrets.token_hex(4), by=by)


def new_identity(wanted: ClusterSpec, token: str) -> Identity:
    """The IDs that etcd will give to a cluster that is started with this token."""
    if isinstance(wanted.bootstrap, Discovery):
        token = wanted.bootstrap.url or wanted.bootstrap.token
    ids = {member.name: member_id(member.advertise_peer_urls, token) for member in wanted.members}
    named = tuple((name, as_hex(value)) for name, value in ids.items())
    return Identity(wanted.name, token, as_hex(cluster_id(ids.values())), named, formed=False)
