"""The section `etcd` of kubeadm's ClusterConfiguration. Each upgrade and each join writes it into
the manifest of kube-apiserver."""

import yaml

from etcdpilot.libs.yaml_text import read_document
from etcdpilot.rendering.consumer_connections import ConsumerAccess
from etcdpilot.rendering.consumer_settings import at, document_of

FILES = ("caFile", "certFile", "keyFile")


def external_etcd(text: str) -> tuple[str, ...]:
    """Its endpoints; none if kubeadm runs etcd itself. ValueError if it is not YAML."""
    endpoints = at(document_of(text), "etcd", "external", "endpoints")
    return tuple(map(str, endpoints)) if isinstance(endpoints, list) else ()


def with_external_etcd(text: str, access: ConsumerAccess) -> str:
    """All other values keep their types. kubeadm writes no comments there."""
    document = read_document(text)
    files = dict(zip(FILES, access.paths, strict=True))
    document["etcd"] = {"external": {"endpoints": list(access.urls), **files}}
    return yaml.safe_dump(document, sort_keys=False, width=1000)
