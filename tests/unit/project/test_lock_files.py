"""The lock files for development, tests and CI name exact releases with their hashes, and no
package index."""

from __future__ import annotations

import re
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from lab.support.paths import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
EXTRAS = PROJECT["project"]["optional-dependencies"]
GROUPS = PROJECT["dependency-groups"]
DECLARED = {
    "dev.txt": [
        *PROJECT["project"]["dependencies"],
        *(each for extra in EXTRAS.values() for each in extra),
        *GROUPS["build"],
        *GROUPS["dev"],
    ],
    "run.txt": [*PROJECT["project"]["dependencies"], *EXTRAS["web"], *GROUPS["build"]],
    "check.txt": GROUPS["check"],
    "installer.txt": GROUPS["installer"],
    "s3-test.txt": GROUPS["s3-test"],
    "browser-test.txt": GROUPS["browser-test"],
    "executable.txt": GROUPS["executable"],
    "peers.txt": GROUPS["peers"],
    "proto.txt": GROUPS["proto"],
    "mutants.txt": GROUPS["mutants"],
}


def locked_releases(name: str) -> dict[str, str]:
    """The release of each package in a lock file."""
    text = (ROOT / "requirements" / name).read_text()
    return dict(re.findall(r"^([\w.-]+)==([^\s;]+)", text, re.MULTILINE))


@pytest.mark.parametrize("name", DECLARED)
def test_a_lock_file_names_no_package_index_or_local_directory(name: str):
    text = (ROOT / "requirements" / name).read_text()
    assert "://" not in text
    assert not re.search(r"--(extra-)?index|--find-links|--trusted-host| @ |(^|\s)/", text)


@pytest.mark.parametrize("name", DECLARED)
def test_every_dependency_is_locked_at_an_accepted_release(name: str):
    locked = locked_releases(name)
    for requirement in map(Requirement, DECLARED[name]):
        release = locked.get(canonicalize_name(requirement.name))
        assert release is not None, (
            f"{requirement} is missing in requirements/{name}: run `make lock`"
        )
        assert requirement.specifier.contains(release), (
            f"{requirement} excludes the locked {release}: run `make lock`"
        )


@pytest.mark.parametrize("name", DECLARED)
def test_every_locked_release_has_hashes(name: str):
    text = (ROOT / "requirements" / name).read_text()
    entries = re.split(r"^(?=\w)", text, flags=re.MULTILINE)[1:]
    assert entries
    assert [entry.split()[0] for entry in entries if "--hash=sha256:" not in entry] == []


@pytest.mark.parametrize("name", ["run.txt", "check.txt", "browser-test.txt", "mutants.txt"])
def test_no_installation_replaces_a_package_that_running_tests_use(name: str):
    tested, locked = locked_releases("dev.txt"), locked_releases(name)
    assert tested | locked == locked | tested
