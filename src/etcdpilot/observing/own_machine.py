"""The etcd of this machine: where its clients connect, and with which certificate.

It is found in what root has configured: the manifest of kubeadm, or a systemd unit. A process
proves nothing: any user can start one that is called etcd, even in the name of root, with an
address at which it waits for a password.
"""

from __future__ import annotations

import re
import shlex
import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import yaml

from etcdpilot.etcd.endpoints import DEFAULT_PORT, Endpoint
from etcdpilot.libs.yaml_text import read_document
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import CLIENT_AUTH
from etcdpilot.model.spec.cluster import ClientAccess
from etcdpilot.rendering.running import configured_options, environment_options, flag_options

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


def options(
    arguments: tuple[str, ...], environment: Mapping[str, str], root: Path
) -> dict[str, str]:
    """etcd reads nothing else if it has a configuration file."""
    found = environment_options(environment) | flag_options(arguments)
    if file := found.get("config-file"):
        with suppress(FileNotFoundError):
            return configured_options((root / file.lstrip("/")).read_text())
    return found


def manifests(root: Path) -> Iterator[OwnEtcd]:
    with suppress(OSError, yaml.YAMLError, KeyError, IndexError, TypeError):
        pod = read_document((root / MANIFEST).read_text())
        words = tuple(map(str, pod["spec"]["containers"][0]["command"]))
        yield OwnEtcd(f"/{MANIFEST}", flag_options(words[1:]), {}, root)


def units(root: Path) -> Iterator[OwnEtcd]:
    """Every unit that starts etcd, whatever it is called. The first directory counts."""
    folders = [root / folder for folder in UNITS]
    paths = {path.name: path for each in reversed(folders) for path in each.glob("*.service")}
    for name, path in sorted(paths.items()):
        additions = (part for each in folders for part in sorted(each.glob(f"{name}.d/*.conf")))
        with suppress(OSError, ValueError):
            unit = "\n".join(part.read_text() for part in (path, *additions))
            unit = unit.replace("\\\n", " ")
            command = next(reversed(values(unit, "ExecStart")), "")
            ends_by_itself = values(unit, "Type")[-1:] == ["oneshot"]  # such as a backup
            if STARTS_ETCD.search(command) and not ends_by_itself:
                yield of_unit(name, unit, command, root)


def of_unit(name: str, unit: str, command: str, root: Path) -> OwnEtcd:
    try:
        environment = dict(unit_environment(unit, root))
        words = tuple(shlex.split(expanded(command, environment)))
        return OwnEtcd(name, options(words[1:], environment, root), environment, root)
    except PermissionError:
        return OwnEtcd(name, {}, {}, root, is_hidden=True)


def unit_environment(unit: str, root: Path) -> Iterator[tuple[str, str]]:
    for line in values(unit, "Environment"):
        yield from (tuple(word.split("=", 1)) for word in shlex.split(line) if "=" in word)  # type: ignore[misc]
    for name in values(unit, "EnvironmentFile"):
        with suppress(FileNotFoundError):
            text = (root / name.lstrip("-").lstrip("/")).read_text()
            for found in re.finditer(r"^\s*(\w+)=(.*?)\s*$", text, re.MULTILINE):
                yield found[1], found[2].strip("\"'")


def values(unit: str, name: str) -> list[str]:
    return re.findall(rf"^\s*{name}=(.*)$", unit, re.MULTILINE)


def expanded(text: str, environment: Mapping[str, str]) -> str:
    return re.sub(r"\$\{?(\w+)\}?", lambda found: environment.get(found[1], ""), text)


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
    """The first certificate that is for clients, with its key; the member's own may be, too."""
    pair = etcd.variables.get("ETCDCTL_CERT", ""), etcd.variables.get("ETCDCTL_KEY", "")
    folder = Path(authority).parent
    beside = ((str(folder / one), str(folder / other)) for one, other in CLIENT_PAIRS)
    admins = (
        (str(key).replace("-key.pem", ".pem"), str(key))
        for key in sorted(folder.glob("admin*-key.pem"))
    )
    own = etcd.path("cert-file"), etcd.path("key-file")
    for certificate, key in (pair, *beside, *admins, own):
        if certificate and key and is_for_clients(certificate) and can_read(key):
            return certificate, key
    return "", ""


def is_for_clients(certificate: str) -> bool:
    from etcdpilot.pki.reading import read_certificate

    try:
        facts = read_certificate(Path(certificate).read_bytes())
    except (OSError, SpecError):
        return False
    usages = set(facts.extended_usages)
    return (not usages or bool(usages & {CLIENT_AUTH, "any"})) and (
        datetime.now(UTC) < facts.not_after
    )


def can_read(path: str) -> bool:
    try:
        with Path(path).open("rb"):
            return True
    except OSError:
        return False
