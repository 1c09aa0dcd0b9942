"""`check hosts` measures real hosts and their network."""

from __future__ import annotations

from pathlib import Path

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.programs import run, succeeds


def test_hosts_are_measured_and_a_slow_network_and_a_cut_are_found(
    three_hosts: Lab, tmp_path: Path
) -> None:
    site = Site(three_hosts, tmp_path / "site").init()
    three_hosts.latency(60)
    three_hosts.cut("h1", "h2", both_ways=False)
    try:
        report = site.json_output("check", "hosts")
    finally:
        three_hosts.heal()
    assert len(report["hosts"]) == 3
    for host in report["hosts"]:
        assert host["cores"] > 0 and host["memory"] > 0 and host["synced_write_seconds"]["p99"] > 0
        assert abs(host["clock_ahead_seconds"]) < 1
    found = {(each["rule"], each["where"]) for each in report["findings"]}
    assert ("CLU-011", "etcd-0") in found
    assert ("CLU-019", "cluster") in found
    for host in three_hosts.hosts:
        assert "etcdpilot-disk-test" not in host.output_of("ls -a /var/lib")


@only_long
def test_ports_that_a_firewall_rejects_are_found_before_a_member_listens(
    three_hosts: Lab, tmp_path: Path
) -> None:
    """The packet filter is real. firewall-cmd and ufw are imitated."""
    site, (_, h2, h3) = Site(three_hosts, tmp_path / "site").init(bare=True), three_hosts.hosts
    firewalls = (
        (h2, "firewall-cmd", "echo internal", "tcp dport { 2379, 2380 } reject with tcp reset"),
        (h3, "ufw", "echo Status: active", "tcp dport 2380 drop"),
    )
    try:
        for host, program, script, rule in firewalls:
            host.write_offline(f"usr/sbin/{program}", f"#!/bin/sh\n{script}\n")
            host.run(f"chmod 755 /usr/sbin/{program}")
            chain = f"chain input {{ type filter hook input priority 0; iif != lo {rule}; }}"
            with three_hosts.inside_host(host.name):
                run(["nft", "-f", "-"], stdin=f"table ip closed {{\n{chain}\n}}\n")
        said = site.run("check", "hosts", code=1).stdout
    finally:
        for host in (h2, h3):
            with three_hosts.inside_host(host.name):
                succeeds(["nft", "delete table ip closed"])
    words = " ".join(said.split())
    assert f"etcd-0 and etcd-2 at {h2.address}, ports 2379 and 2380" in words
    assert "firewall-cmd --zone internal --add-port=2379/tcp" in words
    assert f"from {h2.address} to any port 2380" in words and "ufw allow 2379" not in words
    report = site.json_output("check", "hosts")
    assert "CLU-011" not in {each["rule"] for each in report["findings"]}
    assert len(report["from_here"]) == 3 and ":23" not in h2.output_of("ss -Hltn")
