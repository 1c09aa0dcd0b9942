"""The etcd of this machine: where its clients connect, and with which certificate.

It is found in what root has configured: the manifest of kubeadm, or a systemd unit. A process
proves nothing: any user can start one that is called etcd, even in the name of root, with an
address at which it waits for a password.
"""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.etcd.endpoints import DEFAULT_PORT, Endpoint
from etcdpilot.libs.values import dataclass
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import CLIENT_AUTH, CertificateFacts
from etcdpilot.model.spec.cluster import ClientAccess

MANIFEST = "etc/kubernetes/manifests/etcd.yaml"
UNITS = ("etc/systemd/system", "usr/lib/systemd/system", "lib/systemd/system")
STARTS_ETCD = re.compile(r'/etcd([-.]?v?\d[^/" ]*)?(["\s]|$)')
ACCEPT_SECONDS = 0.3
# Client certificates as kubeadm, kubespray and the usual tutorials call them, beside the CA.
CLIENT_PAIRS = (
    ("healthcheck-client.crt", "healthcheck-client.key"),
    ("../apiserver-etcd-client.crt", "../apiserver-etcd-client.key"),
    ("client.crt", "client.key"),
    ("client.pem", "client-key.pem"),
    ("root.crt", "root.key"),
    ("admin.crt", "admin.key"),
)


@dataclass(frozen=True, slots=True)
class OwnEtcd:
    """What was found."""

    where: str  # "etcd.service"
    options: Mapping[str, str]
    variables: Mapping[str, str]  # of etcdctl
    root: Path  # where its paths begin
    is_hidden: bool = False  # whether only root can read its options

    def path(self, option: str) -> str:
        """A file that it is started with; empty if there is none."""
        name = self.options.get(option, "")
        return str(self.root / name.lstrip("/")) if name else ""


def find_own_etcds(root: Path = Path("/")) -> tuple[OwnEtcd, ...]:
    """One of each cluster that has members here, whether they run or not."""
    found = (*manifests(root), *units(root))
    clusters = {each.options.get("initial-cluster", each.where): each for each in found}
    return tuple(clusters.values())


def access_to(etcd: OwnEtcd) -> ClientAccess | None:
    """None if this user cannot read what it needs. The other members are asked only if this one
    accepts no connections: the list may be old."""
    if etcd.is_hidden:
        return None
    endpoints = endpoints_of(etcd)
    if accepts_connections(Endpoint.parse(endpoints[0])):
        endpoints = endpoints[:1]
    if not endpoints[0].startswith("https:"):
        return ClientAccess(endpoints)
    authority = etcd.variables.get("ETCDCTL_CACERT") or etcd.path("trusted-ca-file")
    certificate, key = client_pair(etcd, authority)
    if not certificate and "trusted-ca-file" in etcd.options:
        return None
    return ClientAccess(endpoints, authority, certificate, key)


def accepts_connections(endpoint: Endpoint) -> bool:
    try:
        socket.create_connection((endpoint.host, endpoint.port), ACCEPT_SECONDS).close()
    except OSError:
        return False
    return True


def manifests(root: Path) -> Iterator[OwnEtcd]:
    with suppress(OSError, ValueError):
        text = (root / MANIFEST).read_text()
        from etcdpilot.observing.etcd_units import manifest_options

        yield OwnEtcd(f"/{MANIFEST}", manifest_options(text), {}, root)


def units(root: Path) -> Iterator[OwnEtcd]:
    """Every unit that starts etcd, whatever it is called. The first directory counts."""
    listed = {folder: names_in(folder) for folder in (f"{root}/{each}" for each in UNITS)}
    folders = {name: folder for folder, names in reversed(listed.items()) for name in names}
    for name in sorted(each for each in folders if each.endswith(".service")):
        parts = [f"{folders[name]}/{name}"]
        for folder, names in listed.items():
            if f"{name}.d" in names:
                parts += sorted(map(str, Path(folder, f"{name}.d").glob("*.conf")))
        with suppress(OSError, ValueError):
            unit = "\n".join(map(text_of, parts))
            if "/etcd" in unit:
                yield from of_unit(name, unit, root)


