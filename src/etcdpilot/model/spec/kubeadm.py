"""The certificates and manifests that kubeadm writes for etcd, and the commands for them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Act, Command, Remedy

if TYPE_CHECKING:
    from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec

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

UNUSED_MANIFESTS = "/etc/kubernetes/unused-manifests"
READS_ALL = (
    "The kubelet reads every file in that directory whose name does not begin with a dot. "
    "So editing the original may have no effect, and moving it away does not stop the pod."
)


def moving_out(paths: Iterable[str]) -> Command:
    folder = UNUSED_MANIFESTS
    return Command.shell(
        "mkdir -p {} && mv --backup=numbered {} {}/", folder, [*paths], folder
    ).doing(Act.RESTART)


def choosing_manifest(node: str, copies: Iterable[str]) -> Remedy:
    """Advise on copies whose contents were not compared."""
    return Remedy(
        f"On {node}, the copy may be what runs. Make sure that the original is there, with the right "
        "options and volumes. Then move the copy out, which may restart the pod:",
        moving_out(copies),
    )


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
