"""Real members show refused requests, elections, and names that do not work."""

from __future__ import annotations

import os
import re
import signal

import pytest

from etcdpilot.etcd.api.txn import Put
from etcdpilot.etcd.call_errors import Rejected
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import get
from etcdpilot.model.etcd.metric_table import METRICS
from etcdpilot.observing.installed.local_consumers import API_SERVER
from etcdpilot.observing.probes.http_pages import WANTED
from etcdpilot.workflows.doctor import found_hosts
from lab.generators.doctor.real_faults import client_of, settled
from lab.support.extent import only_long
from lab.support.local.changing import Cluster
from lab.support.local.raw_etcd import RawCluster, free_ports, usual_binaries
from lab.support.waits import until
from tests.support.diagnoses import diagnose_endpoints

pytestmark = pytest.mark.local


def single(path, *flags, binary=None):
    return RawCluster(binary or usual_binaries()[-1], path, members=1, tls=False, extra=flags)


async def findings(url, rule):
    diagnosis = await diagnose_endpoints(ClientConfig((url,)))
    return [each for each in diagnosis.findings if each.rule == rule]


@pytest.mark.parametrize("binary", usual_binaries(), ids=str)
async def test_every_metric_is_known_and_refused_transactions_name_their_limit(binary, tmp_path):
    async with (
        single(tmp_path, "--max-txn-ops=2", binary=binary) as etcd,
        client_of(etcd) as client,
    ):
        await settled(client)
        for _ in range(12):
            with pytest.raises(Rejected):
                await client.kv.txn(then=[Put(key, "") for key in "abc"])
        (found,) = await findings(etcd.endpoints[0], "CONS-012")
        page = await get(Endpoint.parse(etcd.endpoints[0]), "/metrics", None)
    assert "12 of 12 Txn" in found.what and "max-txn-ops" in found.why
    decided = (*WANTED, *" ".join(METRICS["unread"].values()).split())
    names = re.findall(r"# TYPE (\S+)", page.body)
    assert [name for name in names if not f"{name}_bucket".startswith(decided)] == []


async def test_the_names_in_a_consumers_file_are_tried(tmp_path, monkeypatch):
    async with (
        single(tmp_path / "a", "--host-whitelist=127.0.0.1") as own,
        single(tmp_path / "b") as other,
    ):
        for each in (own, other):
            async with client_of(each) as client:
                await settled(client)
        url = own.endpoints[0]
        alias = url.replace("127.0.0.1", "localhost")
        (given,) = await findings(alias, "CONS-014")
        manifest = f"--etcd-servers={url},{alias},{other.endpoints[0]}"
        monkeypatch.setattr(found_hosts, "files_here", lambda: [(API_SERVER, manifest)])
        refused, elsewhere = await findings(url, "CONS-014")
    assert "host-whitelist" in refused.what and refused.what == given.what
    assert f"{other.endpoints[0]}: it leads to another cluster" in elsewhere.what


async def test_a_new_member_is_told_the_timers_of_the_others(tmp_path, folder):
    async with single(tmp_path / "a", "--election-timeout=1100") as etcd, client_of(etcd) as client:
        await settled(client)
        peer = f"http://127.0.0.1:{free_ports(1)[0]}"
        added = folder.run("member", "add", "new", peer, "--yes", "--endpoints", etcd.endpoints[0])
    assert "--election-timeout=1100" in added.out


def test_without_a_cluster_file_the_advice_repeats_the_snapshot(folder):
    assert "etcdpilot restore saved.db" in folder.run("restore", "saved.db", code=2).err


@only_long
def test_a_pause_of_the_leader_is_reported_with_its_time_and_a_handover_is_not(tmp_path):
    cluster = Cluster.at(tmp_path).begin_with(3, "--no-tls")

    def elections():
        found = cluster.run("doctor", "-o", "json", code=None).document["findings"]
        return [each["what"] for each in found if each["rule"] == "CLU-012"]

    try:
        cluster.run("member", "move-leader")
        assert not elections()
        leader = cluster.members()[cluster.leader()]
        os.kill(leader, signal.SIGSTOP)
        until(lambda: cluster.run("kv", "put", "a", "b", code=None).code == 0)
        os.kill(leader, signal.SIGCONT)
        until(elections)
        assert len(re.findall(r"\d\d:\d\d:\d\d", elections()[0])) == 1
    finally:
        cluster.destroy()
