"""The certificates that kubeadm issues for etcd, and the commands that renew them."""

from __future__ import annotations

from collections.abc import Iterable

from etcdpilot.model.advice import Command, Remedy

USUAL_DIRECTORY = "/etc/kubernetes/pki"
AUTHORITY_NAME = "etcd-ca"
SERVER, AUTHORITY_KEY = "etcd/server.crt", "etcd/ca.key"
HEALTH_CHECK, API_SERVER = "etcd/healthcheck-client.crt", "apiserver-etcd-client.crt"
# By their paths below kubeadm's `certificatesDir`.
NAMES = {
    SERVER: "etcd-server",
    "etcd/peer.crt": "etcd-peer",
    HEALTH_CHECK: "etcd-healthcheck-client",
    API_SERVER: "apiserver-etcd-client",
}


def directory_of(server_certificate: str) -> str:
    """kubeadm's `certificatesDir`; empty if kubeadm would not name the file like this."""
    is_named = server_certificate.endswith(f"/{SERVER}")
    return server_certificate.removesuffix(f"/{SERVER}") if is_named else ""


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
