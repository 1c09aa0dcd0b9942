"""Only SSH reaches the hosts of a cluster file: behind a firewall, NAT or a jump host."""

import re

import pytest

from lab.hosts.installations.own_cluster import ETCDPILOT, Site
from lab.hosts.perimeter import (
    DROP,
    REJECT,
    behind_nat,
    closed_to_all,
    forbid_forwarding,
    only_ssh,
    public_address,
)
from lab.support.extent import only_long
from tests.hosts.host_option import problems

pytestmark = [only_long, pytest.mark.timeout(900)]


@pytest.fixture
def site(three_hosts, tmp_path):
    return Site(three_hosts, tmp_path / "site")


def shown(site, *words, code=0):
    done = site.run(*words, code=code)
    print("$", *words, "\n" + done.stderr + done.stdout)
    return " ".join((done.stderr + done.stdout).split())


def rules(site, *command):
    findings = problems(site.run(*command, "-o", "json", code=None).stdout)
    return [each["rule"] for each in findings if each["severity"] != "warning"]


@pytest.mark.parametrize("verdict", [DROP, REJECT])
def test_a_cluster_is_built_and_repaired_through_a_firewall(site, verdict):
    with only_ssh(site.lab, verdict):
        assert rules(site.init(), "check", "hosts") == []
        assert "through SSH" in shown(site, "apply", "--yes")
        site.run("kv", "put", "/a", "1")
        assert site.ctl("get", "/a").split() == ["/a", "1"]
        assert "another machine reaches" in shown(site, "doctor", code=None)
        site.member("etcd-1").run("systemctl stop etcd")
        assert site.json_output("status")["members"][1]["state"] == "down"
        shown(site, "repair", "--yes")
        site.run("member", "remove", "etcd-2", "--yes")
        assert site.healthy()


def test_a_tunnel_does_not_hide_a_port_that_no_client_reaches(site):
    assert "SSH" not in site.init().apply()
    with closed_to_all(site.lab, site.member("etcd-1")):
        for command in ("status", "doctor", "repair"):
            said = shown(site, command, code=1)
            assert "Reaching etcd-1 through SSH" in said and "blocks its client port" in said


@pytest.mark.parametrize("count", [1, 3])
def test_hosts_behind_nat_get_their_private_addresses(site, count):
    public = [public_address(each) for each in site.lab.hosts[:count]]
    with behind_nat(site.lab):
        site.init(*public)
        assert rules(site, "check", "hosts") == ["HOST-014"] * count
        advised = re.findall(r"`(address: \S+)`", shown(site, "apply", "--yes", code=3))
        for host, setting in zip(public, advised, strict=True):
            site.edit((f"host: {host}", f"host: {host}, {setting}"))
        assert rules(site, "check", "hosts") == []
        assert "through SSH" in shown(site, "apply", "--yes")
        site.run("backup", "save")
        assert rules(site, "doctor") == rules(site, "doctor", "--host", ",".join(public)) == []
        assert rules(site, "doctor", "--deep", "--host", ",".join(public)) == []


def test_a_jump_host_of_the_systems_configuration_gives_tunnels(site):
    """Only the command sees that file, in a mount namespace of its own."""
    site.init().apply()
    jump, *others = site.lab.hosts
    config = site.folder / "ssh_config"
    config.write_text("".join(f"Host {x.address}\n  ProxyJump {jump.address}\n" for x in others))
    for host in others:
        site.lab.cut("ctl", host.name)
    script = 'mount --bind "$0" /etc/ssh/ssh_config && exec "$@"'
    status = ["unshare", "--mount", "sh", "-c", script, config, ETCDPILOT, "status"]
    assert "behind a jump host" in site.lab.controller(status, cwd=site.folder).stderr
    for host in others:
        forbid_forwarding(host)
    refused = site.lab.controller(status, cwd=site.folder, check=False)
    print(refused.stderr, refused.stdout)
    assert "AllowTcpForwarding" in refused.stdout


@pytest.mark.parametrize("verdict", [DROP, REJECT])
def test_refused_forwarding_is_named(site, verdict):
    for host in site.init().lab.hosts:
        forbid_forwarding(host)
    with only_ssh(site.lab, verdict):
        assert rules(site, "check", "hosts") == ["HOST-013"]
        assert "AllowTcpForwarding" in shown(site, "apply", "--yes", code=3)
    site.apply()
    with only_ssh(site.lab, verdict):
        for command in ("status", "repair --yes", "backup save", "kv get /a"):
            said = shown(site, *command.split(), code=None)
            assert "refuses TCP forwarding" in said and "hangs" not in said
        assert rules(site, "doctor") == ["HOST-013"]
