"""The kinds, results and errors of Kubernetes' API. Objects are the plain values of their JSON."""

from typing import Any, Literal, Protocol

from msgspec import Struct

from etcdpilot.model.errors import HostFailed
from etcdpilot.model.store_errors import StoreSilent, WriteConflict

KubeObject = dict[str, Any]
ANSWER_SECONDS = 30.0
PASSING = (500, 502, 503, 504)  # such as an election in its own etcd, or a webhook that restarts
OF_KUBELET = (429,)  # there, 5xx means that the node or the pod does not answer


class KubeKind(Struct, frozen=True):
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
REVISION = KubeKind("apps/v1", "ControllerRevision", "controllerrevisions")
LEASE = KubeKind("coordination.k8s.io/v1", "Lease", "leases")
BUDGET = KubeKind("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets")
NETWORK_POLICY = KubeKind("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies")
ENDPOINT_SLICE = KubeKind("discovery.k8s.io/v1", "EndpointSlice", "endpointslices")
RBAC = "rbac.authorization.k8s.io/v1"
DEFINITION = KubeKind(
    "apiextensions.k8s.io/v1", "CustomResourceDefinition", "customresourcedefinitions", False
)
# `KubeKind.of` needs those with an irregular plural or without a namespace.
KINDS = tuple(each for each in list(globals().values()) if isinstance(each, KubeKind))


class KubeChange(Struct, frozen=True):
    type: Literal["ADDED", "MODIFIED", "DELETED"]
    object: KubeObject


class ExecOutcome(Struct, frozen=True):
    code: int
    stdout: bytes  # empty if it went to a function
    stderr: bytes  # its end


class PodStream(Protocol):
    """One TCP connection to a port of a pod."""

    async def read(self) -> bytes:
        """Empty at its end. ConnectionRefusedError if nothing listens there."""

    async def write(self, data: bytes) -> None: ...

    async def close(self) -> None: ...


# What a request to Kubernetes can end with. A wrong kubeconfig is a SpecError.


class KubeFailed(HostFailed):
    """`host` is the URL of the API server."""

    answer = ""  # its own message


class KubeUnreachable(KubeFailed, StoreSilent):
    """No answer, or 5xx. A change may or may not have happened."""


class KubeTooBusy(KubeUnreachable):
    """429: nothing has happened."""


class KubeUnauthorized(KubeFailed):
    """401, or the credential plugin of the kubeconfig failed."""


class KubeForbidden(KubeFailed):
    """403: no permission, a quota, or Pod Security."""


class KubeNotFound(KubeFailed):
    """404: the object, its namespace or its kind."""


class KubeConflict(KubeFailed, WriteConflict):
    """409: it exists already, or a precondition does not hold."""


class KubeRejected(KubeFailed):
    """Any other 4xx, such as for an invalid object."""


class KubeExpired(KubeRejected):
    """410: the version to continue a list or a watch from is too old."""
