"""Runs API servers of Kubernetes on test hosts, with few features, so that they start within
seconds."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric import rsa

from etcdpilot.pki.private_keys import key_pem
from etcdpilot.rendering.consumer_commands import CHECK_API_SERVER
from lab.hosts import Lab
from lab.hosts.etcd_binaries import kubernetes_folder
from lab.hosts.host import Host

PROGRAM = kubernetes_folder() / "kube-apiserver"
NO_API_SERVER = "needs kube-apiserver: run lab/bin/binaries --tools"
FOLDER = "/etc/kubernetes/api"
# Without the other API groups and without admission plugins, it starts in half the time.
GROUPS = (
    "api/all=false,api/v1=true,admissionregistration.k8s.io/v1=true,apiextensions.k8s.io/v1=true,"
    "apiregistration.k8s.io/v1=true,coordination.k8s.io/v1=true,discovery.k8s.io/v1=true,"
    "flowcontrol.apiserver.k8s.io/v1=true,networking.k8s.io/v1=true,scheduling.k8s.io/v1=true"
)
CHECKS = (
    "CertificateApproval,CertificateSigning,CertificateSubjectRestriction,ClusterTrustBundleAttest,DefaultIngressClass,"
    "DefaultStorageClass,DefaultTolerationSeconds,LimitRanger,MutatingAdmissionWebhook,NamespaceLifecycle,"
    "PersistentVolumeClaimResize,PodSecurity,Priority,ResourceQuota,RuntimeClass,ServiceAccount,"
    "StorageObjectInUseProtection,TaintNodesByCondition,ValidatingAdmissionPolicy,ValidatingAdmissionWebhook"
)
# Every user may do everything.
POLICY = """\
{"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy", "spec": {"group": "GROUP",
 "apiGroup": "*", "namespace": "*", "resource": "*", "nonResourcePath": "*"}}
""".replace("\n ", " ")


def command(host: Host, servers: Sequence[str]) -> tuple[str, ...]:
    """The command line of the API server on this host."""
    return (
        "/usr/bin/kube-apiserver",
        f"--etcd-servers={','.join(servers)}",
        f"--advertise-address={host.address}",
        f"--cert-dir={FOLDER}/tls",
        f"--service-account-key-file={FOLDER}/accounts.key",
        f"--service-account-signing-key-file={FOLDER}/accounts.key",
        "--service-account-issuer=https://kubernetes.default.svc",
        "--service-cluster-ip-range=10.96.0.0/16",
        "--authorization-mode=ABAC",
        f"--authorization-policy-file={FOLDER}/policy.json",
        "--endpoint-reconciler-type=none",
        "--enable-priority-and-fairness=false",
        "--profiling=false",
        f"--runtime-config={GROUPS}",
        f"--disable-admission-plugins={CHECKS}",
    )


def install(hosts: Sequence[Host]) -> None:
    """Install the API server, and the files that it needs besides those of etcd. Do not start
    it."""
    accounts = key_pem(rsa.generate_private_key(65537, 2048))
    for host in hosts:
        host.put(PROGRAM, "/usr/bin/kube-apiserver", 0o755)
        folder = host.root / FOLDER.removeprefix("/")
        folder.mkdir(parents=True)
        (folder / "accounts.key").write_bytes(accounts)
        (folder / "policy.json").write_text(
            POLICY.replace("GROUP", "system:authenticated")
            + POLICY.replace("GROUP", "system:unauthenticated")
        )


def run_as_pods(hosts: Sequence[Host], *more: str) -> None:
    """Install the API server as a static pod, with a manifest like that of kubeadm. `KUBELET` of
    `foreign_layouts` starts it. `more`: further flags."""
    install(hosts)
    for host in hosts:
        words = (*command(host, ["https://127.0.0.1:2379"]), *more)
        lines = "".join(f"    - {word}\n" for word in words)
        text = f"apiVersion: v1\nkind: Pod\nspec:\n  containers:\n  - command:\n{lines}    image: kube-apiserver\n"
        manifests = host.root / "etc/kubernetes/manifests"
        (manifests / "kube-apiserver.yaml").write_text(text)


def is_ready(host: Host) -> bool:
    return not host.run(f"SINCE=0\n{CHECK_API_SERVER}", check=False).returncode


@contextmanager
def in_use(lab: Lab, hosts: Sequence[Host]) -> Iterator[None]:
    """Create objects during the block, and watch them through every API server. At the end, check
    that no object was lost, that each watch reported all of them, and that at least one API server
    was ready at any time."""
    client = Path(__file__).with_name("kubernetes_client.py")
    argv = [sys.executable, str(client), *(host.address for host in hosts)]
    running = subprocess.Popen(lab.controller_argv(argv), stdout=subprocess.PIPE, text=True)
    try:
        yield
        running.send_signal(signal.SIGTERM)
        said, _ = running.communicate(timeout=60)
    finally:
        running.kill()
    seen: dict[str, Any] = json.loads(said)
    assert seen["created"] > 50, seen
    assert not seen["lost"] and not any(seen["not_watched"].values()), seen
    assert not seen["none_ready"], seen
