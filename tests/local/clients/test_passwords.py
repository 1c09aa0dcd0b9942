"""A cluster with users and without TLS, to which etcdpilot logs in with the password of root."""

from __future__ import annotations

import asyncio

import pytest

from etcdpilot import Client
from lab.support.etcd_versions import usual_lines
from lab.support.extent import only_long
from lab.support.local.changing import KILLED, Cluster
from lab.support.waits import async_until

pytestmark = pytest.mark.local


@pytest.fixture(params=usual_lines(), ids=str)
def cluster(tmp_path, request):
    made = Cluster.at(tmp_path, ETCDPILOT_ETCD=str(request.param.directory))
    made.begin_with(1, "--no-tls")
    made.file.write_text(made.file.read_text() + "auth: {enabled: true}\n")
    made.run("apply", "--yes")
    yield made
    made.destroy()


def password_file(cluster):
    return cluster.state / "passwords" / "root"


def as_root(cluster):
    password = password_file(cluster).read_text().rstrip("\n")
    url = f"http://127.0.0.1:{cluster.ports[0][0]}"
    return Client(url, user="root", password=password, timeout=20)


async def test_tokens_from_before_a_restore_are_replaced(cluster):
    """Their raft index is one that the restored cluster does not reach."""
    async with as_root(cluster) as writer:
        await asyncio.gather(*(writer.kv.put(f"k{number}", "v") for number in range(200)))
    cluster.run("backup", "save")
    async with (
        as_root(cluster) as idle,
        as_root(cluster) as watcher,
        watcher.mirror("after") as seen,
    ):
        await idle.kv.get("kept")
        await asyncio.to_thread(cluster.run, "restore", "latest", "--yes")
        await idle.kv.put("after", "v")
        await async_until(lambda: len(seen) == 1)


async def assert_root_has_its_password(cluster):
    async with as_root(cluster) as client:
        assert await client.kv.get("kept")
    cluster.assert_healthy_and_unchanged("etcd-0")


@only_long
async def test_the_password_of_root_is_changed_in_its_file(cluster):
    cluster.run("backup", "save")
    password_file(cluster).write_text("second \n")
    cluster.run("status")
    cluster.run("ctl", "--", "get", "kept")
    assert cluster.run_and_kill("after:1", "apply", "--yes").code == KILLED
    password_file(cluster).write_text("third\r\n")
    cluster.run("apply", "--yes")
    await assert_root_has_its_password(cluster)

    cluster.run("restore", "latest", "--yes")  # the backup has the first password
    await assert_root_has_its_password(cluster)


@only_long
async def test_a_refused_login_is_not_a_lost_quorum(cluster):
    file, pid = password_file(cluster), cluster.members()
    right = file.read_text()
    file.with_suffix(".json").unlink()  # as in the state directories of earlier releases
    file.write_text("wrong\n")
    for command in ("status", "doctor", "apply --yes", "up", "backup save", "recover quorum --yes"):
        ended = cluster.run(*command.split(), code=None)
        said = " ".join((ended.out + ended.err).split())
        assert ended.code and "no quorum" not in said and "start etcd-0" not in said, said
        assert command.startswith("recover") or "passwords/root" in said, said
    assert "recover password" in cluster.run("repair", "--yes", code=3).err
    assert cluster.members() == pid
    cluster.run("down", "--yes")
    assert "passwords/root" in cluster.run("up", code=6).err

    for password in (right, "new\n"):  # as the advice says
        file.write_text(password)
        cluster.run("apply", "--yes")
    await assert_root_has_its_password(cluster)
