"""`recover password`, and the commands that it prints for a cluster that somebody else runs."""

from __future__ import annotations

import os
import signal
import time

import pytest

from etcdpilot import Client
from etcdpilot.etcd.call_errors import Denied
from etcdpilot.hosts.processes import all_processes
from lab.support.etcd_versions import usual_line
from lab.support.extent import LONG, only_long
from lab.support.local.changing import Cluster
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from lab.support.waits import until
from tests.local.by_hand import as_printed

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]
USERS = """auth:
  roles: [{name: all, permissions: [{access: read, prefix: k}]}]
  users: [{name: web, roles: [all], login: password}]
"""


@pytest.fixture
def locked_out(tmp_path):
    made = []

    def begin(members, release=None):
        more = {"ETCDPILOT_ETCD": str(release.directory)} if release else {}
        cluster = Cluster.at(tmp_path, **more)
        made.append(cluster)
        cluster.begin_with(members, "--no-tls")
        cluster.file.write_text(cluster.file.read_text() + USERS)
        cluster.run("apply", "--yes")
        for name in ("root", "root.json"):
            (cluster.state / "passwords" / name).unlink()
        return cluster

    yield begin
    for cluster in made:
        cluster.destroy()


def client_of(cluster, user=None):
    password = (cluster.state / "passwords" / user).read_text().strip() if user else ""
    return Client(f"http://127.0.0.1:{cluster.ports[0][0]}", user=user, password=password)


def stand_ins(cluster):
    words = (" ".join(each.arguments) for each in all_processes())
    return [each for each in words if "etcdpilot-stand-in" in each and str(cluster.path) in each]


@pytest.mark.parametrize("release", usual_line(0), ids=str)
async def test_root_gets_a_new_password_and_everything_else_stays(locked_out, release):
    cluster = locked_out(3, release)
    before, identity = cluster.members(), (cluster.state / "identity.json").read_text()
    assert "etcdpilot recover password" in cluster.run("doctor", "-o", "json", code=1).out

    assert "passwords/root" in cluster.run("recover", "password", "--yes").out

    after = cluster.members()
    assert all(before[name] != after[name] for name in before)  # that ends the old root's watches
    assert (cluster.state / "identity.json").read_text() == identity
    for user in ("root", "web"):
        async with client_of(cluster, user) as client:
            assert await client.kv.get("kept")
    async with client_of(cluster) as client:
        with pytest.raises(Denied):
            await client.kv.get("kept")
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


@pytest.mark.parametrize("members", [1, 3] if LONG else [1])
def test_a_killed_recovery_leaves_no_stand_in_and_is_finished(locked_out, members):
    cluster = locked_out(members)
    running = cluster.begin("recover", "password", "--yes")
    deadline = time.monotonic() + 60
    while not stand_ins(cluster) and running.poll() is None and time.monotonic() < deadline:
        time.sleep(0.005)
    running.send_signal(signal.SIGKILL)
    running.communicate()
    until(lambda: not stand_ins(cluster), 60)

    cluster.run("recover", "password", "--yes")

    cluster.assert_healthy_and_unchanged(*(f"etcd-{each}" for each in range(members)))


def test_the_quorum_is_given_up_only_on_request(locked_out):
    cluster = locked_out(3)
    os.kill(cluster.members()["etcd-1"], signal.SIGKILL)
    data = cluster.state / "members/etcd-1/data"
    data.rename(data.with_name("lost"))
    until(lambda: "2 of 3" in cluster.run("status", code=None).out, 60)
    before = cluster.members()

    refused = cluster.run("recover", "password", "--yes", code=3).err
    assert "recover password --allow-interruption" in refused and cluster.members() == before

    cluster.run("recover", "password", "--allow-interruption", "--yes", code=None)
    cluster.run("member", "replace", "etcd-1", "--yes")
    assert "restart etcd-0, because that ends the watches" in cluster.run("apply", "--yes").out
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


def test_with_a_certificate_no_member_restarts_and_without_users_nothing_happens(tmp_path):
    cluster = Cluster.at(tmp_path)
    try:
        before = cluster.begin_with(1).members()
        assert "not enabled" in cluster.run("recover", "password", "--yes").out
        assert not (cluster.state / "passwords").exists()
        cluster.file.write_text(cluster.file.read_text() + USERS)
        cluster.run("apply", "--yes")
        (cluster.state / "passwords/root").write_text("chosen\n")
        cluster.run("recover", "password", "--yes")
        cluster.run("kv", "get", "kept", "--user", "root:chosen")
        assert cluster.members() == before
        cluster.assert_healthy_and_unchanged("etcd-0")
    finally:
        cluster.destroy()


@only_long
@pytest.mark.parametrize("binaries", usual_binaries(), ids=str)
async def test_the_printed_commands_set_a_password(binaries, tmp_path):
    folder = Folder.at(tmp_path)
    async with RawCluster(binaries, tmp_path / "raw", tls=False) as cluster:
        url = cluster.endpoints[0]
        async with Client(url, timeout=30) as client:
            await client.auth.add_user("root", "lost")
            await client.auth.add_role("root")
            await client.auth.grant_role("root", "root")
            await client.auth.enable()
        advice = folder.run("doctor", "--endpoints", url, "--user", "root:x", "-o", "json", code=1)
        _, command = advice.document["findings"][0]["commands"]  # the first one only logs in
        steps = folder.run(*command["argv"][1:], code=3).err
        steps = steps.replace("user passwd root", "user passwd root --interactive=false")

        said = await as_printed(steps, cluster.members["a"], cluster, stdin="new\n")

        assert "Password updated" in said, said
        async with Client(cluster.endpoints[1], user="root", password="new", timeout=30) as client:
            assert [
                x.client_urls for x in (await client.cluster.list()).members if x.name == "a"
            ] == [(url,)]
