"""Debian's own packages, which a test installs on a running host with dpkg, scripts included.

They are no part of an image, because hosts must lack etcd and Python unless a test wants them.
"""

from __future__ import annotations

import hashlib
import shutil
import tempfile
from pathlib import Path

from lab.hosts.base import base_folder
from lab.hosts.etcd_binaries import beside
from lab.hosts.host import Host
from lab.hosts.packages import download_packages
from lab.support.paths import cache_folder
from lab.support.programs import LabError

PACKAGES = ("etcd-server", "etcd-client", "supervisor", "nftables")
MAILER = "dma"
DPKG_STATUS = "var/lib/dpkg/status"

INSTALL = """
set -eu
printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
export DEBIAN_FRONTEND=noninteractive
# dpkg does not sort by Pre-Depends.
dpkg --force-unsafe-io --force-depends --skip-same-version --refuse-downgrade --unpack /packages/*.deb
dpkg --force-unsafe-io --force-confold --configure --pending
rm -r /packages /usr/sbin/policy-rc.d
"""


def archives_folder() -> Path:
    """Return the directory with a folder of archives for each package. It may not exist yet."""
    recipe = hashlib.sha256(f"{base_folder().name} {PACKAGES}".encode())
    return cache_folder() / f"packages-{recipe.hexdigest()[:12]}"


def why_no_packages() -> str | None:
    is_there = archives_folder().is_dir()
    return None if is_there else "the packages for hosts are missing: run lab/bin/prepare"


def download() -> Path:
    """Download all packages, and return their directory."""
    with beside(archives_folder()) as folder:
        for package in PACKAGES:
            download_archives(package, folder / package)
    return archives_folder()


def download_archives(package: str, folder: Path) -> None:
    """Put a package, and the dependencies that a clean host lacks, into a new directory."""
    with tempfile.TemporaryDirectory() as scratch:
        root = Path(scratch)
        (root / DPKG_STATUS).parent.mkdir(parents=True)
        shutil.copy(base_folder() / DPKG_STATUS, root / DPKG_STATUS)
        download_packages(root, [package])
        shutil.move(root / "packages", folder)


def install_packages(host: Host, *packages: str) -> None:
    """Install some of `PACKAGES`. Their services are enabled, but not started."""
    if (reason := why_no_packages()) is not None:
        raise LabError(reason)
    install_archives(host, *(archives_folder() / each for each in packages))


def install_mailer(host: Host) -> None:
    """Install a sendmail without a relay, which delivers to /var/mail."""
    install_on_demand(host, MAILER)


def install_on_demand(host: Host, *packages: str) -> None:
    """Install packages that only long tests need. Each is downloaded at its first use."""
    for package in packages:
        cached = cache_folder() / f"package-{package}-{base_folder().name}"
        if not cached.is_dir():
            with beside(cached) as folder:
                download_archives(package, folder / package)
        install_archives(host, cached / package)


def install_archives(host: Host, *folders: Path) -> None:
    for folder in folders:
        for archive in folder.glob("*.deb"):
            host.put(archive, f"/packages/{archive.name}")
    host.run(INSTALL, timeout=600)
