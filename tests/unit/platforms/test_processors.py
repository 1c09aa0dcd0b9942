"""etcd before 3.5 on processors that it does not support."""

from __future__ import annotations

import subprocess
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.clusterfile.load import load
from etcdpilot.hosts.scripts.programs import VERSION_OF
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import TlsMode
from etcdpilot.releases import automatic, local_binaries
from etcdpilot.releases.timeouts import Patience
from tests.support.doubles import simulated_host
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.unit.clusters import cluster
from tests.unit.planning.change_cases import plain

ON_ARM = """#!/bin/sh
if [ "$ETCD_UNSUPPORTED_ARCH" != arm64 ]; then
    echo "etcd on unsupported platform without ETCD_UNSUPPORTED_ARCH=arm64 set"
    exit 1
fi
echo 'running etcd on unsupported architecture "arm64" since ETCD_UNSUPPORTED_ARCH is set'
echo "etcd Version: 3.4.45"
"""


def test_the_version_is_read_although_etcd_wants_a_variable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    etcd = tmp_path / "etcd"
    etcd.write_text(ON_ARM)
    etcd.chmod(0o755)
    script = ["sh", "-euc", VERSION_OF + 'is_binary() { :; }; version_of "$0"']
    assert subprocess.check_output([*script, etcd]) == b"etcd Version: 3.4.45\n"
    assert subprocess.run([*script, "false"], check=False).returncode
    monkeypatch.setattr(local_binaries, "PROCESSOR", "arm64")
    assert local_binaries.version_of(etcd) == Version(3, 4, 45)


def refusals(version: str, settings: tuple[tuple[str, str], ...] = ()) -> list[str]:
    member = replace(plain(0), service=replace(plain(0).service, settings=settings))
    wanted = cluster(member, tls={"mode": TlsMode.OFF}, version=Version.parse(version))
    return [str(each.remedy) for each in SimulatedCluster(wanted).plan().refusals]


def test_a_member_that_would_not_start_is_refused_until_the_variable_is_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert not refusals("3.4.45")
    arm = replace(simulated_host.MACHINE, architecture="arm64")
    monkeypatch.setattr(simulated_host, "MACHINE", arm)
    (remedy,) = refusals("3.4.45")
    assert "{Environment: ETCD_UNSUPPORTED_ARCH=arm64}" in remedy
    assert not refusals("3.4.45", (("Environment", "ETCD_UNSUPPORTED_ARCH=arm64"),))
    assert not refusals("3.5.37")


def test_the_cluster_file_accepts_that_variable_and_no_other() -> None:
    text = """
name: a
etcd: {version: 3.4.45}
members: [{name: a, host: 192.0.2.1}]
hosts:
  service: {settings: {Environment: ETCD_UNSUPPORTED_ARCH=arm64}}
"""
    settings = load(text).spec.members[0].service.settings
    assert ("Environment", "ETCD_UNSUPPORTED_ARCH=arm64") in settings
    with pytest.raises(SpecError, match="writes Environment itself"):
        load(text.replace("arm64", "arm64 ETCD_NAME=b"))


def test_an_archive_that_was_never_published_is_not_asked_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv(automatic.ARCHIVE, raising=False)
    with pytest.raises(SpecError, match=r"s390x only from 3\.5\.0 on"):
        automatic.from_archive(Version(3, 4, 45), "s390x", Patience(left=0))
