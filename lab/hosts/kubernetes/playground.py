"""A Kubernetes for etcd in ordinary pods: one control plane node, workers, volumes and images.

The controller of its lab is the user's laptop. It has a kubeconfig and kubectl, but resolves no
names of the cluster and reaches no pod.
"""

from __future__ import annotations

import json
import os
import secrets
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path

from lab.hosts import ledger
from lab.hosts.etcd_binaries import etcd_folder, helm_folder, kubernetes_folder
from lab.hosts.host import Host
from lab.hosts.kubernetes import pod_images
from lab.hosts.kubernetes.api_reader import ApiReader
from lab.hosts.kubernetes.cluster import API, PATIENCE, Kubeadm
from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.kubernetes.node_image import node_folder, why_no_nodes
from lab.hosts.kubernetes.volumes import STORAGE_CLASS
from lab.hosts.laboratory import Lab
from lab.support.go_settings import kubernetes_settings
from lab.support.paths import ROOT
from lab.support.programs import LabError

# The purpose of a lab that `lab/bin/pods up` keeps running.
KEPT = "pods"
# The first one of a minor version that this machine has is used.
_RELEASES = ("3.5.37", "3.5.30", "3.6.18")
_ON_DEMAND = ("3.4.23", "3.7.5")
# On a busy machine, the only controller manager would lose its own election, and end.
_ALONE = {"extraArgs": [{"name": "leader-elect", "value": "false"}]}


class LabWithKubectl(Lab):
    """Printed advice finds kubectl, Helm and etcdpilot."""

    def environment(self, **more: str) -> dict[str, str]:
        folders = (Path(sys.executable).parent, kubernetes_folder(), helm_folder())
        path = os.pathsep.join([*map(str, folders), os.environ["PATH"]])
        own = {"PATH": path, "KUBECONFIG": str(self.home / ".kube/config")}
        return super().environment(**{**kubernetes_settings(), **own, **more})


