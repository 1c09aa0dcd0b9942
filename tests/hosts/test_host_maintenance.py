"""Hosts are rebooted without a lost write, and freed without a loss of their data."""

import re
from pathlib import Path

from bench.reboots import reboot_in_turn
from bench.writing import on_hosts
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import WRITES_PER_SECOND, only_long


@only_long
def test_three_hosts_reboot_in_turn_while_a_client_writes(
    three_hosts: Lab, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr("bench.writing.RATE", WRITES_PER_SECOND)
    site = Site(three_hosts, tmp_path).init()
    site.apply()
    assert on_hosts(site, reboot_in_turn).wrong == 0
    assert site.has_nothing_to_do()


@only_long
def test_after_destroy_on_a_mount_point_the_printed_paths_bring_the_cluster_back(
    three_hosts: Lab, tmp_path: Path
) -> None:
    host = three_hosts.hosts[0]
    host.run("mkdir -p /var/lib/etcd && mount -t tmpfs -o mode=700 data /var/lib/etcd")
    site = Site(three_hosts, tmp_path).init(host.address)
    site.apply()
    site.run("kv", "put", "colour", "blue")
    said = " ".join(site.run("destroy", "--yes-i-mean", "prod").stdout.split())
    assert "/var/lib/etcd/member.aside-*" in said
    data, state = re.findall(r"(\S+) \((?:on \S+ )?previously (\S+)\)", said)
    host.run("mv {} {}".format(*data))
    (tmp_path / state[0]).rename(tmp_path / state[1])
    site.apply()
    assert "blue" in site.run("kv", "get", "colour").stdout
