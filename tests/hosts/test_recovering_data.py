"""All members of a cluster that was built by hand are damaged. The command that `doctor`
advises offers a rebuild, and `recover data` brings back every key."""

import shlex

from lab.hosts.installations.foreign_layouts import DEBIAN, build
from lab.hosts.installations.own_cluster import ETCD, Site, bring_programs
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import lines_of, problems_over_ssh, selecting, wait_until_healthy
from tests.hosts.other_systems import make_unusual

MEMBER = f"{DEBIAN.data}/member"
HARMS = (
    f"truncate -s 9000 {MEMBER}/snap/db",
    f"printf damaged | dd of=$(ls {MEMBER}/wal/*.wal) bs=1 seek=20 conv=notrunc",
    f"rm -r {MEMBER}/wal",
)


@only_long
def test_the_data_of_all_members_is_fetched_salvaged_and_only_renamed(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts, Site(three_hosts, tmp_path)
    build(hosts, DEBIAN, ETCD)
    bring_programs(hosts, ETCD)
    make_unusual(hosts)
    wait_until_healthy(site, hosts)
    site.run("kv", "put", "kept", "written-before", *selecting(hosts))
    for host in hosts:
        until(
            lambda host=host: (
                host.run(f"grep -q written-before {MEMBER}/snap/db", check=False).returncode == 0
            ),
            60,
        )
    for host in hosts:
        host.run("systemctl stop --no-block etcd; systemctl kill -s KILL etcd", check=False)
    for host, harm in zip(hosts, HARMS, strict=True):
        host.run(f"systemctl stop etcd; {harm}")
    before = [host.output_of(f"sha256sum < {MEMBER}/snap/db") for host in hosts]

    advised = shlex.split(lines_of(problems_over_ssh(site, hosts)[0])[0])
    binaries = ("--etcd-dir", str(ETCD.directory))
    planned = site.run(*advised[1:], *binaries, "--dry-run", code=1).stdout
    assert "will be rebuilt from the data of etcd-2" in planned
    adopted = site.run("adopt", *(each.address for each in hosts), *binaries)
    assert "etcdpilot repair\n" in adopted.stderr
    site.write(adopted.stdout)
    words = ("recover", "data", "--accept-data-loss", "--yes-i-mean", site.name)  # one WAL is gone
    assert site.run_and_kill("before:5", *words).returncode in (-9, 137)
    for host in hosts:  # otherwise the next command is refused for half a minute
        host.run(f"rm -rf /run/etcdpilot/{site.name}.lock")
    site.run(*words, timeout=300)

    assert site.ctl("get", "kept", "--print-value-only") == "written-before\n"
    until(site.healthy, 60)
    renamed = f"cat {DEBIAN.data}.aside-*/member/snap/db | sha256sum"
    assert [host.output_of(renamed) for host in hosts] == before
