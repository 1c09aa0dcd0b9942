"""The keys of a member that runs on deleted or moved files survive."""

import re
import signal

import pytest

from lab.hosts.installations.foreign_layouts import DEBIAN, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD
from tests.hosts.host_option import selecting, wait_until_healthy

pytestmark = [only_long, pytest.mark.timeout(900)]


def test_a_restore_copies_the_deleted_files_of_a_service(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    site = Site(three_hosts, tmp_path).init(host.address)
    site.apply()
    site.run("backup", "save")
    site.ctl("put", "later", "only-in-deleted-files")
    host.run("rm /var/lib/etcd/member/*/*")

    said = site.run("restore", "latest", "--yes-i-mean", site.name, timeout=400).stdout

    site.run("undo", re.search(r"etcdpilot undo (\w+)", said)[1], "--only-missing", "--yes")
    assert "only-in-deleted-files" in site.ctl("get", "later")


def test_a_service_is_not_restarted_on_an_older_copy_of_its_data(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    site = Site(three_hosts, tmp_path).init(host.address)
    site.apply()
    host.run("cd /var/lib; cp -a etcd /srv/new; mv etcd etcd.old; ln -s /srv/new etcd")
    site.ctl("put", "later", "only-in-moved-files")

    assert "would lose its data" in site.run("restart", "--yes", code=3).stderr
    assert "/var/lib/etcd.old/member/" in site.run("doctor", code=1).stdout
    assert "DATA-021" in site.run("status", code=1).stdout

    host.run("cd /var/lib; rm etcd; mv etcd.old etcd")
    site.run("restart", "--yes")
    assert "only-in-moved-files" in site.ctl("get", "later")


def test_the_deleted_files_of_a_foreign_member_that_hangs_are_copied_first(three_hosts, tmp_path):
    hosts = three_hosts.hosts[:3]
    build(hosts, DEBIAN, ETCD["3.5.30"])
    site = Site(three_hosts, tmp_path / "site")
    wait_until_healthy(site, hosts)
    site.run("kv", "put", "later", "only-in-deleted-files", *selecting(hosts))
    until(
        lambda: hosts[2].run("grep -rq only-in-del /var/lib/etcd", check=False).returncode == 0, 30
    )
    hosts[2].kill("etcd", signal.SIGSTOP)
    hosts[2].run("rm /var/lib/etcd/*/member/*/*")

    said = site.run("repair", "--yes", *selecting(hosts), timeout=600).stdout

    assert "keep a copy of the deleted files" in said
    hosts[2].run("grep -rq only-in-deleted-files /var/lib/etcd/*-rescued")
