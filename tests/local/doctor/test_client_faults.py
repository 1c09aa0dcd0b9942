"""`doctor` finds what real clients do to a real etcd. Its advice is run as printed."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import asynccontextmanager

import grpc
import pytest

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.txn import Put
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.selection import Selection
from etcdpilot.observing.keys.key_scan import all_pages
from lab.generators.doctor.real_faults import client_of, settled
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from lab.support.waits import until
from tests.local.advice import in_shell
from tests.support.diagnoses import diagnose_endpoints
from tests.unit.libs.stored_objects import pod

pytestmark = pytest.mark.local
needs_ss = pytest.mark.skipif(not shutil.which("ss"), reason="needs ss of iproute2")


@pytest.fixture
async def etcd(tmp_path):
    """A client of one member, and its URL."""
    cluster = RawCluster(usual_binaries()[-1], tmp_path / "etcd", members=1, tls=False)
    async with cluster, client_of(cluster) as client:
        await settled(client)
        yield client, cluster.endpoints[0]


def findings(folder, url, rule, *options):
    found = folder.run("doctor", "--endpoints", url, "-o", "json", *options, code=None).document
    return [each for each in found["findings"] if each["rule"] == rule]


def lines_of(finding):
    return [each["line"] for each in finding["commands"]]


@asynccontextmanager
async def watchers(url, count):
    """On one stream that is read only until they exist. Its window stays small."""
    options = (("grpc.http2.bdp_probe", 0), ("grpc.enable_http_proxy", 0))
    async with grpc.aio.insecure_channel(url.removeprefix("http://"), options) as channel:
        stream = channel.stream_stream("/etcdserverpb.Watch/Watch")()
        request = pb.WatchRequest(create={"key": b"k"}).SerializeToString()

        async def read():
            for _ in range(count):
                await stream.read()

        reading = asyncio.create_task(read())
        for _ in range(count):
            await stream.write(request)
        await reading
        yield


@needs_ss
async def test_leaked_watchers_are_counted_and_end_with_their_client(etcd, folder, monkeypatch):
    monkeypatch.setattr("etcdpilot.diagnosing.client_side.client_load_rules.MANY_WATCHERS", 500)
    _, url = etcd

    async def leaks():
        diagnosis = await diagnose_endpoints(ClientConfig((url,)))
        return [each for each in diagnosis.findings if each.rule == "CONS-007"]

    async with watchers(url, 500):
        (found,) = await leaks()
        assert "500 watchers on 1 stream" in found.what
        connections, top = (each.line(Selection(endpoints=url)) for each in found.remedy.commands)
        assert "bytes_received" in in_shell(folder, connections)
        assert "Watchers: 50" in in_shell(folder, top)
    async with asyncio.timeout(60):
        while await leaks():
            await asyncio.sleep(0.1)


@needs_ss
async def test_a_watcher_that_does_not_read_is_reported(etcd, folder):
    client, url = etcd
    async with watchers(url, 10):
        assert not findings(folder, url, "CONS-008")
        for _ in range(300):
            await client.kv.put("k", "v" * 10_000)
        (found,) = findings(folder, url, "CONS-008")
        assert "bytes_sent" in in_shell(folder, lines_of(found)[0])
    until(lambda: not findings(folder, url, "CONS-008"))


async def test_leases_without_keys_are_counted(etcd, folder):
    client, url = etcd
    for _ in range(51):
        leases = await asyncio.gather(*(client.leases.grant(3600) for _ in range(100)))
    await client.kv.txn(then=[Put(f"/held/{each.id}", "", each) for each in leases])
    (found,) = findings(folder, url, "CONS-009")
    said = " ".join(in_shell(folder, lines_of(found)[0]).split())
    assert "5000 of 5100 leases have no key" in said and "3600 s" in said


async def test_undecodable_objects_get_an_older_value_or_are_deleted(etcd, folder):
    client, url = etcd
    changed, broken = "/registry/pods/default/web-1", "/registry/pods/default/web-2"
    await client.kv.put("/registry/secrets/default/a", b"k8s:enc:aescbc:v1:key1:\x0e\xff")
    await client.kv.put(broken, pod())
    folder.run("backup", "save", "before.db", "--endpoints", url)
    compacted = await client.kv.put(broken, pod().replace(b"k8s\0", b"k8s\1"))
    await client.kv.compact(compacted.header.revision)
    for value in (pod(), pod(b"\x0e"), pod(b"\x0e\x03")):
        await client.kv.put(changed, value)
    assert not findings(folder, url, "DATA-014")
    found = {each["where"]: each for each in findings(folder, url, "DATA-014", "--deep")}
    assert set(found) == {changed, broken}
    for line in (*lines_of(found[changed]), *lines_of(found[broken])):
        in_shell(folder, line.replace("BACKUP", "before.db"))
    assert [(await client.kv.get(key)).value for key in (changed, broken)] == [pod(), pod()]


async def test_a_scan_continues_after_a_compaction(etcd):
    client, _ = etcd
    await client.kv.txn(then=[Put(f"/a/{n:03}", "") for n in range(100)])
    keys = []
    async for page in all_pages(client):
        keys += [kv.key for kv in page.kvs]
        await client.kv.compact((await client.kv.put("/", "")).header.revision)
    assert keys == [b"/a/%03d" % n for n in range(100)]


async def test_a_user_without_permissions_learns_what_was_not_checked(etcd, folder):
    client, url = etcd
    await client.auth.add_user("root", "secret")
    await client.auth.grant_role("root", "root")
    await client.auth.add_user("app", "secret")
    await client.auth.enable()
    options = ("--endpoints", url, "--user", "app:secret", "-o", "json")
    found = folder.run("doctor", "--deep", *options, code=None).document
    assert not [each for each in found["findings"] if each["rule"].startswith("DATA")]
    unchecked = "\n".join(found["unchecked"])
    assert "may not read all keys" in unchecked and "a write" in unchecked
