"""The etcd of this machine, and how clients reach a member that was found on a machine: where, and
with which certificate."""

import posixpath
import re
import shutil
import socket
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.etcd.endpoints import DEFAULT_PORT, HTTP2_GREETING, Endpoint, is_endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.dialer import client_hello
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.etcd.transport.tls_context import IN_DATA_DIRECTORY, uses_auto_tls
from etcdpilot.files.permissions import trusted_users
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.spec.certificates import CLIENT_AUTH, CertificateFacts
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.model.state.installed import InstalledMember, MachineAccess
from etcdpilot.observing.installed.installations import certificate_at, find_etcds
from etcdpilot.observing.installed.machine_files import why_unread

ACCEPT_SECONDS = 0.3
# Client certificates as kubeadm, k3s, k0s, kubespray and the usual tutorials call them, beside the
# CA.
CA_OPTIONS = ("trusted-ca-file", "peer-trusted-ca-file")
CLIENT_PAIRS = (
    ("healthcheck-client.crt", "healthcheck-client.key"),
    ("../apiserver-etcd-client.crt", "../apiserver-etcd-client.key"),
    ("snapshots.crt", "snapshots.key"),  # of etcd's user root, for the member's timer
    ("snapshots.pem", "snapshots-key.pem"),
    ("client.crt", "client.key"),
    ("client.pem", "client-key.pem"),
    ("root.crt", "root.key"),
    ("admin.crt", "admin.key"),
)


def find_own_etcds(root: Path = Path("/")) -> tuple[InstalledMember, ...]:
    """The members on this machine, whether they run or not."""
    return find_etcds(LocalMachine(str(root)))


def has_engine() -> bool:
    return any(map(shutil.which, ("docker", "podman")))


def find_own_members() -> tuple[InstalledMember, ...]:
    """The same, or else its containers."""
    from etcdpilot.observing.installed.finder import find_members

    return find_members(LocalMachine(), has_engine=has_engine())


def is_of_stranger(member: InstalledMember) -> bool:
    """Tell whether another user has started it by hand. It may only wait for a password."""
    if member.manager.can_start or member.process is None or member.user == "etcd":
        return False
    return member.process.uid not in trusted_users()


def find_own_containers() -> tuple[InstalledMember, ...]:
    if not has_engine():
        return ()
    from etcdpilot.observing.installed.container_members import find_containers

    wrapped = [x.files[0].path for x in find_own_etcds() if x.wrapper and x.log.unit]
    return find_containers(LocalMachine(), wrapped)


def silent_containers(urls: Sequence[str]) -> tuple[InstalledMember, ...]:
    """Return the containers behind these URLs, unless one of the URLs answers."""
    endpoints = [Endpoint.parse(each) for each in urls] if has_engine() else []
    if not endpoints or any(serves(each, scaled(ACCEPT_SECONDS)) for each in endpoints):
        return ()
    return members_at(endpoints, find_own_containers())


def without_rivals(members: Sequence[InstalledMember]) -> tuple[InstalledMember, ...]:
    """Leave out each other etcd of a machine that wants the client port of kubeadm's pod.

    That is usually a package that was installed for its etcdctl. Only one of them can have the
    port, and if it is the other one, the diagnosis of the pod names it.
    """

    def ports(member: InstalledMember) -> set[tuple[str, int]]:
        urls = urls_in(*member.urls_or_default("listen-client-urls"))
        return {(member.machine.name, url.port) for url in urls}

    pods = [each for each in members if each.is_static_pod and not each.obstacle]
    taken = {port for pod in pods for port in ports(pod)}
    return tuple(x for x in members if x.is_static_pod or taken.isdisjoint(ports(x)))


def one_of_each_cluster(found: Iterable[InstalledMember]) -> tuple[InstalledMember, ...]:
    return tuple(cluster[-1] for cluster in by_cluster(found))


def by_cluster(found: Iterable[InstalledMember]) -> list[list[InstalledMember]]:
    """Group the members by the cluster that their options describe, in the order of `found`."""
    clusters: list[list[InstalledMember]] = []
    for member in found:
        linked = [each for each in clusters if any(are_peers(member, other) for other in each)]
        if not linked:
            clusters.append([member])
            continue
        first, *rest = linked
        for cluster in rest:
            first.extend(cluster)
            clusters.remove(cluster)
        first.append(member)
    return clusters


