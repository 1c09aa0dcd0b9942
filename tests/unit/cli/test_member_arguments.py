"""The `member` commands accept members and addresses in the form that etcdctl uses."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import IDENTITY, Identity
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.members.member_edits import host_and_port, name_of
from tests.support.states import writing

FILE = """\
name: prod
etcd: {version: 3.5.37, source: {directory: /opt/etcd}}
hosts: {ssh: {port: 1}}
members: [{name: etcd-0, host: 127.0.0.10}, {name: etcd-1, host: 127.0.0.11}]
"""


@pytest.fixture
def chosen(tmp_path: Path) -> Cluster:
    (tmp_path / "cluster.yaml").write_text(FILE)
    found = select_cluster(str(tmp_path / "cluster.yaml"), None)
    ids = (("etcd-0", "0bcd272f5fd7a1f2"), ("etcd-1", "a8266ecf031671f3"))
    writing(StateFolder(found.state)).write(
        IDENTITY, Identity("prod", "token", "ae7fba914a0a6413", ids, True)
    )
    return found


@pytest.mark.parametrize(
    ("given", "name"),
    [
        ("a8266ecf031671f3", "etcd-1"),
        ("bcd272f5fd7a1f2", "etcd-0"),
        ("etcd-0", "etcd-0"),
        ("other", "other"),
    ],
)
def test_a_member_can_be_named_by_its_id(chosen: Cluster, given: str, name: str) -> None:
    assert name_of(given, chosen) == name


def test_a_host_can_be_given_as_a_peer_url() -> None:
    assert host_and_port("https://192.0.2.13:2380") == ("192.0.2.13", 2380)
    assert host_and_port("192.0.2.13") == ("192.0.2.13", None)


def test_another_peer_port_is_refused_with_the_setting_for_the_cluster_file(
    chosen: Cluster,
) -> None:
    words = [
        "-f",
        str(chosen.file),
        "member",
        "update",
        "a8266ecf031671f3",
        "http://192.0.2.99:2390",
    ]
    error = CliRunner().invoke(main, words).exception
    assert "`peer-port: 2390` for etcd-1" in getattr(error, "remedy", "")
