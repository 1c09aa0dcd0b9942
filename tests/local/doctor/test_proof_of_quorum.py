"""What proves that a quorum serves, with real etcd."""

import asyncio
import subprocess

import grpc
import pytest

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.observing.members.member_status import read_a_key
from lab.support.extent import only_long
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from tests.local.doctor.endpoint_commands import ETCD, STEADY, healthy, run, until

pytestmark = [pytest.mark.local, pytest.mark.timeout(240), pytest.mark.asyncio]


async def etcdctl(member, *words, binaries=ETCD):
    command = [binaries.etcdctl, "--endpoints", member.client_url, "--command-timeout=30s", *words]
    await asyncio.to_thread(subprocess.run, command, env={}, check=True, capture_output=True)


async def proves_quorum(url, **login):
    endpoint = Endpoint.parse(url)
    connection = ClusterConnection({"a": endpoint}, None, **login)
    try:
        await read_a_key(connection.client().at(endpoint), 3.0)
    except ClusterFailed:
        return False
    finally:
        await connection.close()
    return True


async def test_a_learner_is_healthy_only_while_its_voter_serves(folder, tmp_path):
    async with RawCluster(ETCD, tmp_path / "etcd", members=1, tls=False) as cluster:
        voter, learner = cluster.members["a"], cluster.new_member("b")
        await etcdctl(voter, "member", "add", "b", "--learner", "--peer-urls", learner.peer_url)
        learner.start(cluster.initial_cluster, "existing")
        selection = ("--endpoints", learner.client_url)
        await until(folder, ("doctor", *selection), lambda x: len(x["client_paths"]) == 2)

        voter.kill()
        commands = (("doctor",), ("repair", "--yes"))
        ended = await asyncio.gather(*(run(folder, *x, *selection, code=1) for x in commands))
        assert "CLU-003" in ended[0].out and not any("✓" in each.out for each in ended)


@only_long
@pytest.mark.parametrize("binaries", usual_binaries(), ids=str)
async def test_etcd_denies_a_read_only_while_a_quorum_serves(tmp_path, binaries):
    logins = ({}, {"user": "nobody", "password": "x"}, {"user": "nobody", "password": "wrong"})
    async with RawCluster(binaries, tmp_path, members=2, tls=False) as cluster:
        asked, other = cluster.members.values()
        for words in ("user add root:x", "user add nobody:x", "user grant-role root root"):
            await etcdctl(asked, *words.split(), binaries=binaries)
        await etcdctl(asked, "auth", "enable", binaries=binaries)
        assert all(await asyncio.gather(*(proves_quorum(asked.client_url, **x) for x in logins)))
        other.pause()
        assert not any(
            await asyncio.gather(*(proves_quorum(asked.client_url, **x) for x in logins))
        )


async def test_the_denial_of_a_load_balancer_proves_nothing():
    async def deny(_, context):
        await context.abort(grpc.StatusCode.PERMISSION_DENIED, "RBAC: access denied")

    handlers = {"Range": grpc.unary_unary_rpc_method_handler(deny)}
    server = grpc.aio.server(
        handlers=[grpc.method_handlers_generic_handler("etcdserverpb.KV", handlers)]
    )
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        assert not await proves_quorum(f"http://127.0.0.1:{port}")
    finally:
        await server.stop(None)


@only_long
async def test_an_election_is_waited_for(folder, tmp_path):
    slow = (*STEADY[:3], "5000")
    async with RawCluster(ETCD, tmp_path / "etcd", tls=False, extra=slow) as cluster:
        selection = ("--endpoints", ",".join(cluster.endpoints))
        cluster.members[(await healthy(folder, *selection))["cluster"]["leader"]].kill()
        commands = (("doctor",), ("status",), ("doctor", "--deep"))
        ended = await asyncio.gather(*(run(folder, *x, *selection, code=1) for x in commands))
        assert all("2 of 3 voters answer" in each.out for each in ended)