class Playground:
    """`is_kept`: other processes may use it at the same time."""

    def __init__(self, lab: Lab, *, is_kept: bool = False) -> None:
        self.lab, self.is_kept = lab, is_kept
        self.kubeconfig = lab.home / ".kube/config"
        self._image = ""

    @classmethod
    def kept(cls) -> Playground | None:
        """The one that `lab/bin/pods up` has built."""
        for record in ledger.runs():
            if record.purpose == KEPT and record.owner.lives:
                return cls(LabWithKubectl.existing(record), is_kept=True)
        return None

    @classmethod
    def build(cls, nodes: int, *, owner: int | None = None) -> Playground:
        """`owner`: a process that keeps it, see `Lab.up`."""
        if (reason := why_no_nodes()) is not None:
            raise LabError(reason)
        purpose = KEPT if owner else "tests"
        lab = LabWithKubectl.up(nodes, owner=owner, purpose=purpose, node_image=str(node_folder()))
        try:
            cluster = Kubeadm(lab)
            cluster.build(1, **_frugal_control_plane(cluster))
            for host in lab.hosts[1:]:
                cluster.join_worker(host)
            playground = cls(lab, is_kept=owner is not None)
            playground.equip()
        except BaseException:
            lab.down()
            raise
        return playground

    @classmethod
    @contextmanager
    def up(cls, nodes: int) -> Iterator[Playground]:
        """The kept one, with any number of nodes, or else a new one for the time of the block."""
        if (kept := cls.kept()) is not None:
            yield kept
            return
        built = cls.build(nodes)
        with built.lab:
            yield built

    @property
    def nodes(self) -> tuple[Host, ...]:
        """The first one has the control plane. All run ordinary pods."""
        return self.lab.hosts

    @cached_property
    def api(self) -> ApiReader:
        return ApiReader(self.lab, self.kubeconfig)

    def equip(self) -> None:
        """Add the laptop's kubeconfig, the volumes and the images of etcd."""
        config = self.nodes[0].read("/etc/kubernetes/admin.conf")
        self.kubeconfig.parent.mkdir(exist_ok=True)
        self.kubeconfig.write_text(config.replace(f"//{API}:", f"//{self.nodes[0].address}:"))
        self.kubeconfig.chmod(0o600)
        self.kubectl("apply", "-f", "-", stdin=json.dumps(STORAGE_CLASS))
        with (self.lab.folder / "volumes.log").open("ab") as log:
            self.lab.start(
                [sys.executable, "-m", "lab.hosts.kubernetes.volumes", self.lab.prefix],
                env={"ETCDPILOT_LAB_STATE": str(ledger.state_folder())},
                cwd=ROOT,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        for release in _present():
            self._load(pod_images.of_etcd(etcd_folder() / release))
        self._load(pod_images.of_etcd(etcd_folder() / self.release("3.5"), with_shell=True))

    def release(self, minor: str) -> str:
        """The release of etcd that the nodes have an image of, such as 3.5.37 for `3.5`."""
        for release in _present():
            if release.startswith(f"{minor}."):
                return release
        for release in _ON_DEMAND:
            if release.startswith(f"{minor}.") and (etcd_folder() / release).is_dir():
                if not all(
                    pod_images.has_image(x, pod_images.etcd_name(release)) for x in self.nodes
                ):
                    self._load(pod_images.of_etcd(etcd_folder() / release))
                return release
        raise LabError(f"needs etcd {minor}: run lab/bin/binaries")

    def etcd_image(self, minor: str, *, with_shell: bool = False) -> str:
        """`with_shell`: only for 3.5."""
        return pod_images.etcd_name(self.release(minor), with_shell=with_shell)

    def image(self) -> str:
        """The name of an image with the etcdpilot of this working copy, which all nodes have."""
        if not self._image:
            name = pod_images.etcdpilot_name()
            if not all(pod_images.has_image(node, name) for node in self.nodes):
                self._load(pod_images.of_etcdpilot())
            self._image = name
        return self._image

    def kubectl(self, *words: str, stdin: str = "", check: bool = True) -> str:
        """The output of kubectl on the laptop."""
        done = self.lab.controller(
            ["kubectl", *words], input=stdin, check=check, timeout=PATIENCE + 30
        )
        return done.stdout

    @contextmanager
    def namespace(self, folder: Path, *, restricted: bool = True) -> Iterator[Namespace]:
        """A new namespace, which is deleted afterwards. `folder`: for the laptop's files.
        `restricted`: it enforces that level of Pod Security."""
        namespace = Namespace(self, f"test-{secrets.token_hex(3)}", folder)
        namespace.create(restricted=restricted)
        try:
            yield namespace
        finally:
            namespace.delete()

    def wait_until_ready(self) -> None:
        """After a reboot: until the API server, all nodes and the DNS work."""
        cluster = Kubeadm(self.lab)
        cluster.wait_for_api()
        cluster.wait_for("wait --for=condition=Ready nodes --all --timeout=10s")
        cluster.wait_for("-n kube-system rollout status deployment/coredns --timeout=10s")

    def _load(self, image: pod_images.PodImage) -> None:
        for node in self.nodes:
            pod_images.load(image, node)


def _frugal_control_plane(cluster: Kubeadm) -> dict[str, object]:
    """Each forwarded port needs two TLS handshakes, which cost less with ECDSA than with RSA."""
    variables = [{"name": name, "value": value} for name, value in kubernetes_settings().items()]
    tuned = {"extraEnvs": variables}
    return {
        "encryptionAlgorithm": "ECDSA-P256",
        "etcd": {"local": {"imageTag": cluster.etcd_tag} | tuned},
        "apiServer": tuned,
        "controllerManager": _ALONE | tuned,
        "scheduler": _ALONE | tuned,
    }


def _present() -> list[str]:
    present = [each for each in _RELEASES if (etcd_folder() / each).is_dir()]
    first_of_minor = {each.rpartition(".")[0]: each for each in reversed(present)}
    return sorted(first_of_minor.values())
