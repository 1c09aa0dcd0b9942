"""`--host` on hosts with sshd and systemd, where something else has installed etcd. The same
commands also run on the hosts themselves."""

import re
import shlex
from copy import replace

import pytest

from lab.hosts.installations.distributions import UNITS, build_k0s, build_rancher
from lab.hosts.installations.foreign_layouts import (
    ETCDADM,
    KUBEADM,
    MANIFEST,
    SERVICES,
    build,
    clear,
    state_of,
)
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import LONG, only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.certificate_dates import redate
from tests.hosts.host_option import (
    lines_of,
    problems,
    problems_over_ssh,
    run_there,
    selecting,
    wait_until_healthy,
)

KUBECTL = "kubectl --kubeconfig /etc/kubernetes/admin.conf"
ON_LOOPBACK = replace(
    ETCDADM,
    files={
        x: re.sub("{address}(:2379,https://127.0.0.1)?", "127.0.0.1", text).replace(
            "{cluster}", "etcd-1=https://127.0.0.1:2380"
        )
        for x, text in ETCDADM.files.items()
    },
)


def finding_about(site, hosts, where):
    return until(lambda: [x for x in problems_over_ssh(site, hosts) if where in x["where"]], 60)[0]


def run_advice(host, finding):
    host.run(lines_of(finding)[0])


def test_a_user_with_sudo_reaches_an_etcd_on_the_loopback_address(three_hosts, tmp_path):
    host, without_etcd, _ = three_hosts.hosts
    build([host], ON_LOOPBACK, ETCD[NEW])
    site, as_admin = Site(three_hosts, tmp_path), selecting([host], "admin@")
    wait_until_healthy(site, [host])
    before = state_of(host)

    assert not problems(site.run("doctor", *as_admin, "-o", "json", code=None).stdout)
    site.run("kv", "put", "a", "1", *as_admin)
    assert "1 key" in site.run("backup", "save", "saved.db", *as_admin).stdout
    assert "defragment etcd-1" in site.run("defrag", "--all", "--yes", *as_admin).stdout
    assert state_of(host) == before
    key = host.read("/etc/etcd/pki/server.key").splitlines()[1].encode()
    ours = [x for top in (tmp_path, three_hosts.home) for x in top.rglob("*") if x.is_file()]
    assert ours and not [each for each in ours if key in each.read_bytes()]

    said = site.run("status", *selecting([host], "clerk@"), code=5).stderr
    assert "clerk may not become root without a password" in said
    (tmp_path / "own").mkdir()
    own = Site(three_hosts, tmp_path / "own").init(options=("--ssh-user", "clerk"), bare=True)
    refused = own.run("apply", "--yes", code=3)
    said = " ".join((refused.stdout + refused.stderr).split())
    assert said.count("may not become root") == 1 and "hosts of etcd-0, etcd-1 and etcd-2" in said
    said = site.run("doctor", *selecting([without_etcd]), code=2).stderr
    assert f"No etcd was found on {without_etcd.address}." in said

    host.run("echo ETCD_FORCE_NEW_CLUSTER=true >>/etc/etcd/etcd.env")
    assert problems_over_ssh(site, [host])[0]["rule"] == "CLU-014"
    host.run("sed -i /FORCE_NEW/d /etc/etcd/etcd.env; systemctl stop etcd")
    run_advice(host, problems_over_ssh(site, [host])[0])
    wait_until_healthy(site, [host])


