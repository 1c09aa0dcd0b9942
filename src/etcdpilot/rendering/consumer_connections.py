"""Settings for programs that use the cluster, such as kube-apiserver and Patroni."""

import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from etcdpilot.model.addresses import host_part
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.inputs import FLANNEL_PREFIX
from etcdpilot.model.spec.certificates import split_hosts
from etcdpilot.model.spec.consumers import (
    CA,
    CERTIFICATE,
    ENDPOINTS,
    KEY,
    PASSWORD,
    USERNAME,
    ConsumerObservation,
    ConsumerSpec,
    Program,
)

WITH_CHART = (Program.APISIX, Program.MILVUS)
MILVUS_FOLDER = "/etc/milvus/etcd"


@dataclass(frozen=True, slots=True)
class ConsumerAccess:
    """Client URLs, and the paths of CA, certificate and key, which are empty without TLS.

    `user`: of etcd's access control. Empty if the program has none, or logs in with its
    certificate. `server_name`: the name that it expects in the certificates of all members.
    """

    urls: tuple[str, ...]
    ca: str = ""
    certificate: str = ""
    key: str = ""
    user: str = ""
    password: str = field(default="", repr=False)
    server_name: str = ""

    @property
    def paths(self) -> tuple[str, str, str]:
        return self.ca, self.certificate, self.key


# The options for endpoints, CA, certificate and key.
FLAGS = {
    Program.KUBE_APISERVER: ("etcd-servers", "etcd-cafile", "etcd-certfile", "etcd-keyfile"),
    Program.FLANNEL: ("etcd-endpoints", "etcd-cafile", "etcd-certfile", "etcd-keyfile"),
}

# The oldest supported etcd by release of Kubernetes: (since, for etcd up to 3.4, from 3.5 on).
#
# Before 1.26 and since 1.35, the source is kubeadm (cmd/kubeadm/app/constants/constants.go, and
# pull request 134779 of kubernetes). In between, it is the page "Operating etcd clusters for
# Kubernetes". It does not say when it raised the versions, so 1.31 is an estimate.
FLOORS = (
    ((1, 0), Version(3, 0, 14), Version(3, 0, 14)),
    ((1, 10), Version(3, 1, 12), Version(3, 1, 12)),
    ((1, 12), Version(3, 2, 18), Version(3, 2, 18)),
    ((1, 26), Version(3, 4, 22), Version(3, 5, 6)),
    ((1, 31), Version(3, 4, 29), Version(3, 5, 11)),
    ((1, 35), Version(3, 5, 24), Version(3, 5, 24)),
)
RELEASE = re.compile(r"v?(\d+)\.(\d+)(?:\.\d+)?")


def first_steps(program: Program, access: ConsumerAccess) -> tuple[Advice, ...]:
    """What must be done once before this program can use the cluster."""
    match program:
        case Program.FLANNEL:
            network = '{"Network": "10.244.0.0/16", "Backend": {"Type": "vxlan"}}'
            return (
                f"flannel reads its network from the key {FLANNEL_PREFIX}/config. Write it before flannel starts, for example:",
                Remedy(Command("ctl -- put {}/config {}", FLANNEL_PREFIX, network)),
            )
        case Program.COREDNS:
            return (
                "CoreDNS reads the DNS names from the keys below /skydns. This is how you set the address of "
                "www.example.org:",
                Remedy(Command("ctl -- put /skydns/org/example/www {}", '{"host": "10.0.5.10"}')),
            )
        case Program.APISIX if access.ca:
            key = "The workers of APISIX must be able to read the key. By default, their user is nobody."
            if access.server_name or has_only_names(access.urls):
                return (key,)
            return (
                key,
                "APISIX ignores IP addresses in certificates. Set deployment.etcd.tls.sni to a DNS name that the "
                "certificates of all members have.",
            )
        case _:
            return ()


def has_only_names(urls: Iterable[str]) -> bool:
    return not split_hosts(tuple(map(host_part, urls)))[1]


