"""A healthy cluster of somebody else, with TLS and users, returns to a kept copy."""

import pytest

from lab.hosts.installations.foreign_layouts import ETCDADM
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.broken_cluster import Broken, files_of
from tests.hosts.host_option import selecting
from tests.support.way_back import WITH_LOSS, printed_way_back

pytestmark = [pytest.mark.timeout(1200), only_long]
ROOT = "--user root:secret"


def test_one_host_and_a_login_are_enough_to_go_back(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, ETCDADM)
    first, before = site.hosts[0], [files_of(host) for host in site.hosts]

    def run(*words, code=0):
        done = site.run(*words, *ROOT.split(), code=code, timeout=600)
        print(done.stdout, done.stderr)
        return done.stdout

    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        assert site.etcdctl(words)
    site.restart_after(f"cp -a {ETCDADM.data}/member {ETCDADM.data}/member.bak", first)
    until(lambda: site.etcdctl(f"{ROOT} put later x"), 60)
    kept = f"etcd-1:{ETCDADM.data}/member.bak"
    way = printed_way_back(
        run("repair", "--rebuild", "--backup", kept, *WITH_LOSS, *selecting([first]))
    )
    assert not site.etcdctl(f"{ROOT} get later | grep -qx x")
    until(lambda: site.etcdctl(f"{ROOT} put since x"), 60)

    run(*way.restore, code=3)
    run(*printed_way_back(run(*way.restore, "--yes")).keys, "--yes")

    assert all(site.etcdctl(f"{ROOT} get {key} | grep -qx x") for key in ("later", "since"))
    assert [files_of(host) for host in site.hosts] == before
