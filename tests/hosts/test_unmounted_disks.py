"""The advice for members that serve without their disks works as printed."""

import shlex

import pytest

from lab.hosts.installations.foreign_layouts import DEBIAN
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import lines_of, problems, selecting
from tests.hosts.tutorial_cluster import Tutorial

pytestmark = [only_long, pytest.mark.timeout(900)]

IN_FSTAB = "echo '/root/disk /var/lib/etcd none bind,nofail 0 0' >>/etc/fstab"
IN_UNIT = (
    r"printf '[Mount]\nWhat=/root/disk\nWhere=/var/lib/etcd\nOptions=bind\n'"
    " >/etc/systemd/system/var-lib-etcd.mount"
)
CLEAN = (
    "systemctl kill -s KILL etcd; systemctl stop etcd; umount /var/lib/etcd /run/etcd-disk; "
    "sed -i /nofail/d /etc/fstab; rm -rf /root/disk /etc/systemd/system/var-lib-etcd.mount"
)


@pytest.fixture(params=["foreign", "own"])
def cluster(request, three_hosts, tmp_path):
    hosts = three_hosts.hosts[:3]
    if request.param == "own":
        site, selection = Site(three_hosts, tmp_path).init(*(each.address for each in hosts)), ()
        site.apply()
    else:
        site, selection = Tutorial(three_hosts, tmp_path, DEBIAN), selecting(hosts)
    site.run("kv", "put", "key", "kept", *selection)
    for host, declaration in zip(hosts, (IN_FSTAB, IN_UNIT, IN_FSTAB), strict=True):
        host.run(f"mkdir /root/disk; {declaration}; systemctl daemon-reload")
    yield site, hosts, selection
    for host in hosts:
        host.run(CLEAN, check=False)


def advice(site, selection):
    """Save the advised backups. Yield each member's commands to look, to move, and to switch."""
    findings = problems(site.run("doctor", *selection, "-o", "json", code=1).stdout)
    for finding in sorted(findings, key=lambda each: each["where"]):
        if finding["rule"] == "DATA-021":
            save, look, *lines, doctor = lines_of(finding)
            site.run(*shlex.split(save)[1:])
            yield look, lines[: lines.index(doctor)], lines[lines.index(doctor) + 1 :]


def follow(lines, site, host):
    for line in lines:
        if line.startswith("etcdpilot"):
            consent = ("--yes-i-mean", site.name) if line.endswith("down") else ("--yes",)
            site.run(*shlex.split(line)[1:], *consent)
        else:
            host.run(line)


def test_the_data_moves_to_empty_disks_while_the_other_members_serve(cluster):
    site, hosts, selection = cluster
    for host, (look, move, switch) in zip(hosts, advice(site, selection), strict=True):
        others = {each.name: each.pids("etcd") for each in hosts if each is not host}
        assert not host.output_of(look)
        assert host.run(switch[-1], check=False).returncode and host.pids("etcd")
        follow(move, site, host)
        until(lambda: "3 of 3" in site.run("status", *selection, code=None).stdout, 60)
        assert others == {each.name: each.pids("etcd") for each in hosts if each is not host}
        host.run("mountpoint /var/lib/etcd")
    site.run("doctor", *selection)
    assert "kept" in site.run("kv", "get", "key", *selection).stdout


def test_all_members_switch_to_the_disks_that_have_the_real_data(cluster):
    site, hosts, selection = cluster
    for script in (
        "systemctl stop etcd; cp -a /var/lib/etcd/. /root/old",
        "systemctl start --no-block etcd",
    ):
        for host in hosts:
            host.run(script)
    until(lambda: not site.run("kv", "put", "key", "newer", *selection, code=None).returncode, 90)
    for script in (
        "systemctl stop etcd; mv -T /var/lib/etcd /root/disk; mv /root/old /var/lib/etcd",
        "systemctl start --no-block etcd",
    ):
        for host in hosts:
            host.run(script)
    until(lambda: "3 of 3" in site.run("status", *selection, code=None).stdout, 90)

    for host, (look, _, switch) in zip(hosts, list(advice(site, selection)), strict=True):
        assert "snap/db" in host.output_of(look)
        follow(switch, site, host)
    site.run("repair", "--yes", *selection)
    assert "newer" in site.run("kv", "get", "key", *selection).stdout
