"""What etcdpilot asks of Kubernetes. Objects are the plain values of their JSON."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from typing import Any, Literal, Protocol, TypeVar

from etcdpilot.libs.values import dataclass

KubeObject = dict[str, Any]
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class KubeKind:
    api_version: str
    name: str
    plural: str
    namespaced: bool = True

    @classmethod
    def of(cls, document: KubeObject) -> KubeKind:
        version, name = document["apiVersion"], document["kind"]
        regular = cls(version, name, f"{name.lower()}s")
        return next((x for x in KINDS if (x.api_version, x.name) == (version, name)), regular)


POD = KubeKind("v1", "Pod", "pods")
SERVICE = KubeKind("v1", "Service", "services")
SECRET = KubeKind("v1", "Secret", "secrets")
CONFIG_MAP = KubeKind("v1", "ConfigMap", "configmaps")
CLAIM = KubeKind("v1", "PersistentVolumeClaim", "persistentvolumeclaims")
EVENT = KubeKind("v1", "Event", "events")
VOLUME = KubeKind("v1", "PersistentVolume", "persistentvolumes", False)
NODE = KubeKind("v1", "Node", "nodes", False)
NAMESPACE = KubeKind("v1", "Namespace", "namespaces", False)
STATEFUL_SET = KubeKind("apps/v1", "StatefulSet", "statefulsets")
LEASE = KubeKind("coordination.k8s.io/v1", "Lease", "leases")
BUDGET = KubeKind("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets")
NETWORK_POLICY = KubeKind("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies")
ENDPOINT_SLICE = KubeKind("discovery.k8s.io/v1", "EndpointSlice", "endpointslices")
STORAGE_CLASS = KubeKind("storage.k8s.io/v1", "StorageClass", "storageclasses", False)
RBAC = "rbac.authorization.k8s.io/v1"
CLUSTER_ROLE = KubeKind(RBAC, "ClusterRole", "clusterroles", False)
CLUSTER_ROLE_BINDING = KubeKind(RBAC, "ClusterRoleBinding", "clusterrolebindings", False)
DEFINITION = KubeKind(
    "apiextensions.k8s.io/v1", "CustomResourceDefinition", "customresourcedefinitions", False
)
# `KubeKind.of` needs those with an irregular plural or without a namespace.
KINDS = tuple(each for each in list(globals().values()) if isinstance(each, KubeKind))


@dataclass(frozen=True, slots=True)
class KubeChange:
    type: Literal["ADDED", "MODIFIED", "DELETED"]
    object: KubeObject


@dataclass(frozen=True, slots=True)
class ExecOutcome:
    code: int
    stdout: bytes  # empty if it went to a function
    stderr: bytes  # its end


class PodStream(Protocol):
    """One TCP connection to a port of a pod."""

    async def read(self) -> bytes:
        """Empty at its end. ConnectionRefusedError if nothing listens there."""

    async def write(self, data: bytes) -> None: ...

    async def close(self) -> None: ...


class KubeApi(Protocol):
    """Usable from any thread and any event loop. It raises the errors of `kube.errors`.

    `namespace` is empty for kinds that have none, and to list or watch all namespaces. `labels` and
    `fields` are selectors as kubectl takes them. `part` is a subresource, such as `status`.
    """

    @property
    def server(self) -> str:
        """The URL of the API server."""

    @property
    def context(self) -> str:
        """Empty for the service account of a pod."""

    @property
    def namespace(self) -> str:
        """The default of the context, or that of our own pod."""

    @property
    def inside(self) -> bool:
        """Whether this process runs in a pod of the cluster, and reaches other pods directly."""

    def blocking(self, work: Coroutine[Any, Any, T]) -> T:
        """For synchronous callers, also below a running loop: `api.blocking(api.get(…))`."""

    async def get(self, kind: KubeKind, namespace: str, name: str) -> KubeObject | None:
        """None if there is no such object."""

    async def list(
        self, kind: KubeKind, namespace: str, *, labels: str = "", fields: str = ""
    ) -> Sequence[KubeObject]: ...

    async def create(self, document: KubeObject) -> KubeObject:
        """KubeConflict if it exists."""

    async def replace(self, document: KubeObject) -> KubeObject:
        """KubeConflict if it has a `resourceVersion` or `uid` that is not the current one."""

    async def apply(self, document: KubeObject) -> KubeObject:
        """Server-side apply, which takes fields from other managers. Conditional like `replace`."""

    async def patch(
        self, kind: KubeKind, namespace: str, name: str, change: Any, *, part: str = ""
    ) -> KubeObject:
        """A `metadata.resourceVersion` in a merge patch is a precondition."""

    async def delete(
        self,
        kind: KubeKind,
        namespace: str,
        name: str,
        *,
        uid: str = "",
        version: str = "",
        force: bool = False,
    ) -> bool:
        """False if it was gone. KubeConflict for another `uid` or `version`. It does not wait.
        `force`: without a grace period, so a pod is forgotten although it may still run."""

    async def evict(self, namespace: str, pod: str, *, uid: str = "") -> bool:
        """Delete a pod if its disruption budget allows that. False if it does not, for now."""

    def watch(
        self, kind: KubeKind, namespace: str, *, labels: str = "", fields: str = ""
    ) -> AsyncIterator[KubeChange]:
        """ADDED for all that exist, then each change. It resumes by itself, and ends only with an
        error, such as KubeUnreachable."""

    async def logs(
        self,
        namespace: str,
        pod: str,
        *,
        container: str = "",
        lines: int = 200,
        previous: bool = False,
    ) -> str:
        """The last lines. KubeRejected if the container has not started yet."""

    def follow_logs(
        self, namespace: str, pod: str, *, container: str = "", lines: int = 200
    ) -> AsyncIterator[str]:
        """The last lines and all further ones, until the container ends."""

    async def exec(
        self,
        namespace: str,
        pod: str,
        command: Sequence[str],
        *,
        container: str = "",
        stdout: Callable[[bytes], Awaitable[None]] | None = None,
    ) -> ExecOutcome:
        """`stdout` runs in the caller's loop, in constant memory. There is no time limit."""

    async def forward(self, namespace: str, pod: str, port: int) -> PodStream:
        """Most callers want `kube.port_forward`."""