def names_in(folder: str) -> frozenset[str]:
    try:
        return frozenset(each.name for each in os.scandir(folder))
    except OSError:
        return frozenset()


def text_of(path: str) -> str:
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123 - quicker, for hundreds of units
        return file.read().decode()


def of_unit(name: str, unit: str, root: Path) -> Iterator[OwnEtcd]:
    from etcdpilot.observing.etcd_units import start_command, unit_environment, unit_options, values

    def read(path: str) -> str:
        return (root / path.lstrip("/")).read_text()

    ends_by_itself = values(unit, "Type")[-1:] == ["oneshot"]  # such as a backup
    if ends_by_itself or not STARTS_ETCD.search(start_command(unit)):
        return
    try:
        yield OwnEtcd(name, unit_options(unit, read), dict(unit_environment(unit, read)), root)
    except PermissionError:
        yield OwnEtcd(name, {}, {}, root, is_hidden=True)


def is_reached_at(etcd: OwnEtcd, endpoints: Iterable[Endpoint]) -> bool:
    """Whether one of the client or peer URLs leads to it, or to a member that it was started
    with."""
    names = ("advertise-client-urls", "listen-client-urls", "initial-cluster")
    urls = re.findall(r"https?://[^,\s]+", ",".join(etcd.options.get(each, "") for each in names))
    try:
        places = {place_of(Endpoint.parse(url)) for url in (*urls, *endpoints_of(etcd))}
    except SpecError:
        return False
    return not etcd.is_hidden and any(place_of(each) in places for each in endpoints)


def place_of(endpoint: Endpoint) -> tuple[str, int]:
    return "" if is_own_machine(endpoint.host) else endpoint.host, endpoint.port


def endpoints_of(etcd: OwnEtcd) -> tuple[str, ...]:
    """Its own client URL, and those of the members that it was started with: they use the same port
    as a rule."""
    urls = etcd.options.get("advertise-client-urls") or etcd.options.get("listen-client-urls", "")
    own = next(iter(filter(None, urls.split(","))), f"http://localhost:{DEFAULT_PORT}")
    endpoint = Endpoint.parse(own)
    peers = re.findall(r"=(https?://[^,]+)", etcd.options.get("initial-cluster", ""))
    others = (Endpoint(Endpoint.parse(peer).host, endpoint.port, endpoint.secure) for peer in peers)
    return tuple(dict.fromkeys((own, *map(str, others))))


def client_pair(etcd: OwnEtcd, authority: str) -> tuple[str, str]:
    """The first certificate that is for clients, with its key; the member's own may be, too. If
    all have expired, commands still get one, and report that."""
    pair = etcd.variables.get("ETCDCTL_CERT", ""), etcd.variables.get("ETCDCTL_KEY", "")
    folder = Path(authority).parent
    beside = ((str(folder / one), str(folder / other)) for one, other in CLIENT_PAIRS)
    admins = (
        (str(key).replace("-key.pem", ".pem"), str(key))
        for key in sorted(folder.glob("admin*-key.pem"))
    )
    own = etcd.path("cert-file"), etcd.path("key-file")
    usable = [
        (facts, certificate, key)
        for certificate, key in (pair, *beside, *admins, own)
        if certificate and key and (facts := for_clients(certificate)) and can_read(key)
    ]
    valid = [each for each in usable if datetime.now(UTC) < each[0].not_after]
    return next((each[1:] for each in valid or usable), ("", ""))


def for_clients(certificate: str) -> CertificateFacts | None:
    from etcdpilot.pki.reading import read_certificate

    try:
        facts = read_certificate(Path(certificate).read_bytes())
    except (OSError, SpecError):
        return None
    usages = set(facts.extended_usages)
    return facts if not usages or usages & {CLIENT_AUTH, "any"} else None


def can_read(path: str) -> bool:
    try:
        with Path(path).open("rb"):
            return True
    except OSError:
        return False