@only_long
def test_a_machine_that_dies_without_closing_its_connections_does_not_count(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts, Site(three_hosts, tmp_path)
    build(hosts, ETCDADM, ETCD[NEW])
    wait_until_healthy(site, hosts)
    *others, dead = hosts
    dead.unplug()
    try:
        asked = ("status", *selecting(others))
        until(lambda: "2 of 3 voters answer" in site.run(*asked, code=1).stdout, 60)
        first = problems_over_ssh(site, others)[0]
        assert (first["rule"], first["where"]) == ("CLU-004", "etcd-3")
    finally:
        dead.replug()


def test_a_dead_node_of_kubeadm_is_removed_and_joins_through_kubeadm(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts, Site(three_hosts, tmp_path)
    build(hosts, KUBEADM, ETCD[NEW])
    wait_until_healthy(site, hosts)
    said = site.run("doctor", "--host", *(host.address for host in hosts), code=None).stdout
    assert f"etcdpilot doctor {shlex.join(selecting(hosts))} --deep" in said

    hosts[2].power_cut()
    lines = lines_of(finding_about(site, hosts, "control-plane-3"))
    remove = f"etcdpilot member remove control-plane-3 {shlex.join(selecting(hosts))}"
    assert lines[:2] == [remove, f"{KUBECTL} delete node control-plane-3"]
    assert "kubeadm join" in lines[-1] and not [each for each in lines if "replace" in each]
    said = site.run(
        "member", "replace", "control-plane-3", "--via", hosts[0].address, code=3
    ).stderr
    assert "kubeadm manages the members" in said
    assert lines[1] in site.run(*shlex.split(remove)[1:], "--yes").stdout
    assert len(site.json_output("member", "list", *selecting(hosts))) == 2


@only_long
def test_a_node_of_kubeadm_is_found_without_its_manifest_and_with_expired_certificates(
    three_hosts, tmp_path
):
    hosts, site = three_hosts.hosts[:1], Site(three_hosts, tmp_path)
    build(hosts, KUBEADM, ETCD[NEW])
    wait_until_healthy(site, hosts)
    said = run_there(hosts[0], "restart").stderr
    assert "kubeadm manages the etcd of this machine" in said and "etcdpilot up" not in said

    hosts[0].run(f"mv {MANIFEST} /etc/kubernetes/")
    until(lambda: not hosts[0].pids("etcd"), 60)
    assert lines_of(problems_over_ssh(site, hosts)[0])[0].startswith(
        "mv /etc/kubernetes/etcd.yaml "
    )
    redate(hosts, KUBEADM, [KUBEADM.client[0], *(x for x, _ in KUBEADM.certificates)], -1)
    here = problems(run_there(hosts[0], "doctor", "-o", "json").stdout)
    for found in (here, problems_over_ssh(site, hosts)):
        lines = [line for each in found for line in lines_of(each)]
        assert "kubeadm certs renew etcd-server" in lines
        assert "kubeadm certs renew apiserver-etcd-client" in lines


@only_long
@pytest.mark.parametrize("program", ["k3s", "k0s", pytest.param("rke2", marks=only_long)])
def test_embedded_etcd_is_healthy_and_gets_the_advice_of_its_distribution(
    three_hosts, tmp_path, program
):
    hosts, site = three_hosts.hosts, Site(three_hosts, tmp_path)
    if program == "k0s":
        build_k0s(hosts, ETCD[NEW])
    else:
        build_rancher(hosts, program, ETCD[NEW], "/srv/rke2" if program == "rke2" else "")
    wait_until_healthy(site, hosts)

    until(lambda: not problems_over_ssh(site, hosts), 60)
    until(
        lambda: site.run("status", *selecting(hosts), code=None).stdout.count(" follower ") == 2, 60
    )
    until(lambda: not problems(run_there(hosts[1], "doctor", "-o", "json").stdout), 60)
    assert "CLU-030" not in run_there(hosts[1], "doctor").stdout  # a forwarded port
    if LONG:
        until(lambda: not problems_over_ssh(site, hosts[1:2]), 60)
        site.run("backup", "save", "saved.db", *selecting(hosts[1:2]))
        site.run("defrag", "--all", "--yes", *selecting(hosts))

    hosts[2].run("rke2-killall.sh" if program == "rke2" else f"systemctl stop {UNITS[program]}")
    lines = lines_of(finding_about(site, hosts[:2], "h3"))
    last = "--config CONFIG-FILE" if program == "k0s" else " delete node h3"
    assert [each for each in lines if each.endswith(last)]
    run_advice(hosts[2], finding_about(site, hosts, "h3"))
    wait_until_healthy(site, hosts)


@only_long
def test_a_full_disk_and_the_certificate_of_an_embedded_api_server_are_seen(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts[:1], Site(three_hosts, tmp_path)
    hosts[0].disk("/var/lib/k0s/etcd", 250)
    build_k0s(hosts, ETCD[NEW])
    wait_until_healthy(site, hosts)
    client = "/var/lib/k0s/pki/apiserver-etcd-client.crt"
    redate(hosts, replace(KUBEADM, authority=("", "/var/lib/k0s/pki/etcd/ca.key")), [client], -1)

    found = {each["rule"]: each for each in problems_over_ssh(site, hosts)}
    assert client in found["TLS-001"]["what"] and "DATA-012" in found
    assert lines_of(found["TLS-001"])[-1] == "systemctl restart k0scontroller"


@only_long
def test_every_layout_of_a_service_is_found(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts[:1], Site(three_hosts, tmp_path)
    for layout in SERVICES:
        build(hosts, layout, ETCD[NEW])
        wait_until_healthy(site, hosts)
        clear(hosts)


@only_long
def test_a_host_that_forwards_no_connections_is_reached_directly(three_hosts, tmp_path):
    (outside, inside, _), site = three_hosts.hosts, Site(three_hosts, tmp_path)
    for host, layout in ((outside, ETCDADM), (inside, ON_LOOPBACK)):
        build([host], layout, ETCD[NEW])
        host.run("sed -i '1i AllowTcpForwarding no' /etc/ssh/sshd_config; systemctl restart ssh")
    wait_until_healthy(site, [outside])
    assert "AllowTcpForwarding" in site.run("status", *selecting([inside]), code=5).stderr


@only_long
@pytest.mark.parametrize("size", [2, 3])
def test_an_empty_host_outside_the_member_list_is_told_to_rejoin(three_hosts, tmp_path, size):
    hosts, site = three_hosts.hosts[:size], Site(three_hosts, tmp_path)
    build_k0s(hosts, ETCD[NEW])
    wait_until_healthy(site, hosts)
    removal = "k0s etcdctl member remove $(k0s etcdctl member list | grep ' h1,' | cut -d , -f 1)"
    until(lambda: hosts[1].run(removal, check=False).returncode == 0, 60)
    hosts[0].run(f"systemctl stop {UNITS['k0s']}; mv /var/lib/k0s/etcd/member /root")

    first, *_ = problems_over_ssh(site, hosts)

    assert first["where"] == "h1" and "k0s reset" in lines_of(first), first
    assert lines_of(first)[-1] == "systemctl start k0scontroller"
    assert "restore" not in first["remedy"].lower(), first
