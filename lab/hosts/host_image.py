"""Builds the image of a test host from its recipe in `base.py`."""

from __future__ import annotations

from pathlib import Path

from lab.hosts.base import DEBIAN_12, PACKAGES, SETUP, System, base_folder
from lab.hosts.etcd_binaries import beside
from lab.hosts.packages import debian_mirror, download_packages
from lab.support.programs import run

INSTALL_PACKAGES = """
set -eu
printf '#!/bin/sh\\nexit 101\\n' > /usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
mkdir -p /usr/share/man/man1 /usr/share/man/man7
export DEBIAN_FRONTEND=noninteractive
# dpkg does not sort by Pre-Depends.
dpkg --force-unsafe-io --force-depends --unpack /packages/*.deb
dpkg --force-unsafe-io --configure --pending
for each in /usr/lib/systemd/system-generators/*; do
  ln -sf /dev/null "/etc/systemd/system-generators/${each##*/}"
done
rm -rf /packages /usr/sbin/policy-rc.d /usr/share/doc /usr/share/man /usr/share/locale
"""


def build(system: System) -> Path:
    """Build the image, and return its directory."""
    if system.suite == DEBIAN_12.suite and system != DEBIAN_12:
        return _extend_usual_image(system)
    mirror = debian_mirror()
    packages = ",".join((*PACKAGES, *system.packages))
    options = ["--variant=minbase", f"--include={packages}", f"--keyring={mirror.signed_by}"]
    with beside(base_folder(system)) as root:
        root.chmod(0o755)
        # All suites share the script of sid, and an old debootstrap does not know the newer names.
        debootstrap = ["debootstrap", *options, system.suite, str(root), mirror.uri, "sid"]
        # With its own mounts, an interrupted debootstrap leaves no /proc in the directory.
        run(["unshare", "--mount", *debootstrap], timeout=1800)
        run(["chroot", str(root), "/bin/sh"], stdin=SETUP + system.setup)
    return base_folder(system)


def _extend_usual_image(system: System) -> Path:
    """Add the packages to a copy of the usual image, which is quicker than debootstrap."""
    with beside(base_folder(system)) as root:
        run(["cp", "-a", f"{base_folder()}/.", str(root)], timeout=600)
        download_packages(root, system.packages)
        setup = INSTALL_PACKAGES + system.setup
        run(["unshare", "--net", "chroot", str(root), "/bin/sh"], stdin=setup, timeout=900)
    return base_folder(system)
