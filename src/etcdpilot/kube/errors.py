"""What a request to Kubernetes can end with. A wrong kubeconfig is a SpecError."""

from etcdpilot.model.errors import HostFailed
from etcdpilot.model.store_errors import StoreSilent, WriteConflict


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
