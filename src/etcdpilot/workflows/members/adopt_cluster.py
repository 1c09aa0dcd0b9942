"""Adopts a cluster, whether it works or not: describes it as a cluster file, and later takes it
over from that file.

Nothing is changed on its hosts.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from copy import replace
from datetime import UTC, datetime

from msgspec import Struct, field

from etcdpilot.clusterfile.adopted_cluster_file import adopted_file, pods_file, require_manageable
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.write import read_hosts
from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed, Refused
from etcdpilot.model.etcd.releases import fits_data, newest_of
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.sentences import clean, listed, quoted
from etcdpilot.model.spec.cluster_spec import USUAL_NAME, HostKeys
from etcdpilot.model.spec.consumers import DEFAULTS, Program
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.adoptable import AdoptedCluster
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.locks import printable
from etcdpilot.model.state.observation import EtcdObservation, LoginRefused, Marker
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.installed.adoptable_members import (
    certificates_of,
    content_or_nothing,
    foreign_start,
    members_on,
    release_of,
    start_evidence,
    timer_on,
    with_authority,
    with_file_owners,
)
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, ask
from etcdpilot.planning.commands import adoption_plan
from etcdpilot.planning.commands.adoption_plan import (
    AdoptedMember,
    AdoptionCandidate,
    FoundIdentity,
    MissingHost,
    identify,
    identify_separate,
)
from etcdpilot.releases.named_releases import release_in
from etcdpilot.rendering.marker import read_marker
from etcdpilot.state.adoptions import keep_adopted
from etcdpilot.workflows.context.adopted_state import first_access
from etcdpilot.workflows.members import adoption_effects
from etcdpilot.workflows.members.adoption_options import AdoptionOptions

Hosts = Mapping[HostArgument, SshHost]


class Adoption(Struct, frozen=True):
    """The `text` of the cluster file, and the state in which the cluster was found."""

    text: str
    cluster: AdoptedCluster
    members: tuple[AdoptedMember, ...] = ()
    expired: tuple[UsedCertificate, ...] = ()
    doubt: str = ""
    advice: Remedy = field(default_factory=Remedy)
    notices: tuple[str, ...] = ()  # what will differ once etcdpilot changes the cluster


async def describe(asked: AdoptionOptions) -> Adoption:
    """Refused if these hosts do not have one cluster, or if etcdpilot cannot manage its members.
    SpecError if a name or a path cannot be used in a cluster file."""
    try:
        async with logged_in(logins_of(asked.hosts), asked) as hosts:
            return await describe_members(hosts, asked)
    except ValueError as error:  # any user can start a process called etcd, with any options
        raise Refused(
            "An etcd on these hosts runs with options that cannot be read.",
            why=f"{printable(str(error))}.",
            remedy="See how it was started, on each host:\n    ps -fC etcd",
            code="REF-033",
        ) from error


def remember(adoption: Adoption, text: str) -> tuple[str, ...]:
    """Keep the printed `text`, so that later edits count as pending. Return a warning if not."""
    try:
        keep_adopted(adoption.cluster.name, adoption.cluster.cluster_id, text)
    except OSError as error:
        return (
            f"No copy of this file could be kept: {error.strerror}. Until the first change, every "
            "command takes your edits of it as applied.",
        )
    return ()


async def describe_members(hosts: Hosts, asked: AdoptionOptions) -> Adoption:
    now = datetime.now(UTC)
    members, missing = await read_hosts_of(hosts)
    trust, ca_key = await first_access([(hosts[x.login], x) for x in members], asked.ca_key, now)
    observed = await ask_members(members, hosts, trust, asked)
    readings = await gather_all(*(reading_of(hosts[x.login], x, observed) for x in members))
    require_login(readings, asked)
    answers = any(each.status for each in readings) and isinstance(observed.members, Known)
    live = observed.members.value if answers else ()  # type: ignore[union-attr]
    can_join = not (missing or asked.to_leave or any(each.is_static_pod for each in members))
    separate = identify_separate(readings, live) if can_join else None
    found = separate or adoption_plan.at_new_addresses(identify(readings, missing, live))
    await require_all_that_work(found, hosts, trust, asked)
    expired = adoption_plan.expired_files(readings, now)
    settings = await gather_all(
        *(adoption_effects.read_unit_settings(hosts[x.member.login], x) for x in readings)
    )
    units = {x.member.name: each for x, each in zip(readings, settings, strict=True)}
    timers = await gather_all(*(timer_on(hosts[x.login], x) for x in members))
    cluster = AdoptedCluster(
        name=asked.name or await former_name(hosts[members[0].login]),
        cluster_id=found.cluster_id,
        version=oldest_release(readings, asked.etcd_dir),
        members=tuple(each.member for each in found.members),
        ca_key=ca_key,
        ca_key_here=bool(asked.ca_key),
        identity=asked.identity,
        accept_new=asked.accept_new,
        api_servers=tuple(
            [x for x in members if x.is_static_pod and await has_api_server(hosts[x.login])]
        ),
        member_ids=tuple((x.member.name, as_hex(x.entry.id)) for x in found.voters if x.entry.id),
        ca_key_lost=bool(expired) and not ca_key,
        user=asked.user or (ROOT if needs_password(readings, ca_key) else ""),
        etcd_dir=asked.etcd_dir,
        separate=found.separate,
        unit_settings={name: each.kept for name, each in units.items()},
        timer=next((each for each in timers if each and each.is_enabled), None),
    )
    cluster = adoption_effects.with_certificate_names(cluster, readings)
    stays_in_pods = not asked.to_leave and any(each.is_static_pod for each in members)
    text = pods_file(cluster) if stays_in_pods else adopted_file(cluster)
    advice = adoption_plan.advice_after(found, expired)
    issuer = load(text).spec.tls.issuer
    if cluster.ca_key_lost and not issuer.renews_on_hosts:
        logins = [each.login.spelled for each in cluster.members if each.is_read]
        advice = Remedy(
            advice,
            "The CA key was not found on the hosts. If you have it, clients can keep their certificates. Begin again:",
            Command("adopt {} --ca-key FILE > cluster.yaml", logins, again=True),
        )
    notices: list[str] = []
    if not (stays_in_pods or asked.to_leave):
        notices += adoption_effects.unit_notices(units)
    if not stays_in_pods and (cluster.ca_key or cluster.ca_key_lost):
        notices += adoption_effects.certificate_notices(cluster, readings)
    return Adoption(
        text, cluster, found.members, expired, found.doubt, advice, tuple(map(clean, notices))
    )


def logins_of(hosts: Sequence[str]) -> list[HostArgument]:
    """Only those that the user has given one have a name."""
    typed = zip(hosts, read_hosts(hosts), strict=True)
    return [login if "=" in word else replace(login, name="") for word, login in typed]


@asynccontextmanager
async def logged_in(logins: Sequence[HostArgument], asked: AdoptionOptions) -> AsyncIterator[Hosts]:
    keys = HostKeys.ACCEPT_NEW if asked.accept_new else HostKeys.AS_CONFIGURED
    hosts = {}
    for each in logins:
        login = SshLogin(each.host, each.user, each.port or 22, asked.identity, keys)
        hosts[each] = SshHost(each.host, replace(login, has_file=False))
    try:
        yield hosts
    finally:
        await asyncio.gather(*(host.close() for host in hosts.values()))


async def read_hosts_of(hosts: Hosts) -> tuple[list[InstalledMember], list[MissingHost]]:
    """A host that is off counts as missing. One that refuses the login does not: its member may be
    the best that is left."""

    failures: list[HostFailed] = []

    async def read(login: HostArgument) -> InstalledMember | MissingHost:
        try:
            await hosts[login].shell.open()
        except HostFailed as failed:
            if not isinstance(failed.__cause__, OSError) or failed.__cause__.filename:
                raise
            failures.append(failed)
            return MissingHost(login, f"its host cannot be reached ({failed.why.rstrip('.')})")
        member = await member_on(hosts[login], login)
        return member or MissingHost(login, "no etcd was found on its host")

    answers = await gather_all(*map(read, hosts))
    members = [each for each in answers if isinstance(each, InstalledMember)]
    if not members:
        raise failures[0] if failures else no_etcd(hosts)
    return members, [each for each in answers if isinstance(each, MissingHost)]


def no_etcd(hosts: Hosts) -> Refused:
    return Refused(
        f"No etcd was found on {listed(tuple(each.host for each in hosts))}.",
        why="`adopt` reads the options of running members, and those in systemd units and manifests.",
        remedy=Remedy(
            "If etcd was started by hand, start it in the same way, and run this again. In a container:",
            Command("repair --host HOST…"),
        ),
        code="REF-033",
    )


async def member_on(host: SshHost, login: HostArgument) -> InstalledMember | None:
    """The only etcd of a host. A unit without data does not count beside another one: a package
    may have left it."""
    found = await members_on(host, login)
    if len(found) > 1 and not found[0].process:
        starts = await gather_all(*(start_evidence(host, each) for each in found))
        found = tuple(x for x, start in zip(found, starts, strict=True) if start.files[1:]) or found
    if len(found) > 1:
        places = listed(tuple(each.data for each in found))
        raise Refused(
            f"{len(found)} etcds {'run' if found[0].process else 'are installed'} on {login.host}, with data in {places}.",
            why="`adopt` can only describe hosts with one etcd.",
            remedy=Remedy(
                f"{'Stop' if found[0].process else 'Remove the unit of'} the one that is not needed, or write the "
                "cluster file by hand:",
                Command("init HOST…"),
            ),
            code="REF-033",
        )
    if not found:
        return None
    require_adoptable(found[0])
    member = await with_authority(host, found[0])
    require_manageable(member)
    return await with_file_owners(host, member)


def require_adoptable(member: InstalledMember) -> None:
    if how := foreign_start(member):
        raise Refused(
            f"The etcd on {member.login.host} runs {how}.",
            why="etcdpilot can only manage systemd services, and the static pods of kubeadm.",
            remedy=Remedy(
                "This needs no adoption:", Command("doctor --host {}", member.login.host)
            ),
            code="REF-035",
        )


async def ask_members(
    members: Sequence[InstalledMember],
    hosts: Hosts,
    trust: TlsCredentials | None,
    asked: AdoptionOptions,
) -> EtcdObservation:
    """Each through its own host; one whose host was not read, through the first. The statuses are
    by host."""
    endpoints = {}
    for member in members:
        url = MemberUrl.parse(member.urls_or_default("advertise-client-urls")[0])
        listening = (
            MemberUrl.parse(member.urls_or_default("listen-client-urls")[0])
            if member.is_read
            else url
        )
        near = "127.0.0.1" if listening.host in ("0.0.0.0", "::") else listening.host
        host = hosts[member.login] if member.is_read else next(iter(hosts.values()))
        port = await host.tunnel(near, listening.port)
        endpoints[member.login.spelled] = Endpoint(
            "127.0.0.1", port, listening.scheme == "https", url.host, str(url)
        )
    connection = ClusterConnection(
        endpoints, trust, user=asked.user or None, password=asked.password
    )
    connection.if_refused, connection.lacks_password = "Pass --user.", True
    try:
        return await ask(connection, DECIDING_SECONDS)
    finally:
        await connection.close()


async def reading_of(
    host: SshHost, member: InstalledMember, observed: EtcdObservation
) -> AdoptionCandidate:
    """The data of a member that answers is not read."""
    status = observed.status(member.login.spelled)
    reading = AdoptionCandidate(member, certificates=await certificates_of(host, member))
    if isinstance(status, Known):
        reading = replace(reading, release=status.value.version, status=status.value)
        if isinstance(observed.members, Known):
            return reading
    start = await start_evidence(host, member)
    release = reading.release or await release_of(host, member, start)
    marker = await usual_marker(host)
    return replace(
        reading,
        release=release,
        refuses_login=isinstance(status, LoginRefused),
        start=start,
        noted_id=marker.cluster_id if marker and marker.member == member.name else "",
    )


def require_login(readings: Sequence[AdoptionCandidate], asked: AdoptionOptions) -> None:
    if asked.user and any(each.refuses_login for each in readings):
        raise ClusterFailed(
            f"etcd refuses the login of {quoted(asked.user)}.",
            why="The name or the password is wrong.",
            remedy="Correct it. If the password is lost, run this without --user: then the data is read.",
        )


async def require_all_that_work(
    found: FoundIdentity, hosts: Hosts, trust: TlsCredentials | None, asked: AdoptionOptions
) -> None:
    """A member that answers is not missing. The user has only left its host out. One that has
    formed another cluster may still have its ID, which follows from its peer URL."""
    unnamed = [each for each in found.members if each.reading is None and not each.why]
    if not unnamed:
        return
    read = {x.member.login: hosts[x.member.login] for x in found.members if x.reading}
    observed = await ask_members([each.member for each in unnamed], read, trust, asked)
    answering = [
        each.member
        for each in unnamed
        if isinstance(status := observed.status(each.member.login.spelled), LoginRefused)
        or (
            isinstance(status, Known)
            and status.value.member_id == each.entry.id
            and as_hex(status.value.cluster_id) == found.cluster_id
        )
    ]
    if answering:
        names = listed(tuple(f"{quoted(x.name)} ({x.peer_urls[0]})" for x in answering))
        logins = [*asked.hosts, *(each.login.spelled for each in answering)]
        raise Refused(
            f"The cluster has more members: {names}.",
            why="The cluster file must say how each member runs, so their hosts are needed too.",
            remedy=Remedy(
                "Run this again with all hosts:",
                Command("migrate --from HOST … --to HOST …")
                if asked.to_leave
                else Command("adopt {} > cluster.yaml", logins, again=True),
            ),
            code="REF-034",
        )


def oldest_release(readings: Sequence[AdoptionCandidate], etcd_dir: str) -> str:
    """Return the oldest installed release that fits its data, or else one that the data needs."""
    fitting = [x.release for x in readings if x.release and fits_data(x.release, x.data.version)]
    if fitting:
        return min(fitting, key=Version.parse)
    needed = max(readings, key=lambda each: each.index).data.version
    if PATTERN.fullmatch(f"{needed}.0"):
        line = Version.parse(f"{needed}.0").line
        given = release_in(etcd_dir) if etcd_dir else None
        if release := given if given and given.line == line else newest_of(line):
            return str(release)
    first = readings[0].member
    raise Refused(
        f"The release of etcd on {first.login.host} is not known.",
        why=f"No member answers, and neither its log nor {first.program or first.unit} shows it.",
        remedy="Install the binary of the release that ran there, and run this again.",
        code="REF-033",
    )


def needs_password(readings: Sequence[AdoptionCandidate], ca_key: str) -> bool:
    """With the CA key, etcdpilot is root by the CN of its certificate, if the members read that."""
    if any(each.refuses_login for each in readings):
        return True
    is_root = bool(ca_key) and all(x.member.takes_users_from_certificates for x in readings)
    return any(x.data.has_auth for x in readings) and not (
        is_root or any(x.status for x in readings)
    )


async def former_name(host: SshHost) -> str:
    """The name of a cluster that etcdpilot built, and whose cluster file was lost."""
    marker = await usual_marker(host)
    return marker.cluster if marker else USUAL_NAME


async def usual_marker(host: SshHost) -> Marker | None:
    try:
        return read_marker((await content_or_nothing(host, "/etc/etcd/etcdpilot.json")).decode())
    except ValueError:
        return None


async def has_api_server(host: SshHost) -> bool:
    """Whether the kubelet runs one there, beside the member."""
    manifest = await content_or_nothing(host, DEFAULTS[Program.KUBE_APISERVER].file)
    return b"--etcd-servers=" in manifest