def common_server_name(certificates: Sequence[Sequence[str]], present: str = "") -> str:
    """A name for which all certificates are valid; `present` if it is one. Empty if there is none.
    `certificates`: the DNS names of each."""
    first = (name.replace("*", "etcd") for names in certificates for name in names)
    candidates = (present, *sorted(first, key=lambda name: name == "localhost"))
    for name in filter(None, candidates):
        valid = {name.lower(), "*." + name.lower().partition(".")[2]}
        if all(valid & set(map(str.lower, names)) for names in certificates):
            return name
    return ""


def consumer_lines(program: Program, access: ConsumerAccess) -> tuple[str, ...]:
    """The settings with which the program reaches the cluster."""
    match program:
        case Program.KUBE_APISERVER | Program.FLANNEL:
            values = (",".join(access.urls), *access.paths)
            pairs = dict(zip(FLAGS[program], values, strict=True))
            if program is Program.FLANNEL:
                pairs["etcd-prefix"] = FLANNEL_PREFIX
            return tuple(f"--{name}={value}" for name, value in pairs.items() if value)
        case Program.PATRONI:
            return patroni(access)
        case Program.COREDNS:
            return coredns(access)
        case Program.APISIX:
            return apisix(access)
        case Program.MILVUS:
            addresses = (f"    - {url.partition('://')[2]}" for url in access.urls)
            tls = milvus_tls(*access.paths) if access.ca else ()
            return ("etcd:", "  endpoints:", *addresses, *tls)
        case Program.OTHER:
            return access.urls


def milvus_tls(ca: str, certificate: str, key: str) -> tuple[str, ...]:
    """Below `etcd` in its milvus.yaml."""
    paths = {"tlsCACert": ca, "tlsCert": certificate, "tlsKey": key}
    return ("  ssl:", "    enabled: true", *(f"    {name}: {x}" for name, x in paths.items()))


def patroni(access: ConsumerAccess) -> tuple[str, ...]:
    """Patroni's section `etcd3`, for the v3 API."""
    hosts = [url.split("://", 1)[1] for url in access.urls]
    lines = ["etcd3:", "  hosts:", *(f"    - {host}" for host in hosts)]
    if access.ca:
        values = ("https", *access.paths)
        names = ("protocol", "cacert", "cert", "key")
        lines += [f"  {name}: {value}" for name, value in zip(names, values, strict=True)]
    if access.user:
        lines += [
            f"  username: {json.dumps(access.user)}",
            f"  password: {json.dumps(access.password)}",
        ]
    return tuple(lines)


def coredns(access: ConsumerAccess) -> tuple[str, ...]:
    """A zone of its Corefile. Its names are keys below /skydns."""
    lines = [
        "example.org {",
        "    etcd {",
        "        path /skydns",
        f"        endpoint {' '.join(access.urls)}",
    ]
    if access.ca:
        lines.append(f"        tls {access.certificate} {access.key} {access.ca}")
    return (*lines, "    }", "}")


def apisix(access: ConsumerAccess) -> tuple[str, ...]:
    """For its config.yaml."""
    lines = ["deployment:", "  role: traditional", "  role_traditional:"]
    lines += ["    config_provider: etcd", "  etcd:", "    host:"]
    lines += [f"      - {url}" for url in access.urls]
    lines.append("    prefix: /apisix")
    if access.user:
        lines += [
            f"    user: {json.dumps(access.user)}",
            f"    password: {json.dumps(access.password)}",
        ]
    if access.ca:
        lines += ["    tls:", f"      cert: {access.certificate}", f"      key: {access.key}"]
        lines += [f"      sni: {access.server_name}"] if access.server_name else []
        lines += ["apisix:", "  ssl:"]
        lines.append("    # APISIX verifies all TLS servers with this file, not only etcd.")
        lines.append(f"    ssl_trusted_certificate: {access.ca}")
    return tuple(lines)


