"""Reads what the API server of Kubernetes stores in etcd. Any bytes are accepted: unknown fields
are shown by number, or not at all."""

from etcdpilot.libs.kubernetes.stored import KubernetesObject, read_stored, without_secrets

__all__ = ["KubernetesObject", "read_stored", "without_secrets"]
