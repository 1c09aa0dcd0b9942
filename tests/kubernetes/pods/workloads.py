"""A client that mounts the Secret of a consumer."""

from lab.hosts.kubernetes.namespaces import Namespace
from tests.kubernetes.pods.pod_security import RESTRICTED


def reading_deployment(namespace: Namespace) -> dict:
    container = {
        "name": "it",
        "image": namespace.playground.etcd_image("3.5", with_shell=True),
        "command": ["sleep", "3600"],
        "volumeMounts": [{"name": "etcd", "mountPath": "/etcd"}],
        "securityContext": RESTRICTED,
    }
    pod = {
        "containers": [container],
        "volumes": [{"name": "etcd", "secret": {"secretName": "etcd"}}],
        "terminationGracePeriodSeconds": 1,
    }
    labels = {"app": "milvus"}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    about = {"name": "milvus"}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": about, "spec": spec}
