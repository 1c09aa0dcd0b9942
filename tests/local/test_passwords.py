"""A cluster with users and without TLS, to which etcdpilot logs in with the password of root."""

from __future__ import annotations

import asyncio

import pytest

from etcdpilot import Client
from lab.probes import async_until
from tests.etcd_versions import usual_lines
from tests.local.changing import Cluster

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
