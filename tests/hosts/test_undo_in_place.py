"""`restore` and `undo` without a cluster file: static pods, an interruption, damage and logins."""

import re

import pytest

from lab.hosts.installations.foreign_layouts import KUBEADM, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.broken_cluster import USUAL, WIPE, Broken
from tests.hosts.host_option import selecting, wait_until_healthy

pytestmark = [pytest.mark.timeout(1200), only_long]


def event_in(output):
    return re.findall(r"To undo this: etcdpilot undo (\w+)", output)[-1]


def undo(site, name, *more):
    done = site.run("undo", name, "--yes", *selecting(site.hosts), *more)
    return done.stdout + done.stderr


def write(site, key):
    until(lambda: site.etcdctl(f"put {key} x"), 60)


def has(site, key):
    return site.etcdctl(f"get {key} | grep -qx x")


def test_the_cluster_gets_the_data_of_the_named_event(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    site.stop()
    for host in site.hosts[1:]:
        host.run(WIPE)
    site.repair("--rebuild")  # after which no member can build its database from its WAL alone
    write(site, "first")
    site.stop()
    for host in site.hosts[:2]:
        host.run(f"dd if=/dev/zero of={USUAL.data}/member/snap/db bs=8k count=1 conv=notrunc")
    site.hosts[2].run(f"rm {USUAL.data}/member/wal/*.wal")
    damaged = event_in(site.repair("--rebuild", "--accept-data-loss"))
    write(site, "second")
    with_second = event_in(undo(site, damaged))
    assert has(site, "first") and not has(site, "second")

    words = ("undo", with_second, "--yes", *selecting(site.hosts))
    site.run_and_kill("after:7", *words, env={"XDG_STATE_HOME": str(site.folder / "state")})
    site.expire_locks()
    assert with_second in site.run("undo", "--yes", *selecting(site.hosts), code=3).stderr
    assert "An interrupted rebuild comes first" in undo(site, damaged)
    assert has(site, "first") and not has(site, "second")

    site.enable_authentication()
    as_root = ("--user", "root:secret")
    refused = site.run("undo", with_second, "--yes", *selecting(site.hosts), *as_root, code=3)
    assert "--without-auth" in refused.stderr
    assert "Authentication is enabled now" in undo(site, with_second, *as_root, "--without-auth")
    assert has(site, "second")


def test_static_pods_are_restored_without_a_cluster_file(three_hosts, tmp_path):
    hosts, site = three_hosts.hosts[:1], Site(three_hosts, tmp_path)
    build(hosts, KUBEADM, ETCD[NEW])
    wait_until_healthy(site, hosts)
    site.run("kv", "put", "/early", "x", *selecting(hosts))
    site.run("backup", "save", "etcd.db", *selecting(hosts))
    site.run("kv", "put", "/late", "x", *selecting(hosts))

    done = site.run("restore", "etcd.db", "--yes", *selecting(hosts), timeout=600)

    assert "restored and verified" in done.stdout and not site.file.exists()
    site.run("kv", "get", "/early", *selecting(hosts))
    site.run("kv", "get", "/late", *selecting(hosts), code=1)
