"""Members in pods (`hosts.kind: kubernetes`): their settings, and the names of their objects."""

import re
from dataclasses import dataclass
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.spec.managers import Manager

GROUP = "etcdpilot.invalid"  # of labels, annotations and resources; nobody can own this domain
CLUSTER_LABEL, MEMBER_LABEL = f"{GROUP}/cluster", f"{GROUP}/member"
VOTER_LABEL = f"{GROUP}/voter"  # of pods that count for the budget, and that get clients
ALONE_LABEL = f"{GROUP}/own-node"  # of pods that share no node with each other
DATA_LABEL = f"{GROUP}/data"  # of a claim: a `ClaimState`
COMPONENT_LABEL = "app.kubernetes.io/component"

OFFICIAL_IMAGE = "gcr.io/etcd-development/etcd"
# It has the same images and tags, and may be the only one from 3.8 on: etcd-io/etcd#20928.
KUBERNETES_IMAGE = "registry.k8s.io/etcd"
USUAL_TOOLS = "docker.io/library/busybox:stable"  # CRI-O refuses a name without its registry
CONTAINER, BINARIES = "etcd", "/usr/local/bin"
CLIENT_PORT, PEER_PORT, METRICS_PORT = 2379, 2380, 2381
VOLUME_PATH = "/var/lib/etcd"
NOBODY = 65532  # the user `nonroot` of distroless images, as etcd's is one
# Kubernetes adds a hash of ten characters to the name of a StatefulSet, in a label of 63.
LONGEST_NAME = 52

QUANTITY = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,9})?)(m|k|[MGTPE]|[KMGTPE]i)?")

Pairs = tuple[tuple[str, str], ...]


class ClaimState(Enum):
    CURRENT = "current"  # the member runs with it
    PREPARED = "prepared"  # a restore fills it
    ASIDE = "aside"  # kept, and never used again by itself


class Toleration(Struct, frozen=True):
    key: str = ""
    operator: str = ""
    value: str = ""
    effect: str = ""
    seconds: int | None = None


@dataclass(frozen=True, slots=True)
class Scheduler(Manager):
    """Kubernetes chooses the node of a member, so no command names a host."""

    def for_silent_only_member(self, member: str) -> Remedy:
        return Remedy(
            "Start the node. If it is gone for good with its volume, add a second member to the "
            "cluster file, and restore a backup on that one:",
            Command("restore latest").option("--lost", member),
            Command("member remove {}", member),
        )

    def as_typed(self, command: Command) -> Command:
        return command.without_host()


class PodsSpec(Struct, frozen=True):
    """Empty texts leave the choice to Kubernetes, or to the kubeconfig."""

    namespace: str
    context: str = ""
    kubeconfig: str = ""
    image: str = OFFICIAL_IMAGE
    tools_image: str = ""  # with a shell, for temporary pods that read volumes
    pull_policy: str = "IfNotPresent"
    pull_secrets: tuple[str, ...] = ()
    requests: Pairs = ()
    limits: Pairs = ()
    storage_class: str = ""
    storage_size: str = "8Gi"
    node_selector: Pairs = ()
    tolerations: tuple[Toleration, ...] = ()
    one_per_node: bool = True
    priority_class: str = ""
    labels: Pairs = ()
    annotations: Pairs = ()
    run_as: int | None = NOBODY  # None: Kubernetes assigns a user, as OpenShift does
    cluster_domain: str = "cluster.local"
    resource: str = ""  # UID and generation of the EtcdCluster that the file was made from
    client_secrets: tuple[str, ...] = ()  # `tls.secrets.clients`

    @property
    def manager(self) -> Manager:
        return Scheduler()

    def image_of(self, version: Version | None) -> str:
        if self.image == OFFICIAL_IMAGE and version and version.line >= (3, 8):
            return f"{KUBERNETES_IMAGE}:v{version}"
        template = self.image if "{version}" in self.image else f"{self.image}:v{{version}}"
        processor = dict(self.node_selector).get("kubernetes.io/arch", "amd64")
        has_one_processor = self.image == OFFICIAL_IMAGE and version and version.line < (3, 5)
        if has_one_processor and processor != "amd64":
            template += f"-{processor}"
        return template.replace("{version}", str(version))

    def member_host(self, cluster: str, member: str) -> str:
        """Without the domain of the cluster, which the resolver of every pod adds."""
        return f"{pod_name(cluster, member)}.{peer_service(cluster)}.{self.namespace}.svc"

    def client_names(self, cluster: str) -> tuple[str, ...]:
        """All names under which pods find the Service for clients."""
        parts = (client_service(cluster), self.namespace, "svc", self.cluster_domain)
        return tuple(".".join(parts[:length]) for length in range(1, len(parts) + 1))

    def implied_names(self, cluster: str, host: str) -> tuple[str, ...]:
        """The SANs that a member gets besides its host, without a line in the cluster file."""
        return (f"{host}.{self.cluster_domain}", *self.client_names(cluster))

    def client_url(self, cluster: str, encrypted: bool) -> str:
        scheme = "https" if encrypted else "http"
        return f"{scheme}://{client_service(cluster)}.{self.namespace}.svc:{CLIENT_PORT}"

    def kubectl(self, template: str, /, *values: object) -> Command:
        """With the options that select this namespace of this Kubernetes."""
        command = Command.shell("kubectl").option("--kubeconfig", self.kubeconfig)
        selected = command.option("--context", self.context).option("-n", self.namespace)
        return selected.plus(template, *values)


def object_name(cluster: str, member: str) -> str:
    """Of the member's StatefulSet and its ConfigMap. A replaced member has its successor's."""
    return f"{cluster}-{plain_name(member)}"


def pod_name(cluster: str, member: str) -> str:
    return f"{object_name(cluster, member)}-0"


def secret_name(cluster: str, member: str) -> str:
    return f"{object_name(cluster, member)}-tls"


def claim_name(cluster: str, member: str, generation: int) -> str:
    return f"{object_name(cluster, member)}-data-{generation}"


def peer_service(cluster: str) -> str:
    return f"{cluster}-peers"


def client_service(cluster: str) -> str:
    return f"{cluster}-client"


def member_selector(cluster: str, member: str) -> str:
    """For all objects of a member, as kubectl takes it."""
    return f"{CLUSTER_LABEL}={cluster},{MEMBER_LABEL}={plain_name(member)}"


def numbered_members(count: int) -> list[str]:
    """The names that `members: 3` stands for."""
    return [f"etcd-{number}" for number in range(count)]


def amount(quantity: str) -> float:
    """Of `8Gi` or `500m`. ValueError if Kubernetes would not take it."""
    found = QUANTITY.fullmatch(quantity)
    if found is None:
        raise ValueError(f"{quantity!r} is not a quantity")
    number, unit = float(found[1]), found[2] or ""
    if unit in ("", "m"):
        return number / 1000 if unit else number
    power = "KMGTPE".index(unit[0].upper()) + 1
    return number * float((1024 if unit.endswith("i") else 1000) ** power)
