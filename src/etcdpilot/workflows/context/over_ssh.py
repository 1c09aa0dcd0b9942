"""--host: finds the members of a cluster on hosts over SSH, and reaches etcd through these hosts.
Nothing is written there, and nothing that is read there is written here."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from copy import replace
from importlib import import_module

from msgspec import Struct, field

from etcdpilot.clusterfile.write import read_hosts
from etcdpilot.etcd.cluster_connection import ClientConfig, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.dialer import by_way_of
from etcdpilot.etcd.transport.probe_deadlines import IF_SLOW, scaled
from etcdpilot.files.user_files import clean_pem
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.connection.ssh_login import SSH_PORT, SshLogin, has_answered
from etcdpilot.hosts.foreign.remote_machine import RemoteMachine, SshThread
from etcdpilot.hosts.setup.measurements import OWN_ADDRESSES
from etcdpilot.libs.certificate_dates import periods
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.reports.progress import route_listener
from etcdpilot.model.selection import HostsAsked
from etcdpilot.model.spec.cluster_spec import HostKeys
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.finder import (
    EmptySearch,
    explain_empty_search,
    find_members,
    nothing_found,
)
from etcdpilot.observing.installed.installations import MENTIONS, USUAL_FILES
from etcdpilot.observing.installed.local_consumers import FILES
from etcdpilot.observing.installed.own_machine import (
    access_at,
    choice_line,
    client_url,
    endpoints_of,
    members_at,
    one_of_each_cluster,
    serves,
    without_rivals,
)
from etcdpilot.observing.installed.routes import HostAddresses, address_of, distinct_url
from etcdpilot.pki.certificate_parser import chain_or_nothing
from etcdpilot.workflows.context.own_listeners import OwnListener, own_listener
from etcdpilot.workflows.context.ssh_routes import (
    SshRoutes,
    client_route,
    is_reached_directly,
    needs_forwarding,
)

FIRST_SECONDS = 8.0  # for any host to accept the login
LATE_SECONDS = 3.0  # for the other hosts to accept the login, once one has answered
PROBE_SECONDS = 1.0
CLOSING_SECONDS = 2.0
# Imported while the hosts answer, which takes about as long.
NEEDED_NEXT = (
    "etcdpilot.pki.certificate_parser",
    "etcdpilot.etcd.core_client",
    "etcdpilot.observing.members.member_evidence",
)


class HostFindings(Struct, frozen=True):
    """Holds what was read on one host."""

    machine: RemoteMachine
    members: tuple[InstalledMember, ...]
    credentials: Mapping[str, TlsCredentials]  # by the `where` of a member
    addresses: HostAddresses | None = None  # only if its sshd forwards no connections
    search: EmptySearch | None = None  # if it has no member
    listeners: Mapping[str, OwnListener] = field(default_factory=dict)  # by `where`


@contextmanager
def through_hosts(asked: HostsAsked, endpoints: tuple[str, ...] = ()) -> Iterator[ClientConfig]:
    """Within the block, connections to etcd go through the hosts. `endpoints`: as the hosts see
    them, in place of those that are found. HostFailed if no host can be read, SpecError if none has
    an etcd."""
    keys = HostKeys.ACCEPT_NEW if asked.accept_new else HostKeys.AS_CONFIGURED
    logins = [
        SshLogin(x.host, x.user, x.port or SSH_PORT, asked.identity, keys, has_file=False)
        for x in read_hosts(asked.hosts)
    ]
    logins.sort(key=lambda x: (len(x.host), x.host, x.port))  # their order must decide nothing
    thread = SshThread()
    machines = machines_of(logins, thread)
    with ExitStack() as stack:
        stack.callback(close, machines, thread)
        looking = thread.begin(look_at_all(machines))
        for module in NEEDED_NEXT:
            import_module(module)
        answers = looking.result()
        seen = [each for each in answers if isinstance(each, HostFindings)]
        failed = [each for each in answers if isinstance(each, HostFailed)]
        members = chosen_members(seen, failed, endpoints)
        require_routes(members, seen)
        hosts = {each.machine.name: each.addresses or each.machine for each in seen}
        routed, listeners = at_own_listeners(members, seen)
        stack.enter_context(by_way_of(SshRoutes(routed, hosts, thread, listeners)))
        unread = [(each.host, each.why.splitlines()[0]) for each in failed]
        unread += [(x.machine.name, x.search.summary) for x in seen if x.search]
        yield ClientConfig(
            endpoints if endpoints and not members[0].engine else endpoints_for(routed),
            credentials_for(routed, seen, thread),
            installed=members,
            unread_hosts=tuple(unread),
            lookalikes=tuple(x for each in seen if each.search for x in each.search.lookalikes),
        )


def at_own_listeners(
    members: Sequence[InstalledMember], seen: Sequence[HostFindings]
) -> tuple[list[InstalledMember], list[OwnListener]]:
    by_host = {each.machine.name: each.listeners for each in seen}
    routed, listeners = list(members), []
    for place, member in enumerate(members):
        if own := by_host[member.machine.name].get(member.where):
            routed[place] = own.as_advertised_by(member)
            listeners.append(own)
            route_listener.get()(
                f"Asking the etcd of {member.machine.name} at {own.url}: it advertises {client_url(member)}, "
                "which is not an address of its host."
            )
    return routed, listeners


def machines_of(logins: Sequence[SshLogin], thread: SshThread) -> list[RemoteMachine]:
    """Each has a name of its own, also behind a gateway that forwards one port to each."""

    def name(login: SshLogin) -> str:
        is_shared = sum(each.host == login.host for each in logins) > 1
        return f"{login.host}:{login.port}" if is_shared else login.host

    return [RemoteMachine(each, thread, MENTIONS.pattern, name(each)) for each in logins]


def close(machines: Sequence[RemoteMachine], thread: SshThread) -> None:
    async def close_all() -> None:
        await asyncio.gather(*(each.close() for each in machines), return_exceptions=True)
        await cancel_all(*asyncio.all_tasks() - {asyncio.current_task()})

    with suppress(TimeoutError):
        thread.begin(close_all()).result(CLOSING_SECONDS)
    thread.stop()


async def look_at_all(machines: Sequence[RemoteMachine]) -> list[HostFindings | HostFailed]:
    """A machine that is off must not delay the look at the others by a whole time limit."""
    one_answered = asyncio.Event()

    async def give_up_later() -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(one_answered.wait(), scaled(FIRST_SECONDS))
            await asyncio.sleep(scaled(LATE_SECONDS))

    async def of(machine: RemoteMachine) -> HostFindings | HostFailed:
        login = asyncio.ensure_future(machine.host.shell.open())
        await asyncio.wait((login, late), return_when=asyncio.FIRST_COMPLETED)
        address = machine.host.shell.login
        if not has_answered(address.host, address.port) and login.cancel():
            why = f"It did not answer in time.\n{IF_SLOW}"
            return HostFailed(machine.name, f"{machine.name} cannot be reached.", why=why)
        try:
            await login
            found = await look_at(machine)
        except HostFailed as error:
            return error
        if found.members:
            one_answered.set()
        return found

    late = asyncio.ensure_future(give_up_later())
    try:
        return list(await asyncio.gather(*map(of, machines)))
    finally:
        late.cancel()


async def look_at(machine: RemoteMachine) -> HostFindings:
    members, credentials = await asyncio.to_thread(read_files, machine)
    if not members:
        search = await asyncio.to_thread(explain_empty_search, machine)
        return HostFindings(machine, (), {}, search=search)
    routes = [client_route(each) for each in members]
    probe, seconds = machine.host.why_it_does_not_reach, scaled(PROBE_SECONDS)
    obstacles = await asyncio.gather(*(probe(*(x.inner or x.grpc), seconds) for x in routes))
    if obstacles[0] is not None:
        listeners = {}
        for member, route, why in zip(members, routes, obstacles, strict=True):
            if not route.inner and (
                own := await own_listener(member, machine, is_answered=not why)
            ):
                listeners[member.where] = own
        return HostFindings(machine, members, credentials, listeners=listeners)
    addresses = await addresses_of(machine)
    for member in members:
        if await asyncio.to_thread(is_reached_directly, member, addresses):
            return HostFindings(machine, members, credentials, addresses)
    raise needs_forwarding(members[0])


async def addresses_of(machine: RemoteMachine) -> HostAddresses:
    peer = (await machine.host.shell.open()).get_extra_info("peername")
    printed = await machine.run("reading its addresses", f"{OWN_ADDRESSES}own_addresses")
    own = frozenset(printed.decode(errors="replace").split())
    return HostAddresses(peer[0] if peer else "", own)


def require_routes(members: Sequence[InstalledMember], seen: Sequence[HostFindings]) -> None:
    """Refuse if only some members of a host can be reached: the others would seem to hang."""
    by_host = {each.machine.name: each.addresses for each in seen}
    for member in members:
        addresses = by_host[member.machine.name]
        if addresses and not is_reached_directly(member, addresses):
            raise needs_forwarding(member)


def read_files(
    machine: RemoteMachine,
) -> tuple[tuple[InstalledMember, ...], dict[str, TlsCredentials]]:
    machine.expect((*USUAL_FILES, *FILES))
    members, credentials = find_members(machine), {}
    for member in members:
        access = access_at((client_url(member),), member)
        if access is not None and (access.cacert or access.cert):
            ca, certificate = (read_pem(machine, each) for each in (access.cacert, access.cert))
            key = read_pem(machine, access.key, is_key=True)
            credentials[member.where] = TlsCredentials(
                ca,
                key and certificate,
                certificate and key,
                access.cacert,
                access.cert,
                machine.name,
            )
    return members, credentials


def read_pem(machine: RemoteMachine, path: str, *, is_key: bool = False) -> bytes:
    """Empty if it is damaged: another host may have a good one, and `doctor` reports it."""
    try:
        return clean_pem(machine.read(path), path, is_key=is_key) if path else b""
    except SpecError:
        return b""


def chosen_members(
    seen: Sequence[HostFindings], failed: Sequence[HostFailed], endpoints: tuple[str, ...]
) -> tuple[InstalledMember, ...]:
    members = tuple(member for each in seen for member in each.members)
    if not members and failed:
        raise failed[0]
    if not members:
        raise nothing_found({x.machine.name: x.search for x in seen if x.search})
    named = members_at([Endpoint.parse(each) for each in endpoints], members)
    if named or (endpoints and not members[0].engine):
        return named or members
    for each in seen:
        if len(clusters := one_of_each_cluster(without_rivals(each.members))) > 1:
            raise SpecError(
                f"{each.machine.name} has members of {len(clusters)} clusters.",
                remedy=Remedy(
                    "Choose one, with one more option:",
                    *map(choice_line, clusters),
                ),
            )
    return without_rivals(members)


def endpoints_for(members: Sequence[InstalledMember]) -> tuple[str, ...]:
    """The members that they were started with are asked only if none of them answers: these lists
    may be old."""
    own = tuple(dict.fromkeys(distinct_url(each, members) for each in members))
    others = [url for each in members for url in endpoints_of(each)[1:] if url not in own]
    if not others or members[0].engine or members[0].manager.serves_only_its_node:
        return own
    if any(serves(Endpoint.parse(each), scaled(PROBE_SECONDS)) for each in own):
        return own
    return tuple(dict.fromkeys((*own, *others)))


def credentials_for(
    members: Sequence[InstalledMember], seen: Sequence[HostFindings], thread: SshThread
) -> TlsCredentials | None:
    read = {(x.machine.name, where): own for x in seen for where, own in x.credentials.items()}
    pairs = [(x, own) for x in members if (own := read.get((x.machine.name, x.where)))]
    common = common_credentials([own for _, own in pairs])
    by_address = {address_of(distinct_url(member, members)): own for member, own in pairs}
    return common and thread.begin(with_exceptions(common, by_address)).result()


TRIAL_SECONDS = 1.5


def common_credentials(of_hosts: Sequence[TlsCredentials]) -> TlsCredentials | None:
    """Take those that most hosts trust. The newest ones may be those of a stray host."""
    cas = [each.ca for each in of_hosts if each.ca]

    def rank(own: TlsCredentials) -> tuple[bool, int, float]:
        signers = {ca for ca in set(cas) if chain_or_nothing(own.certificate, ca)}
        end = periods(own.certificate)[0][1]
        return own.ca in signers, sum(ca in signers for ca in cas), end.timestamp()

    whole = [each for each in of_hosts if each.certificate and each.ca]
    return max(whole, key=rank, default=None) or next(iter(of_hosts), None)


async def with_exceptions(
    common: TlsCredentials, by_address: Mapping[tuple[str, int], TlsCredentials]
) -> TlsCredentials:
    apart = {address: own for address, own in by_address.items() if own.ca not in (b"", common.ca)}
    accepted = await asyncio.gather(*(accepted_at(x, own, common) for x, own in apart.items()))
    return replace(common, exceptions=tuple(zip(apart, accepted, strict=True)))


async def accepted_at(
    address: tuple[str, int], own: TlsCredentials, common: TlsCredentials
) -> TlsCredentials:
    """Try its own client certificate: etcd trusts the CA that its file had at its start."""
    from etcdpilot.etcd.http_session import context_for, get

    of_host, of_others = (replace(each, ca=own.ca + common.ca) for each in (own, common))
    if own.certificate == common.certificate:
        return of_host
    try:
        async with asyncio.timeout(scaled(TRIAL_SECONDS)):
            await get(Endpoint(*address, secure=True), "/version", context_for(of_host))
    except TimeoutError, ConnectionRefusedError:  # it is down, so its files decide
        return of_host if chain_or_nothing(own.certificate, own.ca) else of_others
    except OSError, ValueError:
        return of_others
    return of_host
