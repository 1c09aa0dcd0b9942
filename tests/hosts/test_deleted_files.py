"""A restore stops a member that runs on deleted files, and its keys survive."""

import re

import pytest

from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long

pytestmark = [only_long, pytest.mark.timeout(900)]


def test_a_restore_copies_the_deleted_files_of_a_service(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    site = Site(three_hosts, tmp_path).init(host.address)
    site.apply()
    site.run("backup", "save")
    site.ctl("put", "later", "only-in-deleted-files")
    host.run("rm /var/lib/etcd/member/*/*")

    said = site.run("restore", "latest", "--yes-i-mean", site.name, timeout=400).stdout

    rescued = host.root / re.search(r"etcd-0: /(\S+-rescued)", said)[1]
    site.run("kv", "undo", "later", "--backup", str(rescued), "--only-missing", "--yes")
    assert "only-in-deleted-files" in site.ctl("get", "later")
