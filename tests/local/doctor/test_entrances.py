"""Clusters that are reached through a load balancer, a proxy, a gateway or a forwarded port. The
client URLs that their members advertise are closed ports."""

import asyncio
import itertools
import shlex
import subprocess
from contextlib import asynccontextmanager, contextmanager, suppress

import pytest
import pytest_asyncio

from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import RawCluster, free_ports, kill_with_parent
from tests.local.doctor.endpoint_commands import ETCD, STEADY, findings, healthy, run, until

pytestmark = [pytest.mark.local, pytest.mark.timeout(180), pytest.mark.asyncio(loop_scope="module")]


def hidden_cluster(path, *, tls=False):
    cluster = RawCluster(ETCD, path / "etcd", tls=tls)
    for member, port in zip(cluster.members.values(), free_ports(3), strict=True):
        member.extra = (*STEADY, "--advertise-client-urls", f"{member.scheme}://127.0.0.1:{port}")
    return cluster


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    path = tmp_path_factory.mktemp("hidden")
    async with hidden_cluster(path) as made:
        for url in made.endpoints:
            await healthy(Folder.at(path), "--endpoints", url)
        yield made


async def assert_no_error(folder, *selection):
    status = await healthy(folder, *selection)
    assert status["cluster"]["quorum"]["holds"] and status["cluster"]["leader"]
    assert not any(row["errors"] or row["state"] == "down" for row in status["members"])
    found = await findings(folder, *selection)
    assert [each for each in found if each["severity"] != "info"] == []
    assert not [command for each in found for command in each["commands"]]
    return status, " ".join(each["what"] for each in found)


