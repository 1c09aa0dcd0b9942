"""Programs that use the cluster, as the cluster file lists them under `consumers`."""

import hashlib
import re
from dataclasses import dataclass, field
from enum import Enum

from msgspec import Struct

from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.spec.logins import Ssh
from etcdpilot.model.spec.pod_spec import PodsSpec

CA, CERTIFICATE, KEY = "ca.crt", "tls.crt", "tls.key"  # as cert-manager names them
ENDPOINTS, USERNAME, PASSWORD = "endpoints", "username", "password"
WORKLOAD_KINDS = {
    "deployment": "Deployment",
    "statefulset": "StatefulSet",
    "daemonset": "DaemonSet",
}

NO_KUBEADM = Absent()
# The texts of the file `waiting`.
RELOAD_NEEDED = "etcdpilot has written new files, and the program has not read them yet.\n"
RESTART_NEEDED = "etcdpilot has written new settings, which the program reads at its next start.\n"


class ClientSecret(Struct, frozen=True):
    """`pods`: of the cluster, with the namespace of the program. `owner`: the namespace and the
    name of the cluster. `workloads`: those that read it, such as `deployment/apisix`."""

    name: str
    pods: PodsSpec
    owner: str
    workloads: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.pods.namespace}/{self.name}"

    @property
    def folder(self) -> str:
        """Plans show its keys as files in this folder."""
        return f"secret/{self.name}"

    def path(self, key: str) -> str:
        return f"{self.folder}/{key}"


def usual_secret_name(cluster: str, client: str) -> str:
    """The name of a user may have any characters, and two may differ only in those."""
    plain = re.sub(r"[^a-z0-9]+", "-", client.lower()).strip("-")
    digest = "" if plain == client else hashlib.sha256(client.encode()).hexdigest()[:6]
    return "-".join(filter(None, (cluster, "client", plain, digest)))


class Program(Enum):
    """Programs whose settings etcdpilot can read and write."""

    KUBE_APISERVER = "kube-apiserver"
    PATRONI = "patroni"
    FLANNEL = "flannel"
    COREDNS = "coredns"
    APISIX = "apisix"
    MILVUS = "milvus"  # only in Kubernetes, with a Secret
    OTHER = "other"  # with a template, or only with certificates

    @property
    def uses_http(self) -> bool:
        """Whether it uses etcd's HTTP API. With access control, etcd refuses such requests if the
        certificate has a common name: the program logs in with a password."""
        return self in (Program.PATRONI, Program.APISIX)

    @property
    def compacts(self) -> bool:
        """Whether it compacts etcd's history, which with access control only root may do."""
        return self is Program.KUBE_APISERVER

    @property
    def takes_password(self) -> bool:
        """Whether its settings can contain the name and password of an etcd user."""
        return self.uses_http or self is Program.OTHER


class ProgramDefaults(Struct, frozen=True):
    """Where a program usually has its settings and certificates, and the prefixes of the keys that
    it reads and writes."""

    unit: str
    file: str
    certificates: str
    prefixes: tuple[str, ...] = ()


DEFAULTS = {
    # The manifest of kubeadm shows /etc/kubernetes/pki to the API server.
    Program.KUBE_APISERVER: ProgramDefaults(
        "kube-apiserver",
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/pki/etcd-client",
    ),
    Program.PATRONI: ProgramDefaults(
        "patroni", "/etc/patroni/config.yml", "/etc/patroni/etcd", ("/service/",)
    ),
    Program.FLANNEL: ProgramDefaults(
        "flanneld",
        "/etc/systemd/system/flanneld.service",
        "/etc/flannel/etcd",
        ("/k8s/network/", "/coreos.com/network/"),  # that of `kv flannel`, and its own default
    ),
    Program.COREDNS: ProgramDefaults(
        "coredns", "/etc/coredns/Corefile", "/etc/coredns/etcd", ("/skydns/",)
    ),
    Program.APISIX: ProgramDefaults(
        "apisix",
        "/usr/local/apisix/conf/config.yaml",
        "/usr/local/apisix/conf/etcd",
        ("/apisix/",),
    ),
    Program.MILVUS: ProgramDefaults("", "", "/etc/milvus/etcd", ("by-dev/", "woodpecker/")),
}


