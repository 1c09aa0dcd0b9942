"""Members that answer, on hosts that show what is wrong with them."""

import re
import signal
from copy import replace

from lab.hosts.installations.foreign_layouts import DEBIAN, KUBERNETES, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.host_option import lines_of, problems_over_ssh, selecting, wait_until_healthy

ETCDCTL = "/usr/local/bin/etcdctl"


def one_member(lab, folder, layout):
    lab.clean(1)
    host, site = lab.hosts[0], Site(lab, folder)
    build([host], layout, ETCD[NEW])
    wait_until_healthy(site, [host])
    return host, site


def test_a_member_that_has_started_without_its_volume_is_not_healthy(lab, tmp_path):
    host, site = one_member(lab, tmp_path, DEBIAN)
    host.put(ETCD[NEW].directory / "etcdctl", ETCDCTL, 0o755)
    host.run(
        f"{ETCDCTL} put key kept; systemctl stop etcd; "
        "mv /var/lib/etcd /root/disk; install -d -o etcd /var/lib/etcd; "
        "echo '/root/disk /var/lib/etcd none bind,nofail 0 0' >>/etc/fstab; systemctl start etcd"
    )
    try:
        first = problems_over_ssh(site, [host])[0]
        assert (first["rule"], first["severity"]) == ("DATA-021", "critical")
        for words in (("status",), ("repair", "--yes")):
            assert "not mounted" in site.run(*words, *selecting([host]), code=1).stdout

        save, look, move, *_, switch, _ = lines_of(first)
        site.run(*save.split()[1:])
        assert "snap/db" in host.output_of(look)
        assert host.run(move, check=False).returncode and host.pids("etcd")
        host.run(switch)
        site.run("repair", "--yes", *selecting([host]))
        assert "kept" in host.output_of(f"{ETCDCTL} get key")
    finally:
        host.run(
            "systemctl stop etcd; umount /var/lib/etcd; sed -i /nofail/d /etc/fstab; rm -rf /root/disk"
        )


@only_long
def test_deleted_data_and_repeated_signals_are_found(lab, tmp_path):
    service = DEBIAN.service.replace("on-abnormal", "always")
    host, site = one_member(lab, tmp_path, replace(DEBIAN, service=service))
    for _ in range(3):
        host.kill("etcd", signal.SIGTERM)
        wait_until_healthy_or_reported(site, host)
    first = problems_over_ssh(site, [host])[0]
    assert first["rule"] == "CLU-037" and "stops it with a signal" in first["what"]
    site.run("repair", "--yes", *selecting([host]), code=1)

    host.run("systemctl restart etcd")
    wait_until_healthy(site, [host])
    host.run(f"rm {DEBIAN.data}/member/snap/db")
    refused = site.run("defrag", "--all", "--yes", *selecting([host]), code=3)
    assert "lose its data" in refused.stderr
    host.run(f"rm -r {DEBIAN.data}/member")
    first = problems_over_ssh(site, [host])[0]
    assert first["rule"] == "DATA-021" and "deleted" in first["what"]


@only_long
def test_a_voter_with_deleted_data_is_not_stopped_but_replaced(three_hosts, tmp_path):
    site = Site(three_hosts, tmp_path).init(*(each.address for each in three_hosts.hosts[:3]))
    site.apply()
    site.run("kv", "put", "key", "kept")
    three_hosts.hosts[1].run("rm /var/lib/etcd/member/snap/db")
    for words in (("down",), ("restart",), ("member", "stop", "etcd-1")):
        assert "etcd-1 would lose its data" in site.run(*words, "--yes", code=3).stderr

    site.run("member", "replace", "etcd-1", "--allow-reduced-redundancy", "--yes")

    site.run("restart", "etcd-1", "--yes")
    assert "kept" in site.run("kv", "get", "key").stdout


def wait_until_healthy_or_reported(site, host):
    until(lambda: "1 of 1 voters" in site.run("status", *selecting([host]), code=None).stdout, 60)


@only_long
def test_a_ca_that_the_options_name_only_for_peers_is_used(lab, tmp_path):
    flags = re.sub(r"--trusted-ca-file=\S+", "", KUBERNETES.flags)
    host, site = one_member(lab, tmp_path, replace(KUBERNETES, flags=flags))
    assert "1 of 1 voters answer" in site.run("doctor", *selecting([host]), code=None).stdout

    host.run("rm /etc/kubernetes/ssl/ca.pem")
    said = site.run("doctor", *selecting([host]), code=1).stdout
    assert "--cacert" in said and "start it" not in said.lower()
