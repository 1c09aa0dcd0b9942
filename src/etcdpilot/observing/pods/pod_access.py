"""How a client reaches etcd in pods: at which URLs, and with which certificate and password."""

import posixpath
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.endpoints import DEFAULT_PORT, Endpoint
from etcdpilot.files.user_files import clean_pem
from etcdpilot.kube.api_types import SECRET, KubeFailed
from etcdpilot.kube.objects import name_of, part
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import CLIENT_AUTH
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.own_machine import client_pair, is_web_url
from etcdpilot.observing.pods.pod_settings import PodSettings, StoredValue, content_of
from etcdpilot.pki.certificate_parser import read_certificate
from etcdpilot.pki.usage_checks import covers

TRUE = ("true", "1", "t")


@dataclass(frozen=True, slots=True)
class PodLogin:
    user: str
    password: str = field(repr=False)
    source: str
    variable: str = ""  # of the pod, that has the password
    file: str = ""  # or the file there


def endpoints_in(pod: PodSettings, option: str) -> list[Endpoint]:
    urls = map(str.strip, pod.options.get(option, "").split(","))
    return [Endpoint.parse(each) for each in urls if is_web_url(each)]


def listener_of(pod: PodSettings) -> Endpoint | None:
    """Where a forward arrives, which is the loopback address of the pod. None if etcd is known to
    listen only elsewhere."""
    listening = endpoints_in(pod, "listen-client-urls")
    if listening:
        return next((each for each in listening if is_own_machine(each.host)), None)
    is_secure = "cert-file" in pod.options or pod.options.get("auto-tls") in TRUE
    usual = Endpoint("localhost", DEFAULT_PORT, is_secure)
    return next(iter(endpoints_in(pod, "advertise-client-urls")), usual)


def hosts_of(pods: Sequence[PodSettings]) -> dict[str, str]:
    """The pod of each host that only one of them advertises, and of each name that DNS gives it."""
    options = ("advertise-client-urls", "initial-advertise-peer-urls")
    own = {
        pod.name: {x.host for option in options for x in endpoints_in(pod, option)}
        | {dns_name(pod), part(pod.pod, "status").get("podIP", "")}
        for pod in pods
    }
    for pod in pods:
        if "advertise-client-urls" not in pod.options:  # else this machine would get the password
            own[pod.name].add("localhost")
    times = Counter(host for hosts in own.values() for host in hosts)
    return {x: name for name, hosts in own.items() for x in hosts if x and times[x] == 1}


def dns_name(pod: PodSettings) -> str:
    service = pod.pod["spec"].get("subdomain") or "pod"
    return f"{pod.name}.{service}.{pod.values.namespace}.svc"


def endpoint_of(pod: PodSettings, listener: Endpoint, hosts: dict[str, str]) -> Endpoint:
    """As it advertises itself, so that the member list explains the endpoint."""
    own = (
        each
        for each in endpoints_in(pod, "advertise-client-urls")
        if hosts.get(each.host) == pod.name and each.port == listener.port
    )
    return replace(listener, host=next((each.host for each in own), dns_name(pod)))


def login_of(pod: PodSettings) -> PodLogin | None:
    """As Bitnami's image takes the password of root, or as etcdctl in the pod would log in."""
    variables = pod.variables

    def of_variable(user: str, name: str, password: str) -> PodLogin:
        source = str(pod.origins.get(name) or f"the variable {name}")
        return PodLogin(user, password, source, variable=name)

    if path := variables.get("ETCD_ROOT_PASSWORD_FILE"):
        with suppress(OSError):
            password = pod.read(path).decode(errors="replace").rstrip("\n")
            return PodLogin(ROOT, password, str(pod.place_of(path)), file=path)
    for name in ("ETCD_ROOT_PASSWORD", "ROOT_PASSWORD"):
        if variables.get(name):
            return of_variable(ROOT, name, variables[name].rstrip("\n"))
    user, colon, password = variables.get("ETCDCTL_USER", "").partition(":")
    if user and colon:
        return of_variable(user, "ETCDCTL_USER", password)
    if user and variables.get("ETCDCTL_PASSWORD"):
        return of_variable(user, "ETCDCTL_PASSWORD", variables["ETCDCTL_PASSWORD"])
    return None


def pem_in(data: bytes | None, *, is_key: bool = False) -> bytes:
    """Empty if it is damaged, which `doctor` reports."""
    try:
        return clean_pem(data, "", is_key=is_key) if data else b""
    except SpecError:
        return b""


def pem_at(pod: PodSettings, path: str, *, is_key: bool = False) -> bytes:
    with suppress(OSError):
        return pem_in(pod.read(path), is_key=is_key)
    return b""


