"""Members that systemd starts in vain. `doctor` reads the journal and the data over SSH, and its
remedies are run as printed."""

import re
import shlex

from lab.probes import until
from tests.hosts.foreign_layouts import DEBIAN, build
from tests.hosts.site import Site
from tests.hosts.test_adopting import ETCD, NEW
from tests.hosts.test_over_ssh import lines_of, problems_over_ssh, selecting, wait_until_healthy

SETTINGS = "/etc/default/etcd"


def follow(finding, site, host):
    for line in lines_of(finding):
        if line == "systemctl daemon-reload":
            for name, value in re.findall(r"`([a-z-]+)=([^`]+)`", finding["remedy"]):
                host.run(f"echo ETCD_{name.upper().replace('-', '_')}={value} >> {SETTINGS}")
        if line.startswith("etcdpilot "):
            site.run(*shlex.split(line)[1:], "--yes")
        elif "member promote" in finding["remedy"]:
            host.run(line)
        else:  # a member is ready only when it has a quorum
            host.run(line.replace("systemctl start", "systemctl start --no-block"))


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
