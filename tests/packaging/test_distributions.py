"""The wheels and the source archive in dist/, installed as the documentation says. `make release`
builds and tests them."""

from __future__ import annotations

import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.support.local.commands import Folder
from tests.support.command_blocks import (
    DOCS,
    TUTORIAL_ON_HOSTS,
    blocks_in,
    blocks_of,
    sections_of,
    type_blocks,
)

ROOT = Path(__file__).parents[2]
DIST = ROOT / "dist"

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Folder]:
    """The unpacked source archive, with pipx and uv, and a home directory of its own."""
    home = tmp_path_factory.mktemp("home")
    (archive,) = (each for each in DIST.glob("*.tar.gz") if "-linux-" not in each.name)
    with tarfile.open(archive) as packed:
        packed.extractall(home, filter="data")
    tools = home / "tools"
    subprocess.run([sys.executable, "-m", "venv", tools], check=True)
    subprocess.run([tools / "bin/pip", "install", "-q", "pipx", "uv"], check=True)
    path = f"{home}/.local/bin:{tools}/bin:/usr/local/bin:/usr/bin:/bin"
    here = Folder.at(
        home / archive.name.removesuffix(".tar.gz"),
        HOME=str(home),
        PATH=path,
        UV_TOOL_BIN_DIR=str(home / "uv"),  # pipx has put a program of the same name in .local/bin
        PIP_NO_COMPILE="0",  # pip takes 0 for yes here; compiling takes most of the time
    )
    yield here
    here.destroy()


def run(folder: Folder, script: str) -> str:
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script],
        cwd=folder.path,
        env=folder.environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout


def test_the_installation_commands_work_as_printed(place: Folder) -> None:
    blocks = list(blocks_of(ROOT / "docs/start/installation.md"))
    assert len(blocks) >= 5
    for block in blocks:
        run(place, block)


def install_wheels(folder: Folder) -> None:
    (wheel,) = DIST.glob("etcdpilot-*.whl")
    (client,) = DIST.glob("etcdpilot_client-*.whl")
    run(
        folder,
        f"v/bin/pip install -q '{client}'\n"
        "v/bin/python -c 'import etcdpilot; etcdpilot.SyncClient'\n"
        "if v/bin/pip show -q pydantic; then exit 1; fi\n"
        f"v/bin/pip install -q '{wheel}'",
    )


def install_from_git(folder: Folder) -> None:
    run(folder, f"v/bin/pip install -q 'git+{ROOT.as_uri()}'")


@pytest.mark.parametrize("install", [install_wheels, install_from_git])
def test_the_tutorial_works_outside_the_checkout(install, tmp_path: Path) -> None:
    """In an activated virtual environment, as most people have it."""
    steps = sections_of(DOCS / "start/tutorial.md")
    del steps[TUTORIAL_ON_HOSTS]
    blocks = blocks_in("".join(steps.values()))
    here = Folder.at(tmp_path, HOME=str(tmp_path), PATH=f"{tmp_path}/v/bin:/usr/bin:/bin")
    try:
        run(here, f"{sys.executable} -m venv v")
        install(here)
        shown = type_blocks(blocks, tmp_path, here.environment, cluster="dev")
    finally:
        here.destroy()
    assert "/orders/2" in shown.rpartition("is restored and verified")[2]
