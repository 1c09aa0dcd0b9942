"""Builds the image of a node: a copy of the base image with containerd, the binaries of Kubernetes,
the files of `node/`, and an archive with the container images of the control plane."""

from __future__ import annotations

import hashlib
import shutil
from pathlib import Path

from lab.hosts import cgroups
from lab.hosts.base import base_folder
from lab.hosts.etcd_binaries import (
    KUBERNETES,
    KUBERNETES_IN_PODS,
    KUBERNETES_ON_NODES,
    beside,
    kubernetes_folder,
)
from lab.hosts.kubernetes import images
from lab.hosts.kubernetes.images import ContainerImage, Layer, installed, programs, write_archive
from lab.hosts.packages import download_packages
from lab.hosts.readiness import why_not
from lab.support.paths import cache_folder
from lab.support.programs import LabError, run

PACKAGES = ("containerd", "runc", "containernetworking-plugins", "iptables", "procps")
FILES = Path(__file__).with_name("node")
ARCHIVE = "/usr/local/share/control-plane.tar"
DNS_TAG = "lab"

SETUP = """
set -eu
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
DEBIAN_FRONTEND=noninteractive dpkg --force-unsafe-io --install /packages/*.deb
rm -rf /packages /usr/sbin/policy-rc.d /usr/share/doc /usr/share/man /usr/share/locale
for unit in systemd-sysctl.service systemd-binfmt.service systemd-modules-load.service cni-dhcp.service cni-dhcp.socket; do
  ln -sf /dev/null /etc/systemd/system/$unit
done
mkdir -p /etc/kubernetes/manifests
"""
# `kubeadm upgrade` runs the pause image with an argument, and expects it to end.
PAUSE = ("sh", "-c", "[ $# != 0 ] || exec sleep infinity", "pause")


def why_no_nodes() -> str | None:
    """Why Kubernetes cannot run on this machine. None if it can."""
    if (reason := why_not() or _why_no_image()) is not None:
        return reason
    if not node_folder().is_dir():
        return "the image of the Kubernetes nodes is not built: run lab/bin/prepare"
    return None


def node_folder() -> Path:
    """The directory of the image for the present recipe. It may not exist yet."""
    files = sorted(path for path in FILES.rglob("*") if path.is_file())
    recipe = hashlib.sha256(f"{base_folder().name} {KUBERNETES}".encode())
    for path in (Path(__file__), Path(images.__file__), *files):
        recipe.update(path.read_bytes())
    return cache_folder() / f"node-{recipe.hexdigest()[:12]}"


def build() -> Path:
    """Build the image from the base image, and return its directory."""
    if (reason := _why_no_image()) is not None:
        raise LabError(reason)
    with beside(node_folder()) as root:
        run(["cp", "-a", f"{base_folder()}/.", str(root)], timeout=600)
        download_packages(root, PACKAGES)
        run(["chroot", str(root), "/bin/sh"], stdin=SETUP, timeout=600)
        shutil.copytree(FILES, root, dirs_exist_ok=True, copy_function=shutil.copy)
        for name in KUBERNETES_ON_NODES:
            shutil.copy(kubernetes_folder() / name, root / "usr/bin")
        run(["chroot", str(root), "systemctl", "enable", "--quiet", "containerd", "kubelet"])
        write_archive(root / ARCHIVE[1:], _control_plane(root))
    return node_folder()


def shell_layer(root: Path) -> Layer:
    """sh and sleep, and the libraries that Go programs need. `root`: the image of a node."""
    files = installed(root, "/usr/bin/sh", "/usr/bin/sleep", "/usr/bin/kubelet")
    return {name: file for name, file in files.items() if file.name != "kubelet"}


def _why_no_image() -> str | None:
    if cgroups.is_v2():
        return "Kubernetes needs cgroups v1 here: with v2, it is not known to leave this machine unchanged"
    if not (kubernetes_folder().is_dir() and _coredns().exists()):
        return "needs Kubernetes and CoreDNS: run lab/bin/binaries --tools, then lab/bin/prepare"
    return None


def _coredns() -> Path:
    return cache_folder() / "tools" / "coredns" / "coredns"


def _control_plane(root: Path) -> list[ContainerImage]:
    """All images that kubeadm needs, except that of etcd."""
    shell = shell_layer(root)
    more = {"kube-proxy": (_iptables(root),)}
    return [
        ContainerImage("pause:3.10.1", (shell,), PAUSE),
        ContainerImage(f"coredns:{DNS_TAG}", (shell, programs(_coredns())), ("coredns",)),
        *(
            ContainerImage(
                f"{name}:v{KUBERNETES}",
                (shell, *more.get(name, ()), programs(kubernetes_folder() / name)),
            )
            for name in KUBERNETES_IN_PODS
        ),
    ]


def _iptables(root: Path) -> Layer:
    commands = [
        f"/usr/sbin/{family}tables{verb}"
        for family in ("ip", "ip6")
        for verb in ("", "-save", "-restore")
    ]
    extensions = (f"/{each.relative_to(root)}" for each in root.glob("usr/lib/*/xtables/*.so"))
    return {**installed(root, *commands, *extensions), "etc/protocols": root / "etc/protocols"}
