"""Builds the image of a host with Debian's Docker, Compose and Podman. It boots like a node of
Kubernetes, with the same protections of this machine, but has no route that leaves the lab."""

from __future__ import annotations

import hashlib
import shutil
from pathlib import Path

from lab.hosts.base import DEBIAN_13, base_folder
from lab.hosts.etcd_binaries import beside
from lab.hosts.kubernetes.node_image import FILES
from lab.hosts.packages import download_packages, unpack
from lab.hosts.readiness import why_not
from lab.support.paths import cache_folder
from lab.support.programs import run

PACKAGES = (
    *("containerd", "runc", "tini", "iptables"),
    *("podman", "aardvark-dns", "python3-dotenv", "python3-yaml"),
)
# Those of Debian 13 run on Debian 12. Its Podman does not, so only the quadlet generator is taken.
NEWER_PACKAGES = ("docker.io", "docker-cli", "docker-compose", "podman-compose")

SETUP = """
set -eu
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
mkdir -p /usr/share/man/man1
export DEBIAN_FRONTEND=noninteractive
# dpkg does not sort by Pre-Depends.
dpkg --force-unsafe-io --force-depends --unpack /packages/*.deb
dpkg --force-confold --configure --pending
cp /newer/usr/libexec/podman/quadlet /usr/lib/systemd/system-generators/podman-system-generator
groupadd --system docker
systemctl enable docker.service docker.socket
rm -rf /packages /newer /usr/sbin/policy-rc.d /usr/share/doc /usr/share/man /usr/share/locale

cd /etc/systemd/system
rm kubelet.service
cp -r containerd.service.d docker.service.d
sed -i '/^# Host hN/,$d' /usr/local/sbin/prepare-node
systemctl mask systemd-sysctl systemd-binfmt systemd-modules-load cni-dhcp cni-dhcp.socket \\
  podman podman.socket podman-auto-update podman-auto-update.timer podman-restart
echo 'disabled_plugins = ["cri"]' >/etc/containerd/config.toml

# Layers need a directory that is no overlay. Without `dns`, containers get public name servers.
mkdir -p /etc/docker
echo '{"data-root": "/var/lib/containerd/docker", "dns": ["127.0.0.1"]}' >/etc/docker/daemon.json
cat >/etc/containers/storage.conf <<END
[storage]
driver = "overlay"
graphroot = "/var/lib/containerd/podman"
runroot = "/run/containers/storage"
END
cat >/etc/containers/containers.conf <<END
[containers]
dns_servers = ["127.0.0.1"]
pids_limit = 0  # a host may lack this controller
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
pull_policy = "never"
END
"""


def why_no_engines() -> str | None:
    """Why Docker and Podman cannot run in test hosts on this machine. None if they can."""
    if (reason := why_not()) is not None:
        return reason
    return (
        None
        if engine_folder().is_dir()
        else "the image with Docker is missing: run lab/bin/prepare"
    )


def engine_folder() -> Path:
    """The directory of the image for the present recipe. It may not exist yet."""
    recipe = hashlib.sha256(f"{base_folder().name} {PACKAGES} {NEWER_PACKAGES} {SETUP}".encode())
    for path in sorted(path for path in FILES.rglob("*") if path.is_file()):
        recipe.update(path.read_bytes())
    return cache_folder() / f"engines-{recipe.hexdigest()[:12]}"


def build() -> Path:
    """Build the image from the base image, and return its directory."""
    with beside(engine_folder()) as root:
        run(["cp", "-a", f"{base_folder()}/.", str(root)], timeout=600)
        shutil.copytree(FILES, root, dirs_exist_ok=True, copy_function=shutil.copy)
        download_packages(root, PACKAGES)
        unpack(NEWER_PACKAGES, DEBIAN_13.suite, root)
        unpack(("podman",), DEBIAN_13.suite, root / "newer")
        run(["unshare", "--net", "chroot", str(root), "/bin/sh"], stdin=SETUP, timeout=900)
    return engine_folder()
