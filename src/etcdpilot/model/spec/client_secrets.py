"""The Secret from which a program in Kubernetes reads how it reaches the cluster."""

import hashlib
import re

from msgspec import Struct

from etcdpilot.model.spec.pods import PodsSpec

CA, CERTIFICATE, KEY = "ca.crt", "tls.crt", "tls.key"  # as cert-manager names them
ENDPOINTS, USERNAME, PASSWORD = "endpoints", "username", "password"
WORKLOAD_KINDS = {
    "deployment": "Deployment",
    "statefulset": "StatefulSet",
    "daemonset": "DaemonSet",
}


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
