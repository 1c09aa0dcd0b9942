"""Builds the images of a test host from local files."""

import tempfile
from collections.abc import Sequence
from pathlib import Path

from lab.hosts import Host
from lab.hosts.engine_image import engine_folder
from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.kubernetes.images import (
    REPOSITORY,
    ContainerImage,
    installed,
    programs,
    write_archive,
)

SCRIPTS = "opt/bitnami/scripts/etcd"
TOOLS = ("/bin/sh", "/usr/bin/sed", "/usr/bin/id", "/usr/sbin/chroot")


def image_name(release: str, *, is_bitnami: bool = False) -> str:
    return f"{REPOSITORY}/bitnami/etcd:{release}" if is_bitnami else f"{REPOSITORY}/etcd:v{release}"


def load_images(host: Host, releases: Sequence[str]) -> None:
    """Give Docker two images of each release: one without a shell, and one like Bitnami's."""
    root = engine_folder()
    base = installed(root, "/usr/bin/true") | programs(etcd_folder() / releases[0] / "etcdctl")
    with tempfile.TemporaryDirectory() as empty:
        Path(empty).chmod(0o775)
        scripts = installed(root, *TOOLS) | {
            f"{SCRIPTS}/entrypoint.sh": root / "usr/bin/env",
            f"{SCRIPTS}/run.sh": Path(__file__).with_name("bitnami_image.sh"),
            "etc/passwd": root / "etc/passwd",
            **dict.fromkeys(("bitnami/etcd", "bitnami/etcd/data"), Path(empty)),
        }
        start, images = (f"/{SCRIPTS}/entrypoint.sh", f"/{SCRIPTS}/run.sh"), []
        for release in releases:
            layers = (base, programs(etcd_folder() / release / "etcd"))
            images.append(ContainerImage(f"etcd:v{release}", layers))
            images.append(
                ContainerImage(f"bitnami/etcd:{release}", (*layers, scripts), start, "1001:0")
            )
        write_archive(host.root / "root/etcd.tar", images)
    host.run("docker load -i /root/etcd.tar", timeout=300)
