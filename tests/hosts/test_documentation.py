"""Runs every command of the tutorial and the guides on test hosts, exactly as printed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts import Lab, network
from lab.hosts.installations.own_cluster import ETCD
from lab.support.extent import only_long
from lab.support.forking import ETCDPILOT
from tests.hosts.other_systems import make_unusual
from tests.support.command_blocks import (
    DOCS,
    PAGES_ON_HOSTS,
    TEAM_SECTIONS,
    TUTORIAL_ON_HOSTS,
    sections_of,
    type_page,
)
from tests.support.etcd_archive import Release

NETWORK = "10.0.1"  # of the hosts in the documentation


@pytest.fixture
def documented_hosts(lab: Lab, tmp_path: Path) -> Iterator[Lab]:
    """Five hosts with the addresses of the documentation, and an `ssh` command that knows their
    host keys."""
    lab.clean(5)
    for place, host in enumerate(lab.hosts):
        lab.add_second_address(host, f"{NETWORK}.{10 + place}")
    network.add_address(lab.prefix, network.CONTROLLER, f"{NETWORK}.1")
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "ssh").write_text(f'#!/bin/sh\nexec /usr/bin/ssh -F {lab.home}/.ssh/config "$@"\n')
    (programs / "ssh").chmod(0o755)
    yield lab
    network.drop_address(lab.prefix, network.CONTROLLER, f"{NETWORK}.1")
    lab.remove_additional_addresses()


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Release:
    """The release of etcd that `init` and `apply` use instead of a download."""
    assert ETCD is not None
    return Release(tmp_path_factory.mktemp("releases"), ETCD)


def typed(
    lab: Lab, release: Release, page: Path, folder: Path, cluster: str, *sections: str
) -> None:
    assert ETCD is not None
    programs = (folder.parent / "bin", Path(ETCDPILOT).parent, ETCD.directory)
    path = ":".join([*map(str, programs), "/usr/sbin:/usr/bin:/sbin:/bin"])
    folder.mkdir(exist_ok=True)
    type_page(
        page,
        folder,
        lab.environment(
            PATH=path,
            XDG_CACHE_HOME=str(folder.parent / "cache"),
            ETCDPILOT_ARCHIVE=f"{release.archive}#sha256={release.digest}",
        ),
        cluster=cluster,
        sections=sections,
        where=lab.controller_argv([]),
    )


@pytest.mark.timeout(600)
def test_the_tutorial_works_as_printed(
    documented_hosts: Lab, release: Release, tmp_path: Path
) -> None:
    """tests/local runs the steps that need no hosts."""
    page = DOCS / "start/tutorial.md"
    typed(documented_hosts, release, page, tmp_path / "work", "shop", TUTORIAL_ON_HOSTS)


@pytest.mark.timeout(900)
@only_long
def test_the_commands_of_the_guides_work_as_printed_on_one_cluster(
    documented_hosts: Lab, release: Release, tmp_path: Path
) -> None:
    make_unusual(documented_hosts.hosts)
    for name in PAGES_ON_HOSTS:
        page = DOCS / f"{name}.md"
        sections = [title for title in sections_of(page) if title not in TEAM_SECTIONS]
        typed(documented_hosts, release, page, tmp_path / "work", "prod", *sections)
