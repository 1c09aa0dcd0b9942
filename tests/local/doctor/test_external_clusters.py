"""Commands on clusters that were started by hand: plain etcd processes with flags, with TLS, and
with etcd's own users."""

from __future__ import annotations

import asyncio
import itertools
import json
import re
import shutil
import signal
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import pytest
import pytest_asyncio

from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.model.etcd.answers import Access
from etcdpilot.observing.members.external_endpoints import find_cluster
from etcdpilot.workflows.change.key_lock import KEY
from lab.support.crash_injection import WITH_CRASH
from lab.support.extent import LONG
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import RawCluster, found_binaries, usual_binaries

pytestmark = [pytest.mark.local, pytest.mark.timeout(120), pytest.mark.asyncio(loop_scope="module")]
CLIENT = ("client", "client-key")
CHOSEN = found_binaries() if LONG else usual_binaries()[-1:]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=CHOSEN, ids=str)
async def cluster(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[RawCluster]:
    async with RawCluster(request.param, tmp_path_factory.mktemp("raw") / "etcd") as made:
        yield made


@pytest.fixture
def here(tmp_path: Path, cluster: RawCluster) -> Folder:
    """A folder without a cluster file; etcdctl's variables name the certificates."""
    files = {"CACERT": "ca.pem", "CERT": "client.pem", "KEY": "client-key.pem"}
    said = {f"ETCDCTL_{name}": str(cluster.folder / file) for name, file in files.items()}
    return Folder.at(tmp_path, **said)


def client(cluster: RawCluster) -> CoreClient:
    assert cluster.pki is not None
    certificate, key = ((cluster.folder / f"{name}.pem").read_bytes() for name in CLIENT)
    tls = Tls(cluster.pki.authority, certificate, key)
    return CoreClient(cluster.endpoints, tls, timeout=30)


async def test_commands_take_the_options_or_the_variables_of_etcdctl(
    cluster: RawCluster, here: Folder
) -> None:
    one = ("--endpoints", cluster.endpoints[1])
    members = here.run("member", "list", "-o", "json", *one).document
    assert [each["name"] for each in members] == ["a", "b", "c"]
    variables = {"ETCDCTL_ENDPOINTS": ",".join(cluster.endpoints)}
    assert "3 of 3 voters answer" in here.run("status", env=variables).out
    here.check_health(*one)
    here.run("backup", "save", "here.db", *one)
    assert "intact" in here.run("backup", "verify", "here.db").out
    assert "127.0.0.1" in here.run("pki", "status", *one).out
    assert f"ETCDCTL_ENDPOINTS={one[1]}" in here.run("env", *one).out


async def test_defragmenting_and_freeing_space_work_without_a_cluster_file(
    cluster: RawCluster, here: Folder
) -> None:
    one = ("--endpoints", cluster.endpoints[0])
    defragmented = here.run("defrag", "--all", "--yes", *one).out
    assert all(f"defragment {name}" in defragmented for name in "abc")
    assert "accepts writes" in here.run("recover", "nospace", "--yes", *one).out
    assert "Nothing to do" in here.run("defrag", *one).out


async def test_a_second_command_is_told_who_is_changing_the_cluster(
    cluster: RawCluster, here: Folder
) -> None:
    one = ("--endpoints", cluster.endpoints[0])
    async with client(cluster) as etcd:
        lease = await etcd.leases.grant(30)
        other = json.dumps(
            {"owner": "defrag, process 7 of ann on there", "step": "1/3 defragment a"}
        )
        await etcd.kv.put(KEY, other, lease=lease.id)
        refused = here.run("defrag", "--all", "--yes", *one, code=3).err
        assert "process 7 of ann" in refused and "step 1/3 'defragment a'" in refused
        await etcd.leases.revoke(lease.id)
        here.run("defrag", "--member", "a", "--all", "--yes", *one)
        assert await etcd.kv.get(KEY) is None


async def test_with_users_the_missing_permission_is_named(
    cluster: RawCluster, here: Folder
) -> None:
    one = ("--endpoints", cluster.endpoints[0])
    async with client(cluster) as etcd:
        for user, password in (("root", None), ("ann", "pw")):
            await etcd.auth.add_user(user, password)
        await etcd.auth.add_role("app")
        await etcd.auth.permit("app", Access.READWRITE, "/app/", prefix=True)
        await etcd.auth.grant_role("ann", "app")
        await etcd.auth.grant_role("root", "root")
        await etcd.auth.enable()
        try:
            assert "healthy" in here.run("status", *one).out
            here.run("defrag", "--all", "--yes", *one)
            ann = (*one, "--user", "ann:pw")
            assert "role root" in here.run("defrag", "--all", "--yes", *ann, code=None).err
        finally:
            await etcd.auth.disable()


async def test_a_member_joins_with_the_options_that_are_printed(
    cluster: RawCluster, here: Folder
) -> None:
    """The second run of the same command promotes it to a voter."""
    new = cluster.new_member("d")
    add = ("member", "add", "d", new.peer_url, "--yes", "--endpoints", cluster.endpoints[0])
    printed = here.run(*add).out
    options = dict(re.findall(r"^    --([a-z-]+)=(\S+)$", printed, re.MULTILINE))
    assert options["initial-advertise-peer-urls"] == new.peer_url
    new.start(options["initial-cluster"], options["initial-cluster-state"])
    await new.up()
    joined = here.run(*add)
    while "voters answer" not in joined.out:  # a new member publishes its name a little later
        joined = here.run(*add)
    assert "4 of 4 voters answer" in joined.out
    left = here.run("member", "remove", "d", "--yes", "--endpoints", cluster.endpoints[0]).out
    assert "3 of 3 voters answer" in left and new.client_url not in left.splitlines()[-1]
    new.kill()
    del cluster.members["d"]


async def test_an_interrupted_replacement_is_finished_by_the_same_command(
    cluster: RawCluster, here: Folder
) -> None:
    """The command is killed after it removed the old member, and before it added the new one."""
    lost = cluster.members["c"]
    lost.kill()
    command = ("member", "replace", "c", "--yes", "--endpoints", cluster.endpoints[0])
    cut = here.begin_python(*WITH_CRASH, "before:2", *command)
    cut.communicate()
    assert cut.returncode == -signal.SIGKILL
    async with client(cluster) as etcd:
        assert len((await etcd.cluster.list()).members) == 2
        await etcd.kv.delete(KEY)  # the lock of the killed command, which would expire within 30 s
    printed = here.run(*command).out
    options = dict(re.findall(r"^    --([a-z-]+)=(\S+)$", printed, re.MULTILINE))
    assert options["initial-advertise-peer-urls"] == lost.peer_url
    shutil.rmtree(cluster.folder / "c.etcd")
    lost.start(options["initial-cluster"], options["initial-cluster-state"])
    await lost.up()
    while "3 of 3 voters answer" not in here.run(*command, code=None).out:
        pass


async def test_behind_a_load_balancer_each_member_is_asked_by_itself(cluster: RawCluster) -> None:
    """Each connection through it reaches another member."""
    ports = itertools.cycle(member.client_port for member in cluster.members.values())

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        there, back = await asyncio.open_connection("127.0.0.1", next(ports))
        await asyncio.gather(copy(reader, back), copy(there, writer))

    async with await asyncio.start_server(forward, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        own = [(cluster.folder / f"{name}.pem").read_bytes() for name in ("ca", *CLIENT)]
        connection = ClusterConnection({"given": f"https://127.0.0.1:{port}"}, TlsCredentials(*own))
        try:
            found = await find_cluster(connection)
        finally:
            await connection.close()
    assert {name: str(each) for name, each in found.endpoints.items()} == {
        name: member.client_url for name, member in cluster.members.items()
    }


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
    writer.close()
