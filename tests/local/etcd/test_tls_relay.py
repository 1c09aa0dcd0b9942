"""Certificates that gRPC's TLS library cannot use work through a relay, with the same checks."""

import asyncio
import os
import threading
from contextlib import ExitStack
from copy import replace
from pathlib import Path

import grpc
import pytest

from etcdpilot import Client, SyncClient, Tls
from etcdpilot.applying.own_certificate import require_no_lockout
from etcdpilot.catalog.log_summary import LogSummary
from etcdpilot.catalog.lookup import MessageKind
from etcdpilot.catalog.tally import RefusedCaller
from etcdpilot.etcd.call_errors import TlsFailed, TlsProblem
from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.channels import open_channel
from etcdpilot.etcd.transport.connections import final_state
from etcdpilot.etcd.transport.tls_relay import private_listener
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.state.directory import KeptPair
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from lab.support.waits import until
from tests.support.unusual_certificates import UNUSUAL, Pair

pytestmark = pytest.mark.local


def cluster_of(folder: Path, ca: Pair, kind: str, *extra: str, release: int = -1) -> RawCluster:
    cluster = RawCluster(usual_binaries()[release], folder, members=1, extra=extra)
    ca.write(folder, "ca")
    Pair(kind, "localhost", ca).write(folder, "server")
    return cluster


def tls_of(ca: Pair, kind: str = "usual") -> Tls:
    own = Pair(kind, "root", ca)
    return Tls(ca.certificate, own.certificate, own.key)


def relays() -> list[threading.Thread]:
    return [each for each in threading.enumerate() if each.name == "etcdpilot-tls"]


@pytest.mark.parametrize("release", range(len(usual_binaries())))
@pytest.mark.parametrize("kind", UNUSUAL)
async def test_it_works_for_the_ca_the_server_and_the_client(tmp_path, kind, release):
    ca = Pair(kind, "ca")
    async with cluster_of(tmp_path, ca, "usual", release=release) as cluster:
        for _ in ("a usual server", "an unusual one"):
            for own in ("usual", kind):
                async with Client(cluster.endpoints, tls=tls_of(ca, own), timeout=30) as client:
                    await asyncio.gather(*(client.put(x, bytes(300_000)) for x in "abc"))
                    assert (await client.get("a")).value == bytes(300_000)
            Pair(kind, "etcd", ca).write(tmp_path, "server")
        logged = LogSummary(cluster.members["a"].log.splitlines()).ordered()
    until(lambda: not relays())
    refusals = [x for x in logged if x.refused and x.kind is not MessageKind.HARMLESS]
    assert [x.example for x in refusals if x.caller is not RefusedCaller.OWN] == []


async def test_a_watch_outlasts_a_restart_and_the_sync_client_works(tmp_path):
    ca = Pair("p521", "ca")
    async with (
        cluster_of(tmp_path, ca, "p521") as cluster,
        Client(cluster.endpoints, tls=tls_of(ca), timeout=30) as client,
        client.watch("a") as events,
    ):
        cluster.members["a"].kill()
        cluster.start()
        with SyncClient(cluster.endpoints, tls=tls_of(ca), timeout=30) as other:
            other.put("a", "1")
            assert other.get("a").value == b"1"
        assert await anext(events)


async def test_a_wrong_ca_or_name_is_refused_also_by_a_relay_in_use(tmp_path):
    ca, other = Pair("ed25519", "ca"), Pair("ed25519", "ca")
    tls = tls_of(ca)
    async with cluster_of(tmp_path, ca, "ed25519") as cluster:
        (url,) = cluster.endpoints
        async with Client(url, tls=tls, timeout=30) as client:
            await client.put("a", "1")
            for wrong, problem in (
                (replace(tls, ca=other.certificate), TlsProblem.WRONG_AUTHORITY),
                (replace(tls, server_name="other.example"), TlsProblem.WRONG_NAME),
                (replace(tls, server_name="localhost"), TlsProblem.WRONG_NAME),  # only its CN
            ):
                async with Client(url, tls=wrong, timeout=30) as refused:
                    with pytest.raises(TlsFailed) as failed:
                        await refused.at(url).get("a")
                assert failed.value.failures[-1].tls is problem

            relay = client._calls.current._relay
            for server, is_accepted in (
                (Pair("ed25519", "etcd", other), False),
                (Pair("ed25519", "etcd", ca, ("127.0.0.2",)), False),
                (Pair("ed25519", "etcd", ca), True),
            ):
                server.write(tmp_path, "server")
                async with open_channel(Endpoint.parse(url), tls, relay) as channel:
                    state = await final_state(channel)
                assert (state is grpc.ChannelConnectivity.READY) == is_accepted


async def test_usual_certificates_get_no_relay_although_the_member_starts_late(tmp_path):
    ca = Pair("usual", "ca")
    cluster = cluster_of(tmp_path, ca, "usual")
    async with Client(cluster.endpoints, tls=tls_of(ca), timeout=30) as client:
        await client._calls.current.wait_until_ready(30)
        async with cluster:
            await client._calls.current.find_problem(30)
            await client.put("a", "1")
            assert not client._calls.current._relay


@pytest.mark.parametrize("has_proc", [True, False])
def test_only_our_user_can_open_the_socket_and_nothing_stays(monkeypatch, has_proc):
    if not has_proc:
        monkeypatch.delattr(os, "O_PATH", raising=False)
    with ExitStack() as stack:
        listener, path = private_listener(stack)
        directory = Path(stack.enter_context(listener).getsockname()).parent
        assert Path(path).is_socket() and not Path(path).stat().st_mode & 0o077
        assert not directory.exists() or not directory.stat().st_mode & 0o077
    assert not directory.exists()


async def test_a_new_certificate_that_members_refuse_does_not_replace_ours(tmp_path):
    async def try_with(*addresses):
        new = Pair("p521", "root", ca, addresses)
        pair = KeptPair(new.certificate.decode(), new.key.decode())
        await require_no_lockout(pair, ca.certificate.decode(), connection)

    ca = Pair("usual", "ca")
    tls = tls_of(ca)
    only_loopback = "--client-cert-allowed-hostname=127.0.0.1"
    async with cluster_of(tmp_path, ca, "usual", only_loopback) as cluster:
        async with Client(cluster.endpoints, tls=tls, timeout=30) as client:
            await client.put("a", "1")
        present = TlsCredentials(tls.ca, tls.cert, tls.key)
        connection = ClusterConnection({"a": cluster.endpoints[0]}, present)
        await try_with("127.0.0.1")
        with pytest.raises(ClusterFailed, match="present one was kept"):
            await try_with("127.0.0.2")
    await try_with("127.0.0.2")  # nothing can be tried, and a rescue must go on
