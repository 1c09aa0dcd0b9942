"""`lab/bin/prepare`: installs packages with apt-get, then builds the images of the hosts."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from etcdpilot.model.errors import SpecError
from lab.hosts import engine_image, host_image, host_packages
from lab.hosts.base import DEBIAN_12, System, base_folder
from lab.hosts.host import Host
from lab.hosts.kubernetes import node_image
from lab.hosts.readiness import TOOLS, missing_tools, patroni, why_never
from lab.support.browser import browser
from lab.support.paths import cache_folder
from lab.support.programs import LabError

POLICY = Path("/usr/sbin/policy-rc.d")
# Packages with a program of the same name, which tests need and hosts do not.
FOR_TESTS = ("faketime",)


def prepare() -> int:
    """Return 0 if hosts can be booted now. If not, print the reason and return 1."""
    if (reason := why_never()) is not None:
        print(f"lab/bin/prepare: {reason}", file=sys.stderr)
        return 1
    try:
        packages = {TOOLS[tool] for tool in missing_tools()}
        packages |= {name for name in FOR_TESTS if shutil.which(name) is None}
        install(sorted(packages))
        _install_unless(browser(), "browser", "chromium")
        _install_unless(
            patroni(), "Patroni", "patroni", "python3-etcd", "python3-idna", "postgresql"
        )
        _require_image(DEBIAN_12)
    except (LabError, SpecError, OSError, subprocess.SubprocessError) as problem:
        print(f"lab/bin/prepare: {problem}", file=sys.stderr)
        return 1
    _build_optional("packages for hosts", host_packages.archives_folder(), host_packages.download)
    _build_optional("nodes for Kubernetes", node_image.node_folder(), node_image.build)
    _build_optional("hosts with Docker", engine_image.engine_folder(), engine_image.build)
    return 0


def boot_as(host: Host, system: System) -> None:
    """Reset a host to another system, until its lab is cleaned. The first use builds the image."""
    _require_image(system)
    host.reset_files(system)
    host.power_on()


def install(packages: list[str]) -> None:
    if not packages:
        return
    if shutil.which("apt-get") is None:
        raise LabError(
            f"this machine has no apt-get: install these programs yourself: {', '.join(missing_tools())}"
        )
    print(f"installing {', '.join(packages)}")
    quiet = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    lock = ["-o", "DPkg::Lock::Timeout=300"]
    subprocess.run(["apt-get", "update", "-qq"], env=quiet, check=True)
    argv = ["apt-get", "install", "-y", "-qq", "--no-install-recommends", *lock, *packages]
    with _nothing_starts():
        subprocess.run(argv, env=quiet, check=True, stdout=subprocess.DEVNULL)


@contextmanager
def _nothing_starts() -> Iterator[None]:
    """Debian starts the services that it installs, such as PostgreSQL, unless this file forbids
    it."""
    if POLICY.exists():
        yield
        return
    try:
        POLICY.write_text("#!/bin/sh\nexit 101\n")
        POLICY.chmod(0o755)
        yield
    finally:
        POLICY.unlink(missing_ok=True)


def _install_unless(there: str | None, what: str, *packages: str) -> None:
    """Install a program that few tests need. If this fails, only print a warning."""
    if there is None:
        try:
            install(list(packages))
        except (LabError, subprocess.CalledProcessError) as problem:
            print(f"lab/bin/prepare: could not install {what}: {problem}", file=sys.stderr)


@contextmanager
def _one_builder() -> Iterator[None]:
    """If two build at the same time, the second one finds the image of the first."""
    cache_folder().mkdir(parents=True, exist_ok=True)
    with (cache_folder() / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _build_optional(what: str, folder: Path, build: Callable[[], Path]) -> None:
    """Few tests need it. If this fails, only print a warning."""
    try:
        with _one_builder():
            if not folder.is_dir():
                began = time.monotonic()
                print(f"built {build()} in {time.monotonic() - began:.0f} s")
    except (LabError, SpecError, OSError, subprocess.SubprocessError) as problem:
        print(f"lab/bin/prepare: no {what}: {problem}", file=sys.stderr)


def _require_image(system: System) -> None:
    """Build the image of this kind of host, unless it exists."""
    with _one_builder():
        if base_folder(system).is_dir():
            return
        print(f"building the image of hosts with {system.name} (only once, takes about a minute)")
        began = time.monotonic()
        base = host_image.build(system)
        print(f"built {base} in {time.monotonic() - began:.0f} s")
