"""The first start of a cluster with discovery is interrupted. Running `apply` again must finish it.

etcd writes its log only after all members have registered. If a member dies before that, it is
registered under the token, but has no data: each further start ends with the error `duplicate id`.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
from pathlib import Path

import pytest

from etcdpilot.libs.identifiers import as_hex, member_id
from lab.support.etcd_versions import Etcd, every_line, usual_lines
from lab.support.extent import LONG, only_long
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import free_ports
from lab.support.waits import until
from tests.local.discovery.clusters import (
    apply,
    require_formed,
    require_restart_without_discovery,
    write_cluster,
)
from tests.local.discovery.discovery_etcd import V2, DiscoveryEtcd, require_predicted_ids
from tests.local.discovery.service import Service, ask, value_of
from tests.local.empty_wal import remove_wal_entries

pytestmark = pytest.mark.local


def peer_urls(folder: Folder) -> dict[str, str]:
    rows = folder.run("-o", "json", "status", code=None).document["members"]
    return {row["name"]: row["peer_urls"][0] for row in rows}


def noted_token(folder: Folder) -> str:
    return str(json.loads((folder.path / ".etcdpilot/dev/bootstrap.json").read_text())["url"])


def register(service: Service, token: str, name: str, url: str) -> None:
    """Register a member that was interrupted right after its request: the service has stored the
    registration, but the member has no data."""
    target = f"{token.removeprefix(service.url)}/{as_hex(member_id((url,), token))}?prevExist=false"
    assert asyncio.run(ask(service.port, "PUT", target, value_of(name, url))).status == 201


@pytest.mark.parametrize("etcd", V2 if LONG else V2[:1], ids=str)
@pytest.mark.parametrize("whose", ["made by apply", "of the file"] if LONG else ["of the file"])
def test_a_member_that_was_cut_off_after_its_registration_is_in_the_cluster_after_the_next_apply(
    folder: Folder, service: Service, etcd: Etcd, whose: str
):
    url = service.url
    if whose == "of the file":
        url = folder.run("discovery", "new", "--url", service.url).out.strip()
    write_cluster(folder, etcd, f"{{discovery: {{url: {url}}}}}")
    folder.run("plan", "--out", "plan.json")
    token = noted_token(folder)
    register(service, token, "etcd-1", peer_urls(folder)["etcd-1"])
    said = apply(folder).out
    assert "etcd-1 registered with the discovery service" in said
    require_formed(folder)
    require_predicted_ids(folder, token)
    service.end()
    require_restart_without_discovery(folder)


@only_long
@pytest.mark.parametrize("etcd", V2 if LONG else V2[:1], ids=str)
@pytest.mark.parametrize(
    "left", ["nothing", "a data directory", "a log without an entry"] if LONG else ["nothing"]
)
def test_members_that_die_while_they_wait_for_the_last_one_form_their_cluster_with_the_next_apply(
    folder: Folder, service: Service, etcd: Etcd, left: str
):
    """`apply` and the members are killed after two of them have registered. What remains in the
    data directories (`left`) contains no log entries."""
    write_cluster(folder, etcd, f"{{discovery: {{url: {service.url}}}}}")
    folder.run("plan", "--out", "plan.json")
    token = noted_token(folder)
    applying = folder.begin("apply", "--yes")
    until(lambda: len(registered(service, token)) >= 2, what="two members have registered")
    applying.kill()
    applying.wait()
    for pid in folder.members().values():
        os.kill(pid, signal.SIGKILL)
    until(lambda: not folder.members(), what="all members exit")
    # All three members may have registered just before the kill, and have written a log.
    for path in (folder.path / "members").glob("*/data"):
        match left:
            case "nothing":
                shutil.rmtree(path)
            case "a data directory":
                shutil.rmtree(path / "member" / "wal", ignore_errors=True)
            case _:
                remove_wal_entries(path)
    apply(folder)
    require_formed(folder)
    require_predicted_ids(folder, token)


def registered(service: Service, token: str) -> list[str]:
    said = asyncio.run(ask(service.port, "GET", token.removeprefix(service.url)))
    return [node["value"] for node in said.document["node"].get("nodes", [])]


@pytest.fixture
def lost(folder: Folder, service: Service) -> str:
    """Start three members while the discovery service is stopped, so that they wait for it. Returns
    the token in their cluster file."""
    first = folder.run("discovery", "new", "--url", service.url).out.strip()
    write_cluster(folder, V2[0], f"{{discovery: {{url: {first}}}}}")
    folder.run("plan", "--out", "plan.json")
    service.end()
    applying = folder.begin("apply", "--yes")
    until(lambda: len(folder.members()) == 3, what="all members wait for the service")
    applying.kill()
    applying.wait()
    return first


@only_long
def test_members_that_wait_under_a_token_are_stopped_when_the_file_names_another(
    folder: Folder, lost: str, tmp_path: Path
):
    (tmp_path / "another").mkdir()
    another = Service(tmp_path / "another", free_ports(1)[0]).start()
    try:
        second = folder.run("discovery", "new", "--url", another.url).out.strip()
        name_token(folder, lost, second)
        assert "stop etcd-0, etcd-1 and etcd-2" in apply(folder).out
        require_formed(folder)
        require_predicted_ids(folder, second)
    finally:
        another.end()


def test_a_cluster_that_formed_under_the_earlier_token_is_not_taken_for_that_of_another(
    folder: Folder, lost: str, service: Service
):
    service.start()
    until(lambda: len(registered(service, lost)) == 3, what="all members register")
    until(
        lambda: "3 of 3 voters answer" in folder.run("status", code=None).out,
        what="the members form a cluster while no command runs",
    )
    assert "has no record of their cluster" in folder.run("status", code=1).out
    second = folder.run("discovery", "new", "--url", service.url).out.strip()
    name_token(folder, lost, second)
    said = apply(folder, code=3).err
    assert "or another token" in said and "Write the old ones in the cluster file again" in said
    name_token(folder, second, lost)
    before = folder.members()
    assert "stop " not in apply(folder).out
    assert folder.members() == before
    require_formed(folder)
    require_predicted_ids(folder, lost)


def name_token(folder: Folder, old: str, new: str) -> None:
    path = folder.path / "cluster.yaml"
    path.write_text(path.read_text().replace(old, new))


@pytest.mark.parametrize("etcd", usual_lines() if LONG else every_line()[-1:], ids=str)
def test_an_interrupted_registration_of_the_v3_protocol_is_continued(folder: Folder, etcd: Etcd):
    keeper = DiscoveryEtcd(every_line()[-1], folder.path)
    try:
        write_cluster(folder, etcd, f"{{discovery: {{endpoints: ['{keeper.url}']}}}}")
        folder.run("plan", "--out", "plan.json")
        token = json.loads((folder.path / ".etcdpilot/dev/bootstrap.json").read_text())["token"]
        url = peer_urls(folder)["etcd-2"]
        key = f"/_etcd/registry/{token}/members/{as_hex(member_id((url,), token))}"
        keeper.ctl("put", key, f"etcd-2={url}")
        apply(folder)
        require_formed(folder)
        require_predicted_ids(folder, token)
    finally:
        keeper.end()
