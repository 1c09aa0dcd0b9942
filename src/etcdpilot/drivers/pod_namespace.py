"""The base of all that works on the objects of one cluster in Kubernetes."""

from dataclasses import dataclass

from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.rendering.pods import pods_of


@dataclass(frozen=True)
class InNamespace:
    wanted: ClusterSpec

    @property
    def api(self) -> KubeApi:
        return kube_of(pods_of(self.wanted))

    @property
    def namespace(self) -> str:
        return pods_of(self.wanted).namespace