# The CAs that a whole host trusts. Files come before the links that lead to them.
SYSTEM_BUNDLES = (
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  # RHEL, Fedora
    "/var/lib/ca-certificates/ca-bundle.pem",  # SUSE
    "/etc/ca-certificates/extracted/tls-ca-bundle.pem",  # Arch
    "/etc/ssl/certs/ca-certificates.crt",  # Debian, Ubuntu, Alpine
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)


class ConsumerSpec(Struct, frozen=True):
    """One program on one host. `host` is empty for this machine.

    `template`: a file of this machine from which `file` is written; only for `other`. `user` owns
    new keys; if empty, that is the user of the service. `reload` and `check` are commands; if
    empty, those of the program.
    """

    name: str
    program: Program
    host: str
    ssh: Ssh
    unit: str
    file: str
    template: str
    certificates: str
    user: str = ""
    reload: str = ""
    check: str = ""
    etcd_user: str = ""  # of `auth`; empty without that section
    pauses: bool = False  # whether its automatic failover is paused while members restart
    restart: str = ""  # a command that restarts Patroni, and leaves PostgreSQL running
    secret: ClientSecret | None = None  # for a program in Kubernetes, in the place of all its files

    @property
    def why_no_restart(self) -> str:
        """Why etcdpilot cannot restart this Patroni without the risk of a failover, or empty."""
        if self.restart:
            return ""
        if self.reload:
            return "the cluster file gives it `reload`, but no `restart`"
        return "" if self.pauses else "the cluster file gives it `pause: false`"

    @property
    def may_restart(self) -> bool:
        return self.program is Program.PATRONI and not self.why_no_restart

    @property
    def is_patroni_on_host(self) -> bool:
        return self.program is Program.PATRONI and self.secret is None

    @property
    def can_stop(self) -> bool:
        """Whether systemd runs it directly. Otherwise the cluster file has commands for it."""
        return not (self.reload or self.restart)

    @property
    def title(self) -> str:
        if self.secret is not None:
            return f"{self.name} (Secret {self.secret})"
        return f"{self.name} on {self.host}" if self.host else self.name

    @property
    def is_static_pod(self) -> bool:
        """Whether it is an API server that kubeadm may have written."""
        return self.program is Program.KUBE_APISERVER and self.file == DEFAULTS[self.program].file

    @property
    def waiting(self) -> str:
        """A file that exists while the program has not read its new settings yet."""
        return f"{self.certificates}/reload-needed"

    @property
    def failover_note(self) -> str:
        """Says whether etcdpilot has paused its automatic failover."""
        return f"{self.certificates}/.{self.name}-failover.json"

    @property
    def combined(self) -> str:
        """Its own file of CAs, if the usual one has CAs of others."""
        return f"{self.certificates}/{self.name}-trusted.crt"

    @property
    def written(self) -> str:
        """The record of the files that etcdpilot has written."""
        return f"{self.certificates}/.written-by-etcdpilot"


class KubeadmConfig(Struct, frozen=True):
    """What kubeadm says in the Kubernetes cluster with the ID `cluster`. `endpoints`: empty if it
    runs etcd itself. `api_servers`: the addresses of their nodes."""

    cluster: str
    endpoints: tuple[str, ...]
    api_servers: tuple[str, ...] = ()

    def names(self, urls: tuple[str, ...]) -> bool:
        return {each.rstrip("/") for each in self.endpoints} == set(urls)


@dataclass(frozen=True, slots=True)
class ConsumerObservation:
    """Files of a consumer. `template`: the text of its template on this machine. `password`: that
    of its etcd user; empty if it needs none. `shared`: paths that are links, or that lead to the
    system's CA bundle. `reader`: the user who opens the key, if that is not simply the user of the
    unit."""

    files: tuple[FileObservation, ...]
    certificates: tuple[tuple[str, CertificateFacts], ...] = ()
    template: str = ""
    password: str = field(default="", repr=False)
    shared: frozenset[str] = frozenset()
    kubeadm: Known[KubeadmConfig] | Absent | Unknown = NO_KUBEADM
    reader: str = ""

    def file(self, path: str) -> FileObservation | None:
        return next((file for file in self.files if file.path == path), None)

    def text(self, path: str) -> str:
        """Empty if there is no such file."""
        return there.text if (there := self.file(path)) else ""

    def certificate(self, path: str) -> CertificateFacts | None:
        return next((facts for where, facts in self.certificates if where == path), None)
