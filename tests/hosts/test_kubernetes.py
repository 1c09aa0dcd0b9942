"""If an etcd cluster changes, etcdpilot updates the settings of the Kubernetes API servers that use
it."""

from __future__ import annotations

from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.installations.foreign_layouts import KUBELET
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import LONG, only_long
from lab.support.waits import until
from tests.hosts.kubernetes import (
    NO_API_SERVER,
    PROGRAM,
    command,
    in_use,
    install,
    is_ready,
    run_as_pods,
)

pytestmark = pytest.mark.skipif(not PROGRAM.exists(), reason=NO_API_SERVER)
UNIT = "/etc/systemd/system/kube-apiserver.service"
MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"


@pytest.mark.timeout(900 if LONG else 240)
@only_long
def test_api_servers_follow_changes_of_members_users_and_authorities_one_after_the_other(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(4)
    *first, spare = three_hosts.hosts
    servers = first[:2]
    files = dict(zip(servers, (UNIT, MANIFEST), strict=True))
    as_service, as_pod = servers
    install([as_service])
    only_there = f"--bind-address={as_service.address}"
    words = " \\\n  ".join((*command(as_service, ["https://127.0.0.1:2379"]), only_there))
    # Without this limit, it would wait for a minute until the watches of its clients end.
    unit = f"[Service]\nTimeoutStopSec=2\nExecStart={words}\n"
    as_service.write_offline(UNIT.removeprefix("/"), unit)
    as_pod.run("mkdir -p /etc/kubernetes/manifests")
    run_as_pods([as_pod], "--request-timeout=5s")  # when it stops, it waits this long for clients
    as_pod.write_offline("opt/kubelet", KUBELET)
    kubelet = "[Service]\nExecStart=/bin/sh /opt/kubelet\nKillMode=control-group\n"
    as_pod.write_offline("etc/systemd/system/kubelet.service", kubelet)
    for host in servers:
        host.run("systemctl daemon-reload")
    site = Site(three_hosts, tmp_path / "site").init(*(host.address for host in first))
    listed = "".join(
        f"  - {{program: kube-apiserver, hosts: [{host.address}], file: {file}}}\n"
        for host, file in files.items()
    )
    site.write(f"{site.file.read_text()}\nconsumers:\n{listed}")
    site.apply()
    as_service.run("systemctl start kube-apiserver")
    as_pod.run("systemctl start kubelet")
    until(lambda: all(is_ready(host) for host in servers), 60)
    with in_use(three_hosts, servers):
        before = {host: host.read(file) for host, file in files.items()}
        replaced = site.run("member", "replace", "etcd-2", spare.address, "--yes")
        assert updates(replaced.stdout) == 2
        for host, file in files.items():
            assert spare.address in host.read(file) != before[host]
        site.write(f"{site.file.read_text()}\nauth: {{enabled: true}}\n")
        assert "] enable authentication" in site.run("apply", "--yes").stdout
        if LONG:  # restarts each member twice, and each API server three times
            assert updates(site.run("pki", "rotate-ca", "--yes", timeout=600).stdout) == 6


def updates(said: str) -> int:
    return said.count("] update kube-apiserver on ")
