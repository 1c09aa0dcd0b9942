"""Opens what every workflow needs: the cluster file, the state directory, the hosts and a
connection to the members."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, cast

from etcdpilot.clusterfile import cache
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.files.permissions import is_trusted, require_trusted
from etcdpilot.files.reading import folder_of, read_text
from etcdpilot.hosts.cluster_hosts import ClusterHosts, hosts_of, open_tunnels
from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.bootstrap import with_settled
from etcdpilot.model.cluster import (
    ClientAccess,
    ClusterSpec,
    Directory,
    Discovery,
    Static,
    Wheel,
)
from etcdpilot.model.errors import EtcdpilotError, Problem
from etcdpilot.model.interfaces import unread, with_addresses
from etcdpilot.model.membership import MemberState
from etcdpilot.model.recorded_state import RecordedState
from etcdpilot.observing.clock import Clock, SystemClock
from etcdpilot.observing.recorded_state import open_connection, remember, remember_identity
from etcdpilot.state.directory import LockedState, StateFolder, state_home
from etcdpilot.state.records import ADDRESSES, BOOTSTRAP, IDENTITY, LAST_BACKUP, Identity
from etcdpilot.state.schedules import apply_schedules_members
from etcdpilot.workflows.machines import former_machines, with_kept_timers

if TYPE_CHECKING:
    from etcdpilot.applying.locking import HeldLock
    from etcdpilot.clusterfile.local_cluster import LocalClusterOptions
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.model.files import Files
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.locks import Holder
    from etcdpilot.model.plans import Plan, PlanningInput
    from etcdpilot.model.steps import Step
    from etcdpilot.releases.local_binaries import LocalBinary
    from etcdpilot.state.journal import Journal


# these warnings about a release are shown only when members are created with it
RELEASE = "etcd.version"


SETTLED = (MemberState.VOTING, MemberState.DOWN)


@dataclass(eq=False, repr=False)
class ClusterContext:
    """One cluster: its cluster file, state directory, hosts and members."""

    wanted: ClusterSpec
    state: StateFolder
    hosts: ClusterHosts
    connection: ClusterConnection
    clock: Clock = field(default_factory=SystemClock)
    warnings: tuple[Problem, ...] = ()
    waived: frozenset[str] = frozenset()  # safety checks that the user has switched off by name
    written: ClusterSpec | None = (
        None  # as its file says it, before what was found out for its first start
    )
    done: list[Step] = field(default_factory=list)  # steps that this run has completed
    waiting: Plan | None = None  # changes of the cluster file that `start` leaves to `apply`
    lock: HeldLock | None = None  # while it is held
    taken_over: Holder | None = None  # whose expired lock, until the journal says so
    told: Identity | None = None  # of an external cluster
    automatic: bool = False  # the change was started by `upkeep run`
    left_hosts_asked: bool = False  # whether they are back, which is asked once

    @property
    def identity(self) -> Identity:
        """From the state directory, or new for a cluster that does not exist yet."""
        return self.told or self.state.identity() or new_identity(self.wanted, self.wanted.token)


class LockedContext(ClusterContext):
    """A cluster whose records may be written. Planners get a `ClusterContext`, so they cannot."""

    state: LockedState


def with_lock(context: ClusterContext, held: LockedState) -> LockedContext:
    """The same object: its connection may be replaced, and is closed by whoever has opened it."""
    context.state = held
    return cast("LockedContext", context)


@asynccontextmanager
async def open_cluster(
    wanted: ClusterSpec, state: StateFolder | Path, warnings: tuple[Problem, ...] = ()
) -> AsyncIterator[ClusterContext]:
    """Writes nothing: what it finds out is only assumed. Closes all connections at the end."""
    state = StateFolder(state) if isinstance(state, Path) else state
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
        context.lock = before.lock
        context.connection.before_change = before.lock.confirm if before.lock else None
        yield with_lock(context, before.state)


@asynccontextmanager
async def open_through(
    hosts: ClusterHosts, wanted: ClusterSpec, state: StateFolder, warnings: tuple[Problem, ...]
) -> AsyncIterator[ClusterContext]:
    former, before = former_machines(wanted, state)
    hosts.wanted = wanted = with_kept_timers(replace(wanted, former=former, before=before), state)
    written = await with_addresses_read(wanted, state, hosts)
    hosts.wanted = wanted = with_settled(written, state.read(BOOTSTRAP))
    if wanted.adopted is not None and state.identity() is None:
        from etcdpilot.workflows.adopted_state import fill_state

        await fill_state(wanted, state, hosts)
    elif wanted.tls.issuer.borrows_operator:
        from etcdpilot.workflows.adopted_state import renew_copy

        await renew_copy(wanted, state, hosts)
    await open_tunnels(hosts)
    connection = open_connection(wanted, state, hosts.tunnels)
    context = ClusterContext(wanted, state, hosts, connection, warnings=warnings, written=written)
    try:
        yield context
    finally:
        await context.connection.close()


@asynccontextmanager
async def open_external(
    config: ClientConfig, name: str = "", root: Path | None = None
) -> AsyncIterator[ClusterContext]:
    """An external cluster. Its members come from etcd, and their hosts cannot be reached.

    Its name and its state directory `root` come from a cluster file. Without one, both are named
    after its ID.
    """
    from etcdpilot.model.external import external_cluster
    from etcdpilot.planning.external import for_external_cluster
    from etcdpilot.workflows.external import open_members

    async with open_members(config) as (found, connection):
        known = found.roster.cluster
        access = ClientAccess(config.endpoints, user=config.user or "")
        wanted = external_cluster(name or known, access, found.members)
        ids = tuple((entry.name, entry.id) for entry in found.members)
        context = ClusterContext(
            wanted,
            StateFolder(root or state_home() / "clusters" / known),
            hosts_of(wanted),
            connection,
            told=Identity(wanted.name, "", known, ids, formed=True),
        )
        try:
            yield context
        except EtcdpilotError as error:
            # Only a cluster file says where to look for the latest backup.
            newest = None if name else context.state.read(LAST_BACKUP)
            error.advice = for_external_cluster(error.advice, newest.where if newest else "")
            raise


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
    if wanted.adopted is None:
        return
    state = StateFolder(root)
    from etcdpilot.workflows.adopted_state import needs_new_copy

    async def fetch() -> None:
        async with open_cluster(wanted, state) as context:
            keep_assumed(context, command)

    if state.identity() is None or (wanted.tls.issuer.borrows_operator and needs_new_copy(state)):
        asyncio.run(fetch())


async def settle_bootstrap(context: ClusterContext) -> None:
    """Before a first start with discovery or DNS: find out the token or the names."""
    written, identity = context.written or context.wanted, context.state.identity()
    if isinstance(written.bootstrap, Static) or (identity is not None and identity.formed):
        return
    from etcdpilot.observing.names import look_at_names
    from etcdpilot.planning.names import settled_names, warnings_of_names
    from etcdpilot.workflows.bootstrap import settle_discovery

    if isinstance(written.bootstrap, Discovery):
        settled, warnings = await settle_discovery(
            written, context.state.read(BOOTSTRAP), partial(context.state.assume, BOOTSTRAP)
        )
    else:
        observed = await look_at_names(with_settled(written, None), context.hosts)
        settled, warnings = settled_names(written, observed), warnings_of_names(written, observed)
        context.state.assume(BOOTSTRAP, settled)
    context.wanted = context.hosts.wanted = with_settled(written, settled)
    context.warnings = (
        *context.warnings,
        *(Problem("bootstrap", 0, 0, "", each) for each in warnings),
    )


async def certificate_name_findings(context: ClusterContext) -> tuple[Finding, ...]:
    """Names for a start with DNS that are missing in installed certificates."""
    from etcdpilot.planning.names import certificate_findings

    if not context.wanted.encrypted:
        return ()
    inputs = await look(context, remember_identity(context.identity))
    return certificate_findings(context.wanted, inputs.observed)


async def with_addresses_read(
    wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts
) -> ClusterSpec:
    """Addresses of interfaces are read once and recorded, so that the URLs of members do not
    change."""
    wanted = with_addresses(wanted, state.read(ADDRESSES))
    if missing := unread(wanted):
        from etcdpilot.observing.services import read_addresses

        found = await read_addresses(missing, hosts)
        wanted = with_addresses(wanted, found)
        state.assume(ADDRESSES, {**state.read(ADDRESSES), **found})
    return wanted


def read_file(path: Path) -> tuple[ClusterSpec, tuple[Problem, ...]]:
    """A cluster file and its warnings; SpecError with every problem."""
    return interpret(read_text(path), path)


def interpret(text: str, path: Path) -> tuple[ClusterSpec, tuple[Problem, ...]]:
    """Parse the text of the cluster file at `path`. A text that is in the cache is not checked
    again."""
    from etcdpilot.clusterfile.build import build, warnings_of

    folder = folder_of(path)
    try:
        resolved = cache.recall(text, folder) or {}
        wanted, warnings = build(resolved), warnings_of(resolved)
    except Exception:  # there is no entry, or it is damaged in any way
        wanted = None
    if wanted is None:
        from etcdpilot.clusterfile.load import resolve

        resolved = resolve(text, str(path), str(folder))
        cache.keep(text, folder, resolved)
        wanted, warnings = build(resolved), warnings_of(resolved)
    return settled_here(wanted), warnings


def settled_here(wanted: ClusterSpec) -> ClusterSpec:
    """Add the directory of the programs for local members, which are downloaded if needed. Refused
    if other users could change them."""
    if not wanted.abilities.runs_binaries_in_place:
        return wanted
    if not isinstance(wanted.source, Directory):
        wanted = with_programs(wanted)
    require_own_places(wanted)
    return wanted


def with_programs(wanted: ClusterSpec) -> ClusterSpec:
    from etcdpilot.releases.local_binaries import version_of

    directory = programs_of(wanted)
    version = wanted.version or version_of(directory / "etcd")
    placed = (
        replace(each, paths=replace(each.paths, bin=str(directory))) for each in wanted.members
    )
    return replace(wanted, version=version, members=tuple(placed))


def programs_of(wanted: ClusterSpec) -> Path:
    """The directory of the etcd for local members. An existing cluster keeps its release until the
    cluster file names another one."""
    from etcdpilot.releases.automatic import choose_etcd, from_wheel
    from etcdpilot.releases.binaries import provide_now
    from etcdpilot.releases.local_binaries import HERE
    from etcdpilot.releases.waiting import Patience
    from etcdpilot.rendering.local_script import programs_in, script_path

    if wanted.version is not None:
        return provide_now(wanted.source, wanted.version, HERE)
    if isinstance(wanted.source, Wheel):
        return from_wheel(Patience()).directory
    for member in wanted.members:
        script = Path(script_path(member))
        before = programs_in(script.read_text()) if is_trusted(script) else ""
        if before and is_trusted(Path(before) / "etcd"):
            return Path(before)
    return choose_etcd().directory


def require_own_places(wanted: ClusterSpec) -> None:
    from etcdpilot.releases.local_binaries import require_trusted_programs

    for programs in {member.paths.bin for member in wanted.members}:
        require_trusted_programs(Path(programs))
    for member in wanted.members:
        require_trusted(Path(member.paths.config), "The member's directory")
        require_trusted(Path(member.paths.data), "The data directory")
        require_trusted(Path(member.paths.tls), "The directory of certificates")


def begin_local(
    file: Path, cluster_options: LocalClusterOptions, options: dict[str, str] | None = None
) -> str:
    """Write the cluster file of a new local cluster. Returns a description of its etcd, or nothing
    if another `up` has written the file at the same time."""
    from etcdpilot.clusterfile.local_cluster import begin, find_binary, find_ports
    from etcdpilot.clusterfile.write import LocalMember, local_file

    binary, ports = find_binary(cluster_options), find_ports(cluster_options)
    members = [
        LocalMember(
            f"etcd-{place}", ports[2 * place], ports[2 * place + 1], cluster_options.address
        )
        for place in range(cluster_options.members)
    ]
    text = local_file(
        cluster_options.name,
        members,
        version=str(binary.version),
        etcd_dir=str(binary.directory),
        timers=cluster_options.timers,
        tls=cluster_options.tls,
        options=options,
    )
    return str(Remedy(*about_binary(binary))) if begin(file, text) else ""


def about_binary(binary: LocalBinary) -> Iterator[Advice]:
    """Which etcd a new cluster runs; and what to do about one that can lose data."""
    from etcdpilot.model.releases import NEWEST, is_suitable

    yield f"Using etcd {binary.version} {binary.source_text}"
    if not is_suitable(binary.version):
        yield (
            f"etcd {binary.version} has serious defects or gets no corrections any more, so use this cluster "
            f"only to try things out. For a cluster with important data, download etcd {NEWEST[0]}, and run "
            + Command("up NEW-NAME --etcd PATH")
            + "."
        )


def journal_of(context: LockedContext) -> Journal:
    import secrets  # and in the functions that need it: `status` does not

    from etcdpilot.state.journal import UPKEEP, Journal
    from etcdpilot.state.lock import user

    by = UPKEEP if context.automatic else user()
    return Journal(context.state, run=secrets.token_hex(4), by=by)


async def look(
    context: ClusterContext, recorded: RecordedState, extra: Files | None = None
) -> PlanningInput:
    """Ask etcd for its state, and every host for the files that its member should have, and for
    the `extra` ones; by default those of its scheduled backups."""
    from etcdpilot.model.plans import PlanningInput
    from etcdpilot.observing.cluster import observe
    from etcdpilot.platforms.member_files import all_files
    from etcdpilot.rendering.schedule import kept_schedules

    files = all_files(context.wanted, recorded)
    others = kept_schedules(context.wanted, recorded) if extra is None else extra
    asked = {name: (*each, *others.get(name, ())) for name, each in files.items()}
    observed = await observe(context.wanted, asked, context.hosts, context.connection, recorded)
    return PlanningInput(context.wanted, observed, recorded, context.clock.now(), files)


async def look_at_whole_cluster(context: ClusterContext) -> PlanningInput:
    """The input of a plan. Assumes the token of a new cluster, and the IDs of new members."""
    inputs = await look_with_consumers(context, record_identity(context))
    return record_member_ids(context, await with_users_observed(context, inputs))


async def look_with_consumers(context: ClusterContext, recorded: RecordedState) -> PlanningInput:
    """Also at the programs that use the cluster."""
    if not context.wanted.consumers:
        return await look(context, recorded)
    from etcdpilot.observing.consumer_files import look_at_consumers

    inputs, consumers = await asyncio.gather(
        look(context, recorded), look_at_consumers(context.wanted, context.state)
    )
    return replace(inputs, observed=replace(inputs.observed, consumers=consumers))


async def with_users_observed(context: ClusterContext, inputs: PlanningInput) -> PlanningInput:
    """With the users of etcd, if the cluster file lists users and most members answer."""
    auth = context.wanted.auth
    if auth is None:
        return inputs
    from etcdpilot.observing.users import look_at_users
    from etcdpilot.state.users import require_password_files

    require_password_files(context.state, auth)
    if not inputs.observed.membership.quorum.holds:
        return inputs
    users = await look_at_users(
        context.wanted, auth, context.connection, context.state, inputs.recorded.cluster_id
    )
    return replace(inputs, observed=replace(inputs.observed, users=users))


def record_identity(context: ClusterContext) -> RecordedState:
    """Choose the token of a new cluster, with the IDs that etcd computes from it. It is recorded
    before the first step."""
    import secrets

    before = context.told or context.state.identity()
    if before is None:
        identity = new_identity(
            context.wanted, context.wanted.token or f"{context.wanted.name}-{secrets.token_hex(16)}"
        )
    else:
        identity = before if before.formed else followed(context.wanted, before)
    if identity != before:
        context.state.assume(IDENTITY, identity)
    return with_others(context, remember(context.state, identity))


def with_others(context: ClusterContext, recorded: RecordedState) -> RecordedState:
    """`recorded`, with the certificates or the signer that the user provides, and with the backups
    that the cluster file asks of members."""
    on_members = recorded.members_back_up or apply_schedules_members(context.wanted)
    recorded = replace(recorded, members_back_up=on_members)
    issuer = context.wanted.tls.issuer
    if not (issuer.provided_files or issuer.provided_authority):
        return recorded
    from etcdpilot.observing.given_certificates import with_given

    return with_given(recorded, context.wanted, context.state.root, context.clock.now())


def record_member_ids(context: ClusterContext, inputs: PlanningInput) -> PlanningInput:
    """Record the IDs of members that joined later, which only the cluster knows."""
    from etcdpilot.platforms.member_files import all_files

    ids = listed_member_ids(inputs)
    if ids == inputs.recorded.member_ids:
        return inputs
    context.state.assume(IDENTITY, replace(context.identity, member_ids=ids))
    recorded = replace(inputs.recorded, member_ids=ids)
    return replace(inputs, recorded=recorded, files=all_files(context.wanted, recorded))


def listed_member_ids(inputs: PlanningInput) -> tuple[tuple[str, str], ...]:
    """The names and IDs of this cluster's voters in the member list. If no member answers, those
    that are recorded."""
    wanted, recorded = inputs.wanted, inputs.recorded
    if not inputs.entries or not recorded.formed:
        return recorded.member_ids
    known = {*dict(recorded.member_ids).values(), *(member.retire for member in wanted.members)}
    ours = {*wanted.names, *wanted.former_names}
    ids = []
    for name, entry in sorted(inputs.entries.items()):
        is_ours = name in ours or as_hex(entry.id) in known
        if is_ours and inputs.observed.membership.state_of(name) in SETTLED:
            ids.append((name, as_hex(entry.id)))
    return tuple(ids)


def followed(wanted: ClusterSpec, identity: Identity) -> Identity:
    """The identity of a cluster that has not formed yet, with new IDs if the token or the peer URLs
    have changed in the cluster file."""
    new = new_identity(wanted, wanted.token or identity.token)
    if new.token == identity.token:
        return replace(new, tried=identity.tried)
    return replace(
        new, tried=(*identity.tried, hashlib.sha256(identity.token.encode()).hexdigest())
    )


def new_identity(wanted: ClusterSpec, token: str) -> Identity:
    """The IDs that etcd will give to a cluster that is started with this token."""
    if isinstance(wanted.bootstrap, Discovery):
        token = wanted.bootstrap.url or wanted.bootstrap.token
    ids = {member.name: member_id(member.advertise_peer_urls, token) for member in wanted.members}
    named = tuple((name, as_hex(value)) for name, value in ids.items())
    return Identity(wanted.name, token, as_hex(cluster_id(ids.values())), named, formed=False)
