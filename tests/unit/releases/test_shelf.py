"""Which releases an upgrade takes from the directories that a user names."""

from __future__ import annotations

from copy import replace
from pathlib import Path

import pytest

from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.versions import Version
from etcdpilot.releases.named_releases import shelf_of
from etcdpilot.workflows.members.release_change import complete_release, upgrades
from tests.unit.clusters import cluster

ALL = ("3.2.21", "3.3.15", "3.4.23", "3.5.1", "3.5.30", "3.5.35", "3.6.2", "3.6.16")


def with_releases(root: Path, *releases: str) -> str:
    for release in releases:
        program = root / f"any-{release}" / "etcd"
        program.parent.mkdir(parents=True, mode=0o755)
        program.write_text(f"#!/bin/sh\necho 'etcd Version: {release}'\n")
        program.chmod(0o755)
    return str(root)


def way(now: str, target: str, *directories: str) -> list[str]:
    wanted, shelf = replace(cluster(), version=Version.parse(now)), shelf_of(directories)
    release = Version.parse(complete_release(target, wanted, shelf))
    return [str(each) for each in upgrades(wanted, release, shelf)]


@pytest.mark.parametrize(
    ("now", "expected"),
    [
        ("3.1.16", ["3.2.21", "3.3.15", "3.4.23", "3.5.35", "3.6.16"]),
        ("3.3.15", ["3.3.15", "3.4.23", "3.5.35", "3.6.16"]),  # its upgrade may be unfinished
        ("3.5.16", ["3.5.35", "3.6.16"]),
    ],
)
def test_the_newest_sound_patch_of_each_minor_release_is_taken(tmp_path, now, expected):
    assert way(now, "3.6", with_releases(tmp_path, *ALL)) == expected


def test_directories_of_one_release_and_of_several_can_be_mixed(tmp_path: Path):
    one = with_releases(tmp_path / "a", "3.3.15") + "/any-3.3.15"
    several = with_releases(tmp_path / "b", "3.4.23", "3.5.35")
    assert way("3.2.21", "3.5", one, several) == ["3.3.15", "3.4.23", "3.5.35"]


@pytest.mark.parametrize(
    ("without", "named"),
    [
        (("3.2.21", "3.4.23"), "3.2 and 3.4."),
        (("3.5.35",), r"3.5 \(3.5.32 or newer\)."),
        (("3.6.16",), "3.6.18."),
    ],
)
def test_every_missing_release_is_named_at_once(tmp_path, without, named):
    directory = with_releases(tmp_path, *(each for each in ALL if each not in without))
    with pytest.raises(Refused, match=f"also needs etcd {named}"):
        way("3.1.16", "3.6", directory)


def test_programs_of_another_architecture_are_known_by_their_directory(tmp_path: Path):
    for release in ("3.4.45", "3.5.37"):
        program = tmp_path / f"etcd-v{release}-linux-arm64" / "etcd"
        program.parent.mkdir(mode=0o755)
        program.write_bytes(b"not for this processor")
        program.chmod(0o755)
    assert way("3.3.27", "3.5", str(tmp_path)) == ["3.4.45", "3.5.37"]


def test_the_way_to_3_7_needs_a_late_3_6(tmp_path: Path):
    with pytest.raises(Refused, match=r"also needs etcd 3\.6 \(3\.6\.11 or newer\)"):
        way("3.5.35", "3.7.5", with_releases(tmp_path, "3.6.10", "3.7.5"))
