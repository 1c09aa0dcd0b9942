"""Hosts have separate histories with equal IDs. The advice to keep one is run as printed."""

import re
import shlex

from lab.hosts.installations.foreign_layouts import DEBIAN, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.host_option import problems_over_ssh, selecting, wait_until_healthy
from tests.hosts.printed_remedies import SETTINGS, follow

WIPE = f"systemctl stop etcd; rm -rf {DEBIAN.data}/member"


def keep_second(site, hosts):
    split = problems_over_ssh(site, hosts)[0]
    assert split["rule"] == "CLU-002" and "etcd-2: 1 key, last revision 2" in split["what"], split
    steps = split["remedy"].split("To keep the data of etcd-2:")[1].split("Then follow")[0]
    by_address = {each.address: each for each in hosts}
    for line in steps.splitlines():
        if place := re.match(r"On ([^,]+),", line):
            host = by_address.get(place[1], hosts[1])
        elif line.startswith("    etcdpilot"):
            site.run(*shlex.split(line)[1:], "--yes")
        elif line.startswith("    "):
            host.run(line, check="timeout" not in line)
    for host in (hosts[0], hosts[2]):
        first = problems_over_ssh(site, hosts)[0]
        assert "member add" in first["remedy"], first
        follow(first, site, host)
    wait_until_healthy(site, hosts)
    assert "chosen" in site.run("kv", "get", "kept", *selecting(hosts[2:])).stdout


@only_long
def test_three_clusters_that_a_package_started_become_the_chosen_one(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts, Site(three_hosts, tmp_path)
    build(hosts, DEBIAN, ETCD[NEW])
    for host in hosts:
        host.run(f"{WIPE}; mv {SETTINGS} /root/settings; systemctl start etcd")
        host.run(f"mv /root/settings {SETTINGS}; systemctl restart etcd")
    site.run("kv", "put", "kept", "chosen", *selecting(hosts[1:2]))
    assert "CLU-002" in [each["rule"] for each in problems_over_ssh(site, hosts[:1])]
    assert "3 different clusters" in site.run("status", *selecting(hosts), code=None).stdout
    keep_second(site, hosts)


@only_long
def test_the_only_copy_is_kept_although_the_others_began_again_and_are_ahead(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts, Site(three_hosts, tmp_path)
    build(hosts, DEBIAN, ETCD[NEW])
    wait_until_healthy(site, hosts)
    site.run("kv", "put", "kept", "chosen", *selecting(hosts[1:2]))
    hosts[1].run("systemctl stop etcd")
    for command in (WIPE, "systemctl start --no-block etcd"):
        for host in hosts[::2]:
            host.run(command)
    put = ("kv", "put", "other", "new", *selecting(hosts[:1]))
    until(lambda: site.run(*put, code=None).returncode == 0, 60)
    site.run(*put)
    refused = site.run("member", "remove", "etcd-2", "--yes", *selecting(hosts), code=None)
    assert refused.returncode and "CLU-002" in refused.stdout + refused.stderr
    keep_second(site, hosts)
