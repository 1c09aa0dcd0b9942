"""A cluster that kubeadm builds on the hosts of a lab. Control plane nodes also run ordinary
pods."""

from __future__ import annotations

import json
import shlex
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from lab.hosts.etcd_binaries import KUBERNETES, etcd_folder
from lab.hosts.host import Host
from lab.hosts.kubernetes.images import REPOSITORY, ContainerImage, programs, write_archive
from lab.hosts.kubernetes.node_image import ARCHIVE, DNS_TAG, node_folder, shell_layer, why_no_nodes
from lab.hosts.laboratory import Lab
from lab.support.forking import ETCDPILOT
from lab.support.paths import ROOT
from lab.support.programs import LabError

# Seconds for each slow step. Only a very busy machine needs nearly as many.
PATIENCE = 300
# There is no load balancer. Instead, this name is in /etc/hosts of each node.
API = "api"
# This kubeadm uses etcd 3.6. Its options also fit 3.5.30, which is there without a Go compiler.
_ETCD = ("3.6.18", "3.5.30")

_KUBEADM = "kubeadm.k8s.io/v1beta4"
_KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupDriver": "cgroupfs",
    "protectKernelDefaults": True,  # fail rather than write a kernel parameter
    "oomScoreAdj": 0,
    "imageGCHighThresholdPercent": 100,  # a deleted image could not be pulled again
    "evictionHard": {
        "nodefs.available": "0%",
        "nodefs.inodesFree": "0%",
        "imagefs.available": "0%",
    },
    "failSwapOn": False,
    # Tests wait less for changed manifests, and for containers that start again.
    "fileCheckFrequency": "2s",
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
    "crashLoopBackOff": {"maxContainerRestartPeriod": "10s"},
}
_PROXY = {
    "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
    "kind": "KubeProxyConfiguration",
    "clusterCIDR": "10.244.0.0/16",
    "oomScoreAdj": 0,
    # kube-proxy is privileged. With other values, it changes the conntrack table of this machine.
    "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
}
# The CoreDNS of the lab does not know kubeadm's options for the cache, and has no upstream.
_COREFILE = ".:53 {\n errors\n health\n ready\n kubernetes cluster.local in-addr.arpa ip6.arpa\n}\n"