def too_old_for(version: Version, kubernetes: str) -> str:
    """Why this etcd is too old for a release of Kubernetes, or empty."""
    match = RELEASE.fullmatch(kubernetes)
    if match is None or int(match[1]) < 1:
        raise ValueError(f"{kubernetes} is not a version of Kubernetes; write for example 1.29")
    release = (int(match[1]), int(match[2]))
    _, older, newer = next(floors for floors in reversed(FLOORS) if release >= floors[0])
    floor = newer if version.line >= (3, 5) else older
    if version >= floor:
        return ""
    return f"etcd {version} is older than {floor}, the oldest that Kubernetes {match[1]}.{match[2]} supports"


# What the Secret of a program in Kubernetes has, and the Helm values that use it.
#
# The keys are those of the charts apache/apisix 2.14 and zilliztech/milvus 5.0.


def settings_in_secret(access: ConsumerAccess) -> dict[str, str]:
    """Empty for a key that it must not have."""
    return {ENDPOINTS: ",".join(access.urls), USERNAME: access.user, PASSWORD: access.password}


def secret_differs(
    consumer: ConsumerSpec, observed: ConsumerObservation, access: ConsumerAccess
) -> bool:
    """Apart from its certificates. False for a program on a host."""
    secret, settings = consumer.secret, settings_in_secret(access).items()
    return secret is not None and any(observed.text(secret.path(k)) != v for k, v in settings)


def helm_values(program: Program, access: ConsumerAccess, secret: str) -> tuple[str, ...]:
    """They name the Secret, and contain no password and no key."""
    secret = json.dumps(secret)
    return apisix_values(access, secret) if program is Program.APISIX else milvus(access, secret)


def apisix_values(access: ConsumerAccess, secret: str) -> tuple[str, ...]:
    lines = ["externalEtcd:", "  host:", *(f"    - {json.dumps(url)}" for url in access.urls)]
    lines.append(f"  user: {json.dumps(access.user)}")  # the chart's default is root
    if access.user:
        lines += [f"  existingSecret: {secret}", f"  secretPasswordKey: {PASSWORD}"]
    lines.append("# With an external etcd, `enable_admin_ui: false` needs `fullCustomConfig`.")
    lines += ["etcd:", "  enabled: false"]
    if not access.ca:
        return tuple(lines)
    name = access.server_name or urlsplit(access.urls[0]).hostname
    return (
        *lines,
        "  auth:",
        "    tls:",
        "      enabled: true",
        f"      existingSecret: {secret}",
        f"      certFilename: {CERTIFICATE}",
        f"      certKeyFilename: {KEY}",
        f"      sni: {json.dumps(name)}",
        "apisix:",
        "  # The chart gives APISIX a CA only together with its HTTPS port. APISIX then verifies all",
        "  # TLS servers with this CA, not only etcd.",
        "  ssl:",
        "    enabled: true",
        f"    existingCASecret: {secret}",
        f"    certCAFilename: {CA}",
    )


def milvus(access: ConsumerAccess, secret: str) -> tuple[str, ...]:
    addresses = (f"    - {json.dumps(urlsplit(url).netloc)}" for url in access.urls)
    lines = ("etcd:", "  enabled: false", "externalEtcd:", "  enabled: true", "  endpoints:")
    if not access.ca:
        return (*lines, *addresses)
    paths = (f"{MILVUS_FOLDER}/{key}" for key in (CA, CERTIFICATE, KEY))
    return (
        *lines,
        *addresses,
        "# Helm does not merge lists and texts. If your values have these three keys, add to them.",
        "volumes:",
        "  - name: etcd-client",
        f"    secret: {{secretName: {secret}}}",
        "volumeMounts:",
        f"  - {{name: etcd-client, mountPath: {MILVUS_FOLDER}, readOnly: true}}",
        "extraConfigFiles:",
        "  user.yaml: |",
        "    etcd:",
        *(f"    {line}" for line in milvus_tls(*paths)),
    )
