"""On a small volume, a repair is refused before it changes anything, and its advice makes room."""

import re
import shlex

import pytest

from lab.hosts.installations.own_cluster import Site, pid
from lab.support.extent import only_long
from tests.hosts.broken_cluster import USUAL, WIPE, Broken
from tests.hosts.host_option import selecting

pytestmark = [pytest.mark.timeout(900), only_long]
VOLUME = "/var/lib/etcd"


def leave_free(host, mebibytes):
    size = f"$(($(stat -f -c '%a * %S' {VOLUME}) - {mebibytes << 20}))"
    host.run(
        f"rm -f {VOLUME}/member.filler; sync -f {VOLUME}; fallocate -l {size} {VOLUME}/member.filler"
    )
    host.run(f"truncate -s +1 {VOLUME}/member.filler")  # so it cannot be a database


def prune_as_printed(site, said):
    print(said)
    (line, *_) = re.findall(r"etcdpilot (backup prune .*)", said)
    print(site.run(*shlex.split(line), "--yes").stdout)


def has_both_segments(host, data):
    sizes = host.output_of(f"stat -c %s {data}/member/wal/*").split()
    return sizes == ["64000000"] * 2


def test_own_members_get_room_for_a_rejoin_and_without_most_hosts(three_hosts, tmp_path):
    host, *others = three_hosts.hosts
    host.disk(VOLUME, 400)
    site = Site(three_hosts, tmp_path / "site")
    site.init().apply()
    site.ctl("put", "kept", "1")
    site.run("backup", "save", "s.db")
    restore = ("restore", "s.db", "--yes-i-mean", "prod")
    leave_free(host, 131)
    site.run(*restore)
    assert has_both_segments(host, VOLUME)

    host.run(f"systemctl stop etcd; truncate -s 5000 {VOLUME}/member/snap/db")
    host.run("systemctl start --no-block etcd")
    leave_free(host, 70)
    members = site.ctl("member", "list")
    refused = site.run("repair", "--yes", code=3)
    assert site.ctl("member", "list") == members
    prune_as_printed(site, refused.stdout + refused.stderr)
    said = site.run("repair", "--yes", code=1).stdout  # the disk is still short
    assert "DATA-012" in said and f"etcd-0: {VOLUME}/member.aside-2" in said
    assert site.healthy()
    assert has_both_segments(host, VOLUME)

    for each in others:
        each.power_off()
    before = pid(host)
    refused = site.run(*restore, "--lost", "etcd-1", "--lost", "etcd-2", code=3)
    assert pid(host) == before
    (line,) = re.findall(r"etcdpilot (backup prune .*)", refused.stderr)
    site.run(*shlex.split(line), "--yes", "--accept-data-loss")
    assert "member.aside" not in host.output_of(f"ls {VOLUME}")


def test_units_of_others_get_room_for_a_rejoin_and_a_rebuild(three_hosts, tmp_path):
    host, *others = three_hosts.hosts
    host.disk(VOLUME, 400)
    site, data = Broken(three_hosts, tmp_path, USUAL), USUAL.data
    copy = f"cp -a --sparse=never {data}/member {data}/member.bak"
    site.stop(host)
    host.run(f"{copy}; truncate -s 5000 {data}/member/snap/db")
    leave_free(host, 70)
    site.start(host)
    site.wait_for_failure(host)
    members = site.etcdctl("member list", at=others[0])
    assert "member.bak" in site.run("doctor", *selecting(site.hosts), code=1).stdout
    refused = site.repair(code=3)
    assert site.etcdctl("member list", at=others[0]) == members
    prune_as_printed(site, refused)
    assert "DATA-012" in site.repair(code=1)
    assert has_both_segments(host, data)

    host.run(
        f"rm -r {VOLUME}/member.filler {data}/member.aside-*; {copy}; rm {data}/member.bak/wal/*.tmp"
    )
    site.stop(*others)
    for each in others:
        each.run(WIPE)
    leave_free(host, 9)
    before = pid(host)
    refused = site.repair("--rebuild", "--accept-data-loss", code=3)
    assert pid(host) == before
    prune_as_printed(site, refused)
    assert "DATA-012" in site.repair("--rebuild", "--accept-data-loss", code=1)
    site.assert_whole()
    assert has_both_segments(host, data)