def are_peers(one: InstalledMember, other: InstalledMember) -> bool:
    """Tell whether two members belong to one cluster, by their `initial-cluster`.

    The lists differ if one was added later, or has a new address. Then one must name the other,
    and they must agree on the URL of at least one member.
    """
    if cluster_of(one) == cluster_of(other):
        return True
    if one.name == other.name or project_of(one) != project_of(other):
        return False
    is_named = one.name in peer_names(other) or other.name in peer_names(one)
    common = set(one.urls("initial-cluster")) & set(other.urls("initial-cluster"))
    return is_named and bool(common)


def peer_names(etcd: InstalledMember) -> frozenset[str]:
    return frozenset(each.partition("=")[0].strip("\"'") for each in etcd.urls("initial-cluster"))


def project_of(etcd: InstalledMember) -> tuple[str, ...]:
    """Return what identifies its project of Compose, or nothing."""
    return etcd.engine.compose[:4] if etcd.engine else ()


def cluster_of(etcd: InstalledMember) -> object:
    """Two projects of Compose may have the same names, and unrelated members the same URL."""
    peers = frozenset(etcd.urls("initial-cluster"))
    if etcd.engine and etcd.engine.address is not None:
        project, names = project_of(etcd), peer_names(etcd)
        # Where names are unique, different URLs for the same ones are a mistake.
        is_unique = project or etcd.engine.unit in names
        return (project, names if is_unique else peers) if len(peers) > 1 else etcd.where
    return peers or (etcd.host, etcd.where)


def choosing_url(etcd: InstalledMember) -> str:
    return f"{etcd.engine.unit}:{DEFAULT_PORT}" if etcd.engine else client_url(etcd)


def choice_line(etcd: InstalledMember) -> str:
    """Return the option that selects its cluster, and what the search has seen of its state."""
    state = ", running" if etcd.process else ""
    if engine := etcd.engine:
        state = ", running" if engine.is_up else ", stopped"
        if engine.is_up and engine.has_failed:
            state = ", has restarted or is paused"
    return f"    --endpoints {choosing_url(etcd)}    # {etcd.where}{state}"


def access_to(etcd: InstalledMember) -> ClientAccess | None:
    """For a member on this machine. The other members are asked only if this one does not answer:
    the list may be old."""
    endpoints = endpoints_of(etcd)
    own = Endpoint.parse(endpoints[0])
    if etcd.engine or (len(endpoints) > 1 and serves(own, scaled(ACCEPT_SECONDS))):
        endpoints = endpoints[:1]
    return access_at(endpoints, etcd)


def access_at(endpoints: tuple[str, ...], etcd: InstalledMember) -> ClientAccess | None:
    """With paths on its machine, and without files that are missing: `doctor` has to report those.
    None if this user may not read what it needs."""
    if etcd.is_hidden:
        return None
    if not endpoints[0].startswith("https:"):
        return ClientAccess(endpoints)
    authority = etcd.variables.get("ETCDCTL_CACERT") or etcd.path("trusted-ca-file")
    if uses_auto_tls(etcd.options):
        authority = posixpath.join(etcd.data, IN_DATA_DIRECTORY)
    certificate, key = client_pair(etcd, authority)
    needed = (authority,) if certificate else (authority, etcd.path("key-file"))
    if authority and any(isinstance(why_unread(etcd.machine, x), PermissionError) for x in needed):
        return None
    authority = "" if why_unread(etcd.machine, authority) else authority
    return ClientAccess(endpoints, signing_ca(etcd, authority), certificate, key)


def signing_ca(etcd: InstalledMember, authority: str) -> str:
    """Return the CA file in its options that has signed its server certificate, else `authority`.

    A member that asks clients for no certificate may name its CA only for peers.
    """
    from etcdpilot.pki.certificate_parser import chain

    for path in filter(None, (authority, *map(etcd.path, CA_OPTIONS))):
        with suppress(OSError, SpecError):
            if chain(etcd.machine.read(etcd.path("cert-file")), etcd.machine.read(path)):
                return path
    return authority


def serves(endpoint: Endpoint, seconds: float) -> bool:
    """A member that waits for its first leader accepts connections, and stays silent."""
    endpoint = dialer.near(endpoint)
    try:
        with socket.create_connection((endpoint.host, endpoint.port), seconds) as line:
            line.sendall(client_hello(endpoint) if endpoint.secure else HTTP2_GREETING)
            return line.recv(1) == (b"\x16" if endpoint.secure else b"\0")
    except OSError:
        return False


def members_at(
    endpoints: Sequence[Endpoint], found: Sequence[InstalledMember]
) -> tuple[InstalledMember, ...]:
    """Those of the cluster at these endpoints."""
    ours = []
    for cluster in by_cluster(found):
        if any(is_reached_at(each, endpoints) for each in cluster):
            ours += cluster
    return tuple(each for each in found if each in ours)


