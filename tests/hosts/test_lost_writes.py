"""Without a cluster file, a cluster that serves is not healthy if it has lost its data."""

import re
import shlex

import pytest

from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.broken_cluster import USUAL, Broken
from tests.hosts.host_option import selecting

pytestmark = [pytest.mark.timeout(1200), only_long]


def start_empty(site, name):
    site.restart_after(f"cd {USUAL.data} && mv member {name}")
    for host in site.hosts:  # more writes than the old data has
        until(lambda host=host: site.etcdctl("put /new x", at=host), 60)


def test_an_empty_start_is_an_error_until_it_is_accepted_or_undone(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    hosts = selecting(site.hosts)
    start_empty(site, "member.bak")
    said = site.run("doctor", *hosts, code=1).stdout
    assert "DATA-031" in said and "DATA-031" in site.run("status", *hosts, code=1).stdout
    assert "/kept/" in site.run(*shlex.split(re.search(r"backup diff .*", said)[0])).stdout
    assert "--accept-data-loss" in site.repair(code=3)

    site.run(
        *shlex.split(re.search(r"repair .*--rebuild .*", said)[0]), "--yes", "--accept-data-loss"
    )
    site.assert_whole()
    site.run("doctor", *hosts)

    start_empty(site, "member.old")
    assert "DATA-031" in site.repair("--accept-data-loss")
    (tmp_path / "state").rename(tmp_path / "state of another machine")
    site.run("doctor", *selecting(site.hosts[1:]))
    site.hosts[0].run(f"test -s {USUAL.data}/member.old/snap/db")