@asynccontextmanager
async def balancer(*members):
    """Takes the members in turn. With one, it is a forwarded port."""
    ports = itertools.cycle(each.client_port for each in members)

    async def copy(reader, writer):
        with suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        writer.close()

    async def forward(reader, writer):
        try:
            there, back = await asyncio.open_connection("127.0.0.1", next(ports))
        except OSError:
            writer.close()
        else:
            await asyncio.gather(copy(reader, back), copy(there, writer))

    async with await asyncio.start_server(forward, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        yield "--endpoints", f"{members[0].scheme}://127.0.0.1:{port}"


@contextmanager
def in_front(kind, cluster):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    targets = ",".join(url.removeprefix("http://") for url in cluster.endpoints)
    words = [kind, "start", "--endpoints", targets, "--listen-addr", address]
    if kind == "grpc-proxy":
        words += ["--advertise-client-url", address, "--data-dir", str(cluster.folder / "proxy")]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([*kill_with_parent(), ETCD.etcd, *words], **quiet) as process:
        try:
            yield "--endpoints", f"http://{address}"
        finally:
            process.kill()


def kinds(status):
    return [each["kind"] for each in status["cluster"]["entrances"]]


async def test_a_cluster_behind_a_load_balancer_is_healthy(cluster, folder):
    async with balancer(*cluster.members.values()) as through:
        status, said = await assert_no_error(folder, *through)
        deep = (await run(folder, "doctor", "--deep", "-o", "json", *through)).document
        top = (await run(folder, "top", "-o", "json", *through)).document
        await run(folder, "backup", "save", "through.db", *through)
    assert kinds(status) == ["balancer"] and "load balancer" in said
    assert [(row["state"], row["version"]) for row in status["members"]] == [
        ("voting", ETCD.version)
    ] * 3
    assert deep["unchecked"] and deep["health"]["questions"]["data"]["answer"] != "yes"
    assert sorted(each["state"] for each in top["members"]) == ["leader", "voting", "voting"]


async def test_a_cluster_behind_a_gateway_is_healthy(cluster, folder):
    with in_front("gateway", cluster) as through:
        status, said = await assert_no_error(folder, *through)
    assert kinds(status) == ["balancer"] and "gateway" in said


async def test_a_proxy_is_not_taken_for_a_member(cluster, folder):
    with in_front("grpc-proxy", cluster) as through:
        status, said = await assert_no_error(folder, *through)
        refused = await run(folder, "defrag", "--yes", *through, code=3)
        await run(folder, "doctor", "--deep", *through)
        await run(folder, "backup", "save", "through.db", *through)
    assert kinds(status) == ["proxy"] and "gRPC proxy" in said
    assert len(status["members"]) == 3 and not status["cluster"]["quorum"]["is_listed"]
    assert "gRPC proxy" in refused.out + refused.err


async def test_through_a_forwarded_port_the_others_are_unreachable_and_work(cluster, folder):
    async with balancer(cluster.members["b"]) as through:
        status, said = await assert_no_error(folder, *through)
        await run(folder, "backup", "save", "through.db", *through)
    assert kinds(status) == ["forwarded"] and "forwarded port" in said
    assert [(row["state"], row["works"]) for row in status["members"]] == [
        ("unreachable", True),
        ("voting", True),
        ("unreachable", True),
    ]
    assert status["cluster"]["tolerance"] == 1


@pytest.mark.parametrize("behind", ["abc", "a"])
@pytest.mark.parametrize("command", ["defrag", "member remove c", "member replace c"])
async def test_changes_that_need_each_member_are_refused_for_that_reason(
    cluster, folder, behind, command
):
    async with balancer(*(cluster.members[name] for name in behind)) as through:
        refused = await run(folder, *command.split(), "--yes", *through, code=3)
    said = " ".join((refused.out + refused.err).split())
    assert "cannot be reached directly" in said and "The cluster has a quorum" in said
    assert not any(word in said for word in ("no quorum", " down", "restore"))


async def test_a_failure_is_found_through_each_entrance_and_its_remedy_works(tmp_path, folder):
    async with hidden_cluster(tmp_path) as cluster:
        a, _, c = cluster.members.values()
        await healthy(folder, "--endpoints", c.client_url)
        async with balancer(a) as forwarded, balancer(*cluster.members.values()) as balanced:
            await until(folder, ("status", *forwarded), lambda x: x["members"][2]["works"])
            c.kill()
            for through in (forwarded, balanced):
                status = await until(
                    folder,
                    ("status", *through),
                    lambda x: (
                        x["cluster"]["quorum"]["holds"] and x["members"][2]["state"] == "down"
                    ),
                )
                assert status["cluster"]["tolerance"] == 0 and not status["cluster"]["healthy"]
                first = (await findings(folder, *through))[0]
                assert (first["rule"], first["where"]) == ("CLU-004", "c")
            remedy = (*shlex.split(first["remedy"].partition("etcdpilot ")[2]), "--yes")
            # On a busy machine, one look through the balancer can miss that c is down.
            if "cannot be reached directly" in (await run(folder, *remedy, code=None)).err:
                await run(folder, *remedy)
            assert len((await healthy(folder, *balanced))["members"]) == 2


async def test_with_tls_and_passwords_a_balanced_cluster_is_healthy(tmp_path):
    async with hidden_cluster(tmp_path, tls=True) as cluster:
        files = {"CACERT": "ca.pem", "CERT": "client.pem", "KEY": "client-key.pem"}
        given = {f"ETCDCTL_{name}": str(cluster.folder / file) for name, file in files.items()}
        folder, direct = Folder.at(tmp_path, **given), ("--endpoints", cluster.endpoints[0])
        await healthy(folder, *direct)
        for words in ("user add root:secret", "auth enable"):
            command = [ETCD.etcdctl, *direct, "--command-timeout=30s", *words.split()]
            await asyncio.to_thread(subprocess.run, command, env=given, check=True)
        async with balancer(*cluster.members.values()) as through:
            status, _ = await assert_no_error(folder, *through, "--user", "root:secret")
    assert kinds(status) == ["balancer"]


async def test_a_cluster_on_ipv6_is_healthy_from_one_endpoint(tmp_path, folder):
    cluster = RawCluster(ETCD, tmp_path / "etcd", tls=False)
    peers = ",".join(f"{x.name}=http://[::1]:{x.peer_port}" for x in cluster.members.values())
    try:
        for member in cluster.members.values():
            client, peer = (f"http://[::1]:{x}" for x in (member.client_port, member.peer_port))
            urls = [f"--{x}-client-urls={client}" for x in ("listen", "advertise")]
            urls += [f"--{x}-peer-urls={peer}" for x in ("listen", "initial-advertise")]
            member.start(peers, "new", *urls, *STEADY)
        await until(
            folder,
            ("status", "--endpoints", client),
            lambda found: {row["state"] for row in found["members"]} == {"voting"},
        )
        status, _ = await assert_no_error(folder, "--endpoints", client)
    finally:
        cluster.destroy()
    assert kinds(status) == []


async def test_another_etcd_with_the_same_ids_is_not_taken_for_the_given_one(tmp_path, folder):
    """As two containers with etcd's defaults: the second advertises the address of the first."""
    first, second = (RawCluster(ETCD, tmp_path / x, members=1, tls=False) for x in "12")
    other, wanted = first.members["a"], second.members["a"]
    same = (
        f"--advertise-client-urls={other.client_url}",
        f"--initial-advertise-peer-urls={other.peer_url}",
    )
    try:
        first.start()
        idle = await healthy(folder, "--endpoints", other.client_url)
        wanted.start(first.initial_cluster, "new", *same)
        given = ("--endpoints", wanted.client_url)
        await healthy(folder, *given)
        await run(folder, "kv", "put", "key", "value", *given)
        status = await healthy(folder, *given)
        async with balancer(other) as through:
            alias = await healthy(folder, *through)
    finally:
        first.destroy()
        second.destroy()
    assert status["cluster"]["id"] == idle["cluster"]["id"]
    assert (idle["cluster"]["revision"], status["cluster"]["revision"]) == (1, 2)
    assert kinds(status) == ["forwarded"] and kinds(alias) == []
