"""Finds out whether test hosts can run on this machine. If not, skipped tests show the reason."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from pathlib import Path

from lab.hosts import cgroups, ledger
from lab.hosts.base import base_folder
from lab.support.programs import LabError, run, succeeds

# program: the package that contains it
TOOLS = {
    "systemd-nspawn": "systemd-container",
    "debootstrap": "debootstrap",
    "ip": "iproute2",
    "nft": "nftables",
    "ssh-keygen": "openssh-client",
    "dnsmasq": "dnsmasq-base",
    "strace": "strace",
    "mkfs.ext4": "e2fsprogs",
    "nsenter": "util-linux",
}


def why_not() -> str | None:
    """Why test hosts cannot be booted on this machine, and what to do about it. None if they
    can."""
    if (reason := why_never()) is not None:
        return reason
    if missing := missing_tools():
        return f"test hosts need {', '.join(missing)}: run lab/bin/prepare"
    if not base_folder().is_dir():
        return "the base image of the test hosts is not built: run lab/bin/prepare"
    return None


def why_never() -> str | None:
    """A reason that `lab/bin/prepare` cannot remove. None if there is none."""
    if sys.platform != "linux":
        return "test hosts need Linux, because they use systemd and network namespaces"
    if os.geteuid() != 0:
        return "test hosts need namespaces, mounts and control groups: run this as root"
    return _no_cgroups() or _no_namespaces() or _no_overlay()


def patroni() -> str | None:
    """The directory of PostgreSQL's programs. None if PostgreSQL or Patroni is not installed."""
    servers = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    return str(servers[-1].parent) if servers and shutil.which("patroni") else None


def missing_tools() -> list[str]:
    """The programs of `TOOLS` that are not on PATH."""
    return [tool for tool in TOOLS if shutil.which(tool) is None]


def _no_cgroups() -> str | None:
    root = Path("/sys/fs/cgroup")
    if not (root / "cgroup.controllers").exists() and not (root / "systemd").is_dir():
        return "systemd needs control groups, but /sys/fs/cgroup/cgroup.controllers and /sys/fs/cgroup/systemd are missing"
    name = f"lab-probe-{os.getpid()}"  # the other processes of a test run ask at the same moment
    try:
        cgroups.make_cgroup(name)
        cgroups.remove_cgroup(name)
    except OSError as problem:
        return (
            f"could not create a control group (is this a container without delegation?): {problem}"
        )
    return None


def _no_namespaces() -> str | None:
    if not succeeds(["unshare", "--net", "--mount", "--pid", "--uts", "--ipc", "true"]):
        return "could not create namespaces (is this a container without privileges?): `unshare --net --mount --pid` fails"
    return None


def _no_overlay() -> str | None:
    """Try to mount an overlay. This fails if the state directory is itself on an overlay."""
    ledger.state_folder().mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="probe-", dir=ledger.state_folder()) as name:
        lower, upper, work, root = (
            Path(name) / part for part in ("lower", "upper", "work", "root")
        )
        for part in (lower, upper, work, root):
            part.mkdir()
        try:
            run(
                [
                    "mount",
                    "-t",
                    "overlay",
                    "overlay",
                    "-o",
                    f"lowerdir={lower},upperdir={upper},workdir={work}",
                    str(root),
                ]
            )
        except LabError as problem:
            return f"cannot mount an overlay in {ledger.state_folder()} (set ETCDPILOT_LAB_STATE to another place): {problem}"
        run(["umount", str(root)])
    return None