def is_issued_by(certificates: bytes, authorities: bytes) -> bool:
    from etcdpilot.pki.certificate_parser import load_certificates, signed_by

    try:
        own, trusted = load_certificates(certificates), load_certificates(authorities)
    except SpecError:
        return False
    return any(signed_by(each, issuer) for each in own for issuer in trusted)


def authority_of(pod: PodSettings) -> tuple[bytes, str, StoredValue | None]:
    """The CA of its server certificate, with its path and its place. `trusted-ca-file` is that of
    its clients, and may be another one. cert-manager's ca.crt need not be mounted."""
    own = pod.options.get("cert-file", "")
    beside = posixpath.join(posixpath.dirname(own), "ca.crt")
    named = (pod.variables.get("ETCDCTL_CACERT"), pod.options.get("trusted-ca-file"), beside, own)
    places = [(path, pod.place_of(path)) for path in named if path]
    if place := own and pod.place_of(own):
        places.insert(-1, ("", replace(place, key="ca.crt")))
    found = [(pem_in(pod.values.value(x)), path, x) for path, x in places if x is not None]
    found = [each for each in found if each[0]]
    server = pem_at(pod, own)
    issuers = (each for each in found if is_issued_by(server, each[0]))
    return next(issuers, next(iter(found), (b"", "", None)))


def credentials_of(
    pod: PodSettings, member: InstalledMember, given: TlsCredentials | None, *, has_password: bool
) -> tuple[TlsCredentials | None, list[str]]:
    """What is not `given`, and where it is from, as phrases."""
    found, used = TlsCredentials(b"", b"", b"", machine=pod.name), []
    if not (given and given.ca):
        ca, path, place = authority_of(pod)
        found = replace(found, ca=ca, ca_file=path)
        used += [f"the CA in {place}"] if ca else []
    is_demanded = "trusted-ca-file" in pod.options or pod.options.get("client-cert-auth") in TRUE
    if is_demanded and not (given and given.certificate):
        certificate, key, path, place = client_of(pod, member, has_password=has_password)
        found = replace(found, certificate=certificate, key=key, certificate_file=path)
        used += [f"the certificate in {place}"] if certificate else []
    return found if used else None, used


def client_of(
    pod: PodSettings, member: InstalledMember, *, has_password: bool
) -> tuple[bytes, bytes, str, StoredValue | None]:
    """A certificate, its key, its path and its place. Without a password, its CN is the user, so
    one for root is better than that of the member."""
    trusted = member.path("trusted-ca-file")
    path, key_path = client_pair(member, trusted)
    certificate, key = pem_at(pod, path), pem_at(pod, key_path, is_key=True)
    is_whole = bool(certificate and key)
    if not (is_whole and (has_password or common_name(certificate) == ROOT)):
        others = sorted(issued_to_clients(pod, pem_at(pod, trusted)), key=lambda x: x[0] != ROOT)
        for name, place, other, other_key in others:
            if name == ROOT or not is_whole:
                return other, other_key, "", place
    return (certificate, key, path, pod.place_of(path)) if is_whole else (b"", b"", "", None)


def common_name(certificate: bytes) -> str:
    with suppress(SpecError):
        return read_certificate(certificate).common_name
    return ""


def issued_to_clients(
    pod: PodSettings, trusted: bytes
) -> Iterator[tuple[str, StoredValue, bytes, bytes]]:
    """Valid client certificates of this CA in the TLS Secrets of the namespace, each with its CN
    and its key. Kamaji keeps that of root in one that no member mounts."""
    api, namespace = pod.values.api, pod.values.namespace
    try:
        secrets = api.blocking(api.list(SECRET, namespace, fields="type=kubernetes.io/tls"))
    except KubeFailed:
        return
    for secret in secrets:
        content = content_of(secret)
        certificate = pem_in(content.get("tls.crt"))
        key = pem_in(content.get("tls.key"), is_key=True)
        if certificate and key and is_issued_by(certificate, trusted):
            facts = read_certificate(certificate)
            is_for_clients = not facts.extended_usages or CLIENT_AUTH in facts.extended_usages
            if is_for_clients and not facts.is_ca and datetime.now(UTC) < facts.not_after:
                place = StoredValue(SECRET, name_of(secret), "tls.crt")
                yield facts.common_name, place, certificate, key


def certified_name(pod: PodSettings, path: str, host: str) -> str:
    """A name that the certificate has. Many have only that of the Service. The API server has
    already made sure that the connection leads to this pod."""
    return name_in(pem_at(pod, path), host)


def name_in(certificate: bytes, host: str) -> str:
    try:
        facts = read_certificate(certificate)
    except SpecError:
        return host
    return host if covers(facts, host) else next(iter(facts.hosts), host).replace("*", "any")
