"""Gets packages of a fixed Debian suite, whichever Debian or Ubuntu this machine runs. Nothing is
installed on this machine, and its package lists stay as they are."""

from __future__ import annotations

import atexit
import os
import re
import shutil
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path

from etcdpilot.model.errors import SpecError
from etcdpilot.releases import packages as apt
from etcdpilot.releases.packages import AptView, PackageMirror
from lab.hosts.base import DEBIAN_12
from lab.support.programs import LabError, run

MIRROR = "ETCDPILOT_LAB_MIRROR"
KEYRING = "usr/share/keyrings/debian-archive-keyring.gpg"


def unpack(names: tuple[str, ...], suite: str, folder: Path, version: str = "") -> None:
    """Unpack these packages into `folder`, without their dependencies."""
    _unpack(names, _lists_of(suite), folder, version)


def download_packages(root: Path, packages: Iterable[str], suite: str = DEBIAN_12.suite) -> None:
    """Get these packages, and the dependencies that an image lacks, into its /packages."""
    (root / "packages").mkdir()
    with tempfile.TemporaryDirectory() as scratch:
        settings = (
            f"Dir::State::status={root}/var/lib/dpkg/status",
            f"Dir::State::extended_states={scratch}/states",
            f"Dir::Cache::pkgcache={scratch}/pkgcache.bin",
            f"Dir::Cache::archives={root}/packages",
            "Debug::NoLocking=true",
        )
        options = [*apt_options(suite), *(f"--option={each}" for each in settings)]
        download = ["apt-get", "install", "--yes", "--download-only", "--no-install-recommends"]
        run([*download, *options, *packages], timeout=600)


def apt_options(suite: str) -> list[str]:
    """Return the options with which apt sees only this suite."""
    return _lists_of(suite).options


@cache
def _lists_of(suite: str) -> AptView:
    return _download_lists(debian_mirror(), suite)


@cache
def debian_mirror() -> PackageMirror:
    """Return the mirror that the user names, or that of this machine, or debootstrap's default."""
    named = os.environ.get(MIRROR)
    with suppress(SpecError):
        own = apt.main_mirror()
        if not own.is_ubuntu:
            keyring = own.signed_by if own.signed_by.endswith(".gpg") else f"/{KEYRING}"
            return PackageMirror(named or own.uri, keyring)
    tools, newer_keys = _scratch(), _scratch()
    apt.unpack(("debootstrap", "debian-archive-keyring"), "", tools)
    uri = named or _default_mirror(tools / "usr/sbin/debootstrap")
    # Ubuntu's copy of Debian's keys lacks those of later suites. Debian 12 gets them as updates.
    lists = _download_lists(PackageMirror(uri, str(tools / KEYRING)), DEBIAN_12.suite)
    _unpack(("debian-archive-keyring",), lists, newer_keys)
    return PackageMirror(uri, str(newer_keys / KEYRING))


def _default_mirror(debootstrap: Path) -> str:
    default = re.search(r'^DEF_MIRROR="(\S+/debian)"', debootstrap.read_text(), re.MULTILINE)
    if default is None:
        raise LabError(f"this machine knows no mirror of Debian: set {MIRROR} to the URL of one")
    return default[1]


def _download_lists(mirror: PackageMirror, suite: str) -> AptView:
    folder = _scratch()
    source = f"deb [signed-by={mirror.signed_by} target=Packages] {mirror.uri} {suite} main\n"
    (folder / "sources.list").write_text(source)
    view = AptView(folder, "")
    view.use_own_lists("")
    view.settings |= {
        "Dir::Etc::sourcelist": f"{folder}/sources.list",
        "Dir::Etc::sourceparts": f"{folder}/parts",
        "Dir::Etc::preferences": f"{folder}/preferences",
        "Dir::Etc::preferencesparts": f"{folder}/parts",
        "Dir::State::status": "/dev/null",
        "APT::Default-Release": "",
    }
    update = ["update", "-qq", "--option=APT::Update::Error-Mode=any"]
    run(["apt-get", *view.options, *update], timeout=600)
    return view


def _unpack(names: tuple[str, ...], lists: AptView, folder: Path, version: str = "") -> None:
    with tempfile.TemporaryDirectory() as scratch:
        view = AptView(Path(scratch), "")
        view.settings = lists.settings
        shutil.copytree(view.download(names, version), folder, symlinks=True, dirs_exist_ok=True)


def _scratch() -> Path:
    """Return a new directory that lasts as long as this process."""
    folder = Path(tempfile.mkdtemp(prefix="etcdpilot-lab-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder
