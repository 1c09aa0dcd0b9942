"""Members that systemd starts in vain. `doctor` reads the journal and the data over SSH, and its
remedies are run as printed."""

import re

from lab.hosts.installations.foreign_layouts import DEBIAN, build
from lab.hosts.installations.own_cluster import Site
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.host_option import lines_of, problems_over_ssh, selecting, wait_until_healthy
from tests.hosts.printed_remedies import follow


def test_each_of_three_members_is_told_its_own_damage_and_the_cluster_comes_back(
    three_hosts, tmp_path
):
    hosts, site = three_hosts.hosts, Site(three_hosts, tmp_path)
    build(hosts, DEBIAN, ETCD[NEW])
    wait_until_healthy(site, hosts)
    site.run("kv", "put", "kept", "written-before", *selecting(hosts))
    member = f"{DEBIAN.data}/member"
    harms = (
        f"chown root {member}/snap/db",
        f"truncate -s 9000 {member}/snap/db",
        f"printf damaged | dd of=$(ls {member}/wal/*.wal) bs=1 seek=400 conv=notrunc",
    )
    for host in hosts:
        host.run("systemctl stop etcd")
    for host, harm in zip(hosts, harms, strict=True):
        host.run(f"{harm}; systemctl start --no-block etcd")

    def once_logged():
        found = problems_over_ssh(site, hosts)[:3]
        return all("Its log says" in each["why"] for each in found) and found

    owner, database, wal = until(once_logged, 60)
    assert [each["rule"] for each in (owner, database, wal)] == ["DATA-020", "DATA-016", "DATA-017"]
    assert re.search("fatal error|panic|failed to open", database["why"])
    assert [line.split()[1] for line in lines_of(wal)] == ["doctor"]
    follow(owner, site, hosts[0])
    follow(database, site, hosts[1])

    def with_quorum():
        first = problems_over_ssh(site, hosts)[0]
        return "member replace" in first["remedy"] and first

    follow(until(with_quorum, 90), site, hosts[2])
    wait_until_healthy(site, hosts)
    assert [each for each in problems_over_ssh(site, hosts) if each["severity"] != "warning"] == []
    assert "written-before" in site.run("kv", "get", "kept", *selecting(hosts[2:])).stdout
