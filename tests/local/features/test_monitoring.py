"""`etcdpilot monitor` with a real Prometheus. `test_alert_rules.py` tests alerts that take
hours."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest
import yaml

from etcdpilot.features.monitor.alert_rules import TOLERATED, VOTERS
from lab.generators.doctor.real_faults import FAULTS, RealFault, client_of, settled
from lab.support.extent import WRITES_PER_SECOND, only_long
from lab.support.injection import inject
from lab.support.load import LoadProcess
from lab.support.local.changing import reserve_port_pairs
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import RawCluster, found_binaries, free_ports, usual_binaries
from tests.local.prometheus import has_data, monitored, needs_prometheus, scrape_of

pytestmark = [pytest.mark.local, needs_prometheus]
PLANNED_MEMBER = "  - {name: etcd-7, client-port: 1079, peer-port: 1080}\n"


@only_long
def test_prometheus_shows_a_cluster_and_tells_of_a_member_that_dies(folder: Folder) -> None:
    folder.run("up")
    dashboard = folder.run("monitor", "grafana").out
    before = certificate_in(scrape_of(folder))
    with monitored(folder, faster=10) as prometheus:
        folder.run("kv", "put", "a", "1")
        prometheus.wait_until(lambda: has_data(prometheus, dashboard), 60)
        assert prometheus.firing() == set()
        os.kill(folder.members()["etcd-1"], signal.SIGKILL)
        expected = {("EtcdNoFailureTolerance", ""), ("EtcdMemberDown", "etcd-1")}
        prometheus.wait_until(lambda: expected <= prometheus.firing(), 60)
    assert certificate_in(scrape_of(folder)) == before  # it is not issued again


def test_the_targets_of_prometheus_follow_the_members(folder: Folder) -> None:
    folder.run("up")
    file = folder.path / ".etcdpilot/dev/cluster.yaml"

    def members() -> set[tuple[str, str, str]]:
        rows = folder.run("status", "-o", "json").document["members"]
        return {(row["name"], f"{row['client_urls'][0]}/metrics", "up") for row in rows}

    with monitored(folder, faster=5) as prometheus:
        before = members()
        assert prometheus.targets("etcd-dev") == before
        entry = "etcd-1, client-port: {}, peer-port: {}".format(*free_ports(2))
        file.write_text(re.sub(r"etcd-1, [^}]*", entry, file.read_text()))
        folder.run("member", "replace", "etcd-1", "--allow-reduced-redundancy", "--yes")
        after = members()
        assert after != before
        prometheus.wait_until(lambda: prometheus.targets("etcd-dev") == after, 60)
        prometheus.wait_until(lambda: prometheus.query(f"{TOLERATED} == 1"), 60)
        prometheus.wait_until(lambda: prometheus.query(f"{VOTERS} == 3"), 60)

        # An edit that is not applied is no member, and a cluster that is down keeps its targets.
        file.write_text(file.read_text().replace("members:\n", f"members:\n{PLANNED_MEMBER}"))
        for pid in folder.members().values():
            os.kill(pid, signal.SIGKILL)
        prometheus.wait_until(lambda: ("EtcdQuorumLost", "") in prometheus.firing(), 60)
        assert prometheus.targets("etcd-dev") == {(name, url, "down") for name, url, _ in after}


def certificate_in(scrape: str) -> bytes:
    files = yaml.safe_load(scrape)["scrape_configs"][0]["tls_config"]
    return Path(files["cert_file"]).read_bytes()


@only_long
@pytest.mark.timeout(1800)
def test_planned_changes_raise_no_alert(tmp_path: Path) -> None:
    """Ten minutes under load. The times in the printed files are not shortened."""
    old, new = found_binaries()[-2:]
    folder = Folder.at(tmp_path, ETCDPILOT_ETCD=str(old.etcd.parent))
    # Another test could take a default port while its member restarts.
    folder.run("up", "--port", str(reserve_port_pairs()[0][0]))
    members = folder.run("status", "-o", "json").document["members"]
    load = LoadProcess(
        [each["client_urls"][0] for each in members],
        folder.path / "load.json",
        keys=folder.path / ".etcdpilot" / "dev",
        rate=WRITES_PER_SECOND,
    )
    try:
        load.begin()
        with monitored(folder) as prometheus:
            end = time.monotonic() + 600
            for change in (
                ("restart",),
                ("defrag", "--all"),
                ("upgrade", new.version, "--etcd-dir", str(new.etcd.parent)),
            ):
                # Without a timeout, because a rolling change takes long under load.
                command = folder.command(*change, "--yes")
                subprocess.run(command, cwd=folder.path, env=folder.environment, check=True)
                assert prometheus.firing() == set(), change
            while time.monotonic() < end:
                assert prometheus.firing() == set()
                time.sleep(5)
            os.kill(folder.members()["etcd-1"], signal.SIGKILL)
            told = {("EtcdNoFailureTolerance", "")}
            prometheus.wait_until(lambda: told <= prometheus.firing(), 120)
    finally:
        load.kill()
        folder.close()


ALERTS = {
    "a member hangs": "EtcdMemberDown",
    "two of three are gone": "EtcdQuorumLost",
    "a member formed a cluster of its own": "EtcdFinding",
    "a learner that never started": "EtcdLearnerStuck",
    "a value differs on one member": "EtcdDataDiffers",
    "the database is full": "EtcdAlarm",
    "the database is nearly full": "EtcdDatabaseNearlyFull",
    "an alarm CORRUPT": "EtcdAlarm",
    "a server certificate ends soon": "EtcdCertificateExpires",
}


@only_long
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "fault", [each for each in FAULTS if each.title in ALERTS], ids=lambda fault: fault.title
)
async def test_a_real_fault_raises_its_alert(fault: RealFault, folder: Folder) -> None:
    """On an external cluster."""
    async with RawCluster(
        usual_binaries()[-1], folder.path / "cluster", tls=fault.tls, extra=fault.flags
    ) as cluster:
        options = options_for(cluster)
        async with client_of(cluster) as client:
            await settled(client)
            with monitored(folder, *options, faster=10) as prometheus:
                assert prometheus.firing() == set()
                await fault.cause(cluster, client)
                expected = ALERTS[fault.title]
                await asyncio.to_thread(
                    prometheus.wait_until,
                    lambda: expected in {name for name, _ in prometheus.firing()},
                    180,
                )


@only_long
async def test_a_slow_disk_raises_its_alert(folder: Folder) -> None:
    """Each write to the log takes 12 ms. etcd's own alert begins at 500 ms."""
    async with RawCluster(usual_binaries()[-1], folder.path / "cluster", tls=False) as cluster:
        with monitored(folder, *options_for(cluster), faster=10) as prometheus:
            process = cluster.members["b"].process
            assert process is not None
            fault = inject(process.pid, "fdatasync:delay_enter=12000")
            try:
                async with client_of(cluster) as client:
                    end = time.monotonic() + 120
                    while ("EtcdSlowDisk", "b") not in prometheus.firing():
                        assert time.monotonic() < end, prometheus.firing()
                        for number in range(50):
                            await client.kv.put("a", str(number))
            finally:
                fault.stop()


def options_for(cluster: RawCluster) -> tuple[str, ...]:
    endpoints = ("--endpoints", ",".join(cluster.endpoints))
    if cluster.pki is None:
        return endpoints
    files = {"--cacert": "ca.pem", "--cert": "client.pem", "--key": "client-key.pem"}
    pairs = ((option, str(cluster.pki.folder / name)) for option, name in files.items())
    return (*endpoints, *(word for pair in pairs for word in pair))
