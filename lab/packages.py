"""Adds Debian's packages to a copy of the base image."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from pathlib import Path

from lab.commands import run


def download_packages(root: Path, packages: Iterable[str]) -> None:
    """With the package lists of this machine, get what the image lacks into its /packages."""
    (root / "packages").mkdir()
    with tempfile.TemporaryDirectory() as scratch:
        options = (
            f"Dir::State::status={root}/var/lib/dpkg/status",
            f"Dir::State::extended_states={scratch}/states",
            f"Dir::Cache={scratch}",
            f"Dir::Cache::archives={root}/packages",
            "Debug::NoLocking=true",
        )
        download = ["apt-get", "install", "--yes", "--download-only", "--no-install-recommends"]
        run([*download, *(f"--option={each}" for each in options), *packages], timeout=600)