class Kubeadm:
    """`etcd`: the directory of the release that runs in the static pods. Other pods may use
    `etcd_image` too, which has its binaries and sh."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        releases = [etcd_folder() / each for each in _ETCD if (etcd_folder() / each).is_dir()]
        if not releases:
            raise LabError(f"needs etcd {' or '.join(_ETCD)}: run lab/bin/binaries")
        self.etcd = releases[0]
        self.etcd_tag = f"{self.etcd.name}-0"
        self.etcd_image = f"{REPOSITORY}/etcd:{self.etcd_tag}"

    @classmethod
    @contextmanager
    def up(cls, *, nodes: int = 1, spare: int = 0) -> Iterator[Kubeadm]:
        """A cluster on the first hosts of a new lab. `spare` more hosts are ready to join it."""
        if (reason := why_no_nodes()) is not None:
            raise LabError(reason)
        with Lab.up(nodes + spare, node_image=str(node_folder())) as lab:
            cluster = cls(lab)
            cluster.build(nodes)
            yield cluster

    def build(self, nodes: int, **settings: Any) -> None:
        """Prepare all hosts, which must be clean, and build the control plane on the first ones.
        `settings`: more keys of the ClusterConfiguration."""
        for host in self.lab.hosts:
            self.prepare(host)
        self._init(settings)
        for host in self.lab.hosts[1:nodes]:
            self.join(host)

    @property
    def first(self) -> Host:
        return self.lab.hosts[0]

    def kubectl(self, words: str, *, on: Host | None = None, stdin: str = "") -> str:
        """The output of kubectl on a node, by default the first. Raises LabError if it fails."""
        script = f"printf %s {shlex.quote(stdin)} | kubectl {words}"
        return (on or self.first).run(script, timeout=PATIENCE + 30).stdout

    def load(self, *images: ContainerImage, hosts: Iterable[Host] = ()) -> None:
        """Give images to these hosts, by default to all. Pods find them as `lab.invalid/NAME`."""
        for host in hosts or self.lab.hosts:
            write_archive(host.root / "var/tmp/images.tar", images)
            _import(host, "/var/tmp/images.tar")
            host.run("rm /var/tmp/images.tar")

    def prepare(self, host: Host) -> None:
        """Give a clean host all that kubeadm needs, and etcdpilot."""
        if host.show("containerd", "ActiveState") != "active":
            raise LabError(f"{host.name} cannot be a node: {host.journal('prepare-node')}")
        _import(host, ARCHIVE)
        layers = (shell_layer(node_folder()), programs(*sorted(self.etcd.glob("etcd*"))))
        self.load(ContainerImage(f"etcd:{self.etcd_tag}", layers), hosts=[host])
        use_api_server(host, self.first)
        install_etcdpilot(host)

    def join(self, host: Host) -> None:
        """Add a prepared host as a control plane node."""
        upload = "kubeadm init phase upload-certs --upload-certs --config /root/kubeadm.yaml"
        key = self.first.run(upload, timeout=PATIENCE).stdout.split()[-1]
        self._join(host, controlPlane={"certificateKey": key})
        self.settle(host)

    def join_worker(self, host: Host) -> None:
        """Add a prepared host that has no API server and no etcd."""
        self._join(host)
        self.wait_for(f"wait --for=condition=Ready node/{host.name} --timeout=10s")

    def _join(self, host: Host, **role: Any) -> None:
        words = self.first.output_of("kubeadm token create --print-join-command").split()
        token = {"apiServerEndpoint": words[2], "token": words[4], "caCertHashes": [words[6]]}
        joining = {
            "apiVersion": _KUBEADM,
            "kind": "JoinConfiguration",
            "discovery": {"bootstrapToken": token},
            "nodeRegistration": {"imagePullPolicy": "Never", "taints": []},
            **role,
        }
        _kubeadm(host, "join", joining)

    def settle(self, host: Host) -> None:
        """After `kubeadm init` or `join`: let the node use its own API server, and wait for it."""
        use_api_server(host, host)
        host.run("install -D -m 600 /etc/kubernetes/admin.conf /root/.kube/config")
        self.wait_for_api(host)
        self.wait_for(f"wait --for=condition=Ready node/{host.name} --timeout=10s", on=host)

    def wait_for_api(self, host: Host | None = None) -> None:
        """Wait until the API server of a node is ready, which includes that it reads from etcd."""
        self.wait_for("get --raw /readyz --request-timeout=10s", on=host)

    def wait_for(self, words: str, *, on: Host | None = None) -> str:
        """Repeat a command of kubectl until it succeeds, and return its output."""
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                return self.kubectl(words, on=on)
            except LabError as problem:
                if time.monotonic() > deadline:
                    raise LabError(f"{problem}\n{last_logs(on or self.first)}") from None
            time.sleep(1)

    def _init(self, settings: dict[str, Any]) -> None:
        init = {
            "apiVersion": _KUBEADM,
            "kind": "InitConfiguration",
            "nodeRegistration": {"imagePullPolicy": "Never", "taints": []},
        }
        cluster = {
            "apiVersion": _KUBEADM,
            "kind": "ClusterConfiguration",
            "kubernetesVersion": f"v{KUBERNETES}",  # otherwise kubeadm looks it up
            "imageRepository": REPOSITORY,
            "controlPlaneEndpoint": f"{API}:6443",
            "etcd": {"local": {"imageTag": self.etcd_tag}},
            "dns": {"imageTag": DNS_TAG},
            **settings,
        }
        _kubeadm(self.first, "init", init, cluster, _KUBELET, _PROXY)
        patch = shlex.quote(json.dumps({"data": {"Corefile": _COREFILE}}))
        self.wait_for(f"{_AS_ADMIN} -n kube-system patch configmap coredns -p {patch}")
        self.wait_for(f"{_AS_ADMIN} -n kube-system delete pod -l k8s-app=kube-dns --wait=false")
        self.settle(self.first)
        self.wait_for("-n kube-system rollout status deployment/coredns --timeout=10s")


_AS_ADMIN = "--kubeconfig /etc/kubernetes/admin.conf"


def install_etcdpilot(host: Host) -> None:
    """Put the etcdpilot of this working copy on the PATH of a host, until it is turned off."""
    host.share(Path(sys.base_prefix), ROOT, Path(sys.prefix))
    host.run(f"ln -sf {shlex.quote(ETCDPILOT)} /usr/local/bin/etcdpilot")
    for library in _sqlite_libraries():  # `recover data` needs it, and this Python comes without it
        host.put(library, f"/usr/lib/{library.name}")


def _sqlite_libraries() -> list[Path]:
    """None if it is linked into Python."""
    return sorted(Path("/usr/lib").glob("*/libsqlite3.so.0"))[:1]


def last_logs(host: Host) -> str:
    """The last lines of the kubelet and of all containers, for error messages."""
    script = "journalctl --no-pager -n 20 -u kubelet; tail -n 8 /var/log/pods/*/*/*.log"
    return host.run(script, check=False).stdout


def _import(host: Host, archive: str) -> None:
    host.run(f"ctr --namespace k8s.io images import {archive}", timeout=PATIENCE)


def use_api_server(host: Host, server: Host) -> None:
    """What a load balancer would do: send the requests of a host to this node."""
    hosts = f"127.0.0.1 localhost\n::1 localhost\n{server.address} {API}\n"
    host.write_offline("etc/hosts", hosts)


def _kubeadm(host: Host, verb: str, *documents: dict[str, Any]) -> None:
    host.write_offline("root/kubeadm.yaml", "\n---\n".join(map(json.dumps, documents)))
    done = host.run(
        f"kubeadm {verb} --config /root/kubeadm.yaml", check=False, timeout=3 * PATIENCE
    )
    if done.returncode != 0:
        raise LabError(f"`kubeadm {verb}` failed on {host.name}: {done.stderr}\n{last_logs(host)}")
