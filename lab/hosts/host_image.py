"""Builds the image of a test host from its recipe in `base.py`."""

from __future__ import annotations

from pathlib import Path

from lab.hosts.base import PACKAGES, SETUP, System, base_folder
from lab.hosts.etcd_binaries import beside
from lab.hosts.packages import debian_mirror
from lab.support.programs import run


def build(system: System) -> Path:
    """Build the image, and return its directory."""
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
