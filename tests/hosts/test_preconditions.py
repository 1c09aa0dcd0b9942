"""Hosts that could not run a member are refused together, and stay as they were."""

import pytest

from lab.hosts.company_servers import (
    DROP,
    close_with,
    close_with_nftables,
    own_firewalls,
    run_printed_commands,
)
from lab.hosts.installations.own_cluster import Site
from lab.hosts.perimeter import forbid_forwarding
from lab.support.extent import only_long

TRACES = "getent passwd etcd; ls -A /etc/systemd/system /etc/etcd /usr/local/* /var/lib /data /run/etcdpilot; ss -Hltn"


def by_member(hosts):
    return {f"etcd-{number}": host for number, host in enumerate(hosts)}


def traces(hosts):
    return [
        host.run(TRACES, check=False).stdout.replace("/run/etcdpilot:\n\n", "") for host in hosts
    ]


def test_all_problems_are_named_at_once_and_their_commands_help(three_hosts, tmp_path):
    first, second, third = hosts = three_hosts.hosts
    site = Site(three_hosts, tmp_path).init().edit(("/var/lib/etcd", "/data/etcd"))
    with own_firewalls(three_hosts):
        for host in hosts:
            host.run("mkdir -m 750 /data")
            forbid_forwarding(host)
        close_with_nftables(first)
        second.run("mkdir -p /usr/local/libexec; mount -t tmpfs -o noexec tmpfs /usr/local/libexec")
        third.run("mv /usr/bin/namei /root")
        before = traces(hosts)

        said = site.apply(code=3)
        for problem in ("ports 2379 and 2380", "noexec", "namei", "could not enter /data"):
            assert problem in said
        assert said.count("chmod o+x /data") == 1 and traces(hosts) == before
        report = site.json_output("check", "hosts")
        errors = {each["rule"] for each in report["findings"] if each["severity"] == "error"}
        assert {"CLU-011", "HOST-013", "HOST-016", "TOOL-003"} <= errors

        assert f"ip saddr {second.address} tcp dport 2380" in said
        run_printed_commands(said, by_member(hosts))
        assert "CLU-011" not in {x["rule"] for x in site.json_output("check", "hosts")["findings"]}
        second.run("umount /usr/local/libexec")
        third.run("mv /root/namei /usr/bin")
        site.apply()


@only_long
def test_a_closed_path_to_a_member_that_is_down_or_leaves_refuses_nothing(five_hosts, tmp_path):
    *old, fourth, fifth = five_hosts.hosts
    site = Site(five_hosts, tmp_path).init(*(host.address for host in old))
    site.apply()
    with own_firewalls(five_hosts):
        close_with_nftables(fourth, DROP)
        before = site.file.read_text()
        said = site.run("member", "add", "etcd-3", fourth.address, "--yes", code=3).stderr
        assert (
            "port 2380" in said.replace("ports 2379 and", "port")
            and site.file.read_text() == before
        )

        close_with_nftables(old[2], DROP)
        old[2].run("systemctl stop etcd")
        site.run("member", "replace", "etcd-2", fifth.address, "--yes")
    assert site.healthy()


@only_long
@pytest.mark.timeout(900)
def test_the_printed_commands_open_firewalld_ufw_and_iptables(three_hosts, tmp_path):
    site = Site(three_hosts, tmp_path).init()
    with own_firewalls(three_hosts):
        for host, firewall in zip(three_hosts.hosts, ("firewalld", "ufw", "iptables"), strict=True):
            close_with(host, firewall)
        bind = f"firewall-cmd --zone work --add-source {three_hosts.hosts[1].address}/32"
        three_hosts.hosts[0].run(f"{bind} && {bind} --permanent")
        said = site.apply(code=3)
        assert all(f"{each} is active" in said for each in ("firewalld", "ufw", "iptables"))
        run_printed_commands(said, by_member(three_hosts.hosts))
        three_hosts.hosts[0].run("firewall-cmd --reload")
        assert "through SSH" not in site.apply() and site.healthy()
        assert "CLU-011" not in {x["rule"] for x in site.json_output("check", "hosts")["findings"]}
