"""The certificates that kubeadm issues for etcd, and the commands that renew them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy

if TYPE_CHECKING:
    from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec

USUAL_DIRECTORY = "/etc/kubernetes/pki"
AUTHORITY_NAME = "etcd-ca"
# Paths below kubeadm's `certificatesDir`.
AUTHORITY, AUTHORITY_KEY = "etcd/ca.crt", "etcd/ca.key"
SERVER, PEER = "etcd/server.crt", "etcd/peer.crt"
HEALTH_CHECK, API_SERVER = "etcd/healthcheck-client.crt", "apiserver-etcd-client.crt"
NAMES = {
    SERVER: "etcd-server",
    PEER: "etcd-peer",
    HEALTH_CHECK: "etcd-healthcheck-client",
    API_SERVER: "apiserver-etcd-client",
}
# What kube-apiserver shows its clients. It expires with those of etcd, and with all others.
SERVING = "apiserver.crt"
ALL = "all other certificates of the control plane"


def directory_of(server_certificate: str) -> str:
    """kubeadm's `certificatesDir`; empty if kubeadm would not name the file like this."""
    is_named = server_certificate.endswith(f"/{SERVER}")
    return server_certificate.removesuffix(f"/{SERVER}") if is_named else ""


def directory_on(wanted: ClusterSpec, member: MemberSpec) -> str:
    return directory_of(wanted.certificate_paths(member).server_cert) or USUAL_DIRECTORY


def renewal(
    introduction: str, directory: str = USUAL_DIRECTORY, files: Iterable[str] = NAMES
) -> Remedy:
    """kubeadm takes one name at a time, and `all` would also replace the kubeconfig files."""
    elsewhere = "" if directory == USUAL_DIRECTORY else directory
    return Remedy(
        introduction,
        *(
            Command.shell("kubeadm certs renew {}", NAMES[file]).option("--cert-dir", elsewhere)
            for file in files
        ),
    )