def is_reached_at(etcd: InstalledMember, endpoints: Sequence[Endpoint]) -> bool:
    """Whether one of the client or peer URLs leads to it, or to a member that it was started
    with."""
    if engine := etcd.engine:
        if any(x.host in (engine.unit, engine.service, engine.address) for x in endpoints):
            return True
        if engine.address is not None:
            return any(
                place_of(x)[0] in ("", etcd.host) and x.port in engine.published for x in endpoints
            )
    names = ("advertise-client-urls", "listen-client-urls", "initial-cluster")
    urls = re.findall(r"https?://[^,\s]+", ",".join(etcd.options.get(each, "") for each in names))
    try:
        places = {place_of(Endpoint.parse(url)) for url in (*urls, *endpoints_of(etcd))}
    except SpecError:
        return False
    return not etcd.is_hidden and any(place_of(each) in places for each in endpoints)


def place_of(endpoint: Endpoint) -> tuple[str, int]:
    return "" if is_own_machine(endpoint.host) else endpoint.host, endpoint.port


def endpoints_of(etcd: InstalledMember) -> tuple[str, ...]:
    """Its own client URL, and those of the members that it was started with: they use the same port
    as a rule."""
    own = client_url(etcd)
    endpoint = Endpoint.parse(own)
    peers = filter(is_web_url, (x.partition("=")[2] for x in etcd.urls("initial-cluster")))
    others = (Endpoint(Endpoint.parse(peer).host, endpoint.port, endpoint.secure) for peer in peers)
    return tuple(dict.fromkeys((own, *map(str, others))))


def client_url(etcd: InstalledMember) -> str:
    """Where it answers on its own machine. After their first start, k3s and RKE2 write only where
    it listens."""
    listening = web_urls(etcd, "listen-client-urls")
    outside = [x for x in listening if not is_loopback(x)]
    if listening and not outside:
        return listening[0]
    advertised = web_urls(etcd, "advertise-client-urls")
    url = next(iter(advertised or outside), f"http://localhost:{DEFAULT_PORT}")
    return url.replace("//0.0.0.0", "//127.0.0.1").replace("//[::]", "//[::1]")


def web_urls(etcd: InstalledMember, option: str) -> list[str]:
    """Without sockets, and without mistakes: a member that does not start must be found too."""
    return [*filter(is_web_url, etcd.urls(option))]


def is_web_url(url: str) -> bool:
    return is_endpoint(url) and "://" in url


def is_loopback(url: str) -> bool:
    host = Endpoint.parse(url).host
    return is_own_machine(host) and host not in ("0.0.0.0", "::")


def client_pair(etcd: InstalledMember, authority: str) -> tuple[str, str]:
    """The first certificate that is for clients, with its key; the member's own may be, too. If
    all have expired, commands still get one, and report that."""
    machine = etcd.machine
    machine.expect((authority, f"{posixpath.dirname(authority)}/", *files_of(etcd, authority)))
    admins = (
        (f"{folder}/{key.removesuffix('-key.pem')}.pem", f"{folder}/{key}")
        for folder in [posixpath.dirname(authority)]
        for key in sorted(machine.names(folder))
        if key.startswith("admin") and key.endswith("-key.pem")
    )
    *named, own = pairs_of(etcd, authority)
    usable = []
    for certificate, key in (*named, *admins, own):
        facts = for_clients(machine, certificate) if certificate and key else None
        if facts and not why_unread(machine, key):
            if datetime.now(UTC) < facts.not_after:
                return certificate, key
            usable.append((certificate, key))
    return next(iter(usable), ("", ""))


def pairs_of(etcd: InstalledMember, authority: str) -> Iterator[tuple[str, str]]:
    yield etcd.variables.get("ETCDCTL_CERT", ""), etcd.variables.get("ETCDCTL_KEY", "")
    folder = posixpath.dirname(authority)
    for certificate, key in CLIENT_PAIRS if authority else ():
        yield posixpath.normpath(f"{folder}/{certificate}"), posixpath.normpath(f"{folder}/{key}")
    yield etcd.path("cert-file"), etcd.path("key-file")


def files_of(etcd: InstalledMember, authority: str) -> Iterator[str]:
    """The certificates. Only the key that is used is fetched from a host."""
    yield from (certificate for certificate, _ in pairs_of(etcd, authority))
    yield from map(etcd.path, ("trusted-ca-file", "peer-cert-file", "peer-trusted-ca-file"))


def for_clients(machine: MachineAccess, certificate: str) -> CertificateFacts | None:
    facts = certificate_at(machine, certificate)
    usages = set(facts.extended_usages) if facts else set()
    return facts if not usages or usages & {CLIENT_AUTH, "any"} else None
