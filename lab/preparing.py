"""`lab/prepare`: installs packages with apt-get, then builds the images of the hosts."""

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

from lab import engine_image
from lab.base import base_folder, build_base, cache_folder
from lab.commands import LabError
from lab.kubernetes import node_image
from lab.readiness import TOOLS, browser, missing_tools, patroni, why_never

POLICY = Path("/usr/sbin/policy-rc.d")


def prepare() -> int:
    """Return 0 if hosts can be booted now. If not, print the reason and return 1."""
    if (reason := why_never()) is not None:
        print(f"lab/prepare: {reason}", file=sys.stderr)
        return 1
    try:
        install(sorted({TOOLS[tool] for tool in missing_tools()}))
        _install_unless(browser(), "browser", "chromium")
        _install_unless(
            patroni(), "Patroni", "patroni", "python3-etcd", "python3-idna", "postgresql"
        )
        _build()
    except (LabError, OSError, subprocess.CalledProcessError) as problem:
        print(f"lab/prepare: {problem}", file=sys.stderr)
        return 1
    _build_optional("nodes for Kubernetes", node_image.node_folder(), node_image.build)
    _build_optional("hosts with Docker", engine_image.engine_folder(), engine_image.build)
    return 0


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
            print(f"lab/prepare: could not install {what}: {problem}", file=sys.stderr)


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
    except (LabError, OSError, subprocess.SubprocessError) as problem:
        print(f"lab/prepare: no {what}: {problem}", file=sys.stderr)


def _build() -> None:
    with _one_builder():
        if base_folder().is_dir():
            return
        print("building the base image of the test hosts (only once, takes about a minute)")
        began = time.monotonic()
        base = build_base()
        print(f"built {base} in {time.monotonic() - began:.0f} s")
