"""No timer runs a binary that the user of another timer could have planted."""

import re

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.drivers.local_driver import release_in
from etcdpilot.files import permissions
from etcdpilot.hosts.local_host import LocalHost
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.releases.local_binaries import HERE, cache_root, cached
from etcdpilot.rendering.schedule import Job, service_text


@pytest.fixture
def planted(tmp_path, monkeypatch):
    """Return a release in the cache of an earlier unit, which systemd has given to this user."""
    shared = tmp_path / "var-cache/etcdpilot"
    release = shared / f"binaries/3.6.5-{HERE}-planted"
    permissions.make_directory(release)
    (release / "etcd").write_text("#!/bin/sh\necho etcd Version: 3.6.5\n")
    (release / "etcd").chmod(0o700)
    monkeypatch.setenv("XDG_CACHE_HOME", str(shared.parent))
    assert [each.directory for each in cached()] == [release]
    monkeypatch.setattr(permissions, "SHARED_CACHE", str(shared))
    return release


def test_units_of_different_users_share_no_directory():
    users, names = ("root", "jo", "1234", "jo@a", "jo_40a", "AD\\jo b"), set()
    for user in users:
        unit = service_text(Job("u", "c", ("/bin/x",), "10m", user, writable=("/srv",)))
        (name,) = re.findall(r"^\w+Directory=(.*)", unit, re.MULTILINE)
        assert re.fullmatch(r"etcdpilot-[\w.-]+", name)
        assert f"XDG_CACHE_HOME=/var/cache/{name}\n" in unit
        names.add(name)
    assert len(names) == len(users)


@pytest.mark.parametrize("command", ["upkeep run --scheduled", "backup stream"])
def test_an_installed_unit_gets_a_cache_in_its_state_directory(planted, tmp_path, command):
    state = tmp_path / "state"
    state.mkdir(mode=0o700)
    CliRunner().invoke(main, f"-f {tmp_path}/cluster.yaml --state {state} {command}")
    assert cache_root().is_relative_to(state) and not list(cached())


def test_the_cache_does_not_bring_a_lost_state_directory_back(planted, tmp_path):
    permissions.leave_shared_cache(str(tmp_path / "state"))
    assert not cache_root().is_relative_to(tmp_path / "state")
    assert cache_root() not in planted.parents


async def test_a_recorded_path_into_the_shared_cache_is_not_run(planted, tmp_path):
    assert not list(cached())
    with pytest.raises(SpecError, match="other users"):
        release_in(str(planted))
    (tmp_path / "run").write_text(f"exec {planted}/etcd\n")
    with pytest.raises(Refused, match="other users"):
        await LocalHost("etcd-0", str(tmp_path), str(tmp_path / "data")).start("")
