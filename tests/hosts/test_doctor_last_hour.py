"""`doctor --host` finds causes in the journals, and prefers what the files show."""

import json
import time

import pytest

from etcdpilot.hosts.scripts.etcd_search import OWN_KILL
from lab.hosts.installations.foreign_layouts import KUBERNETES
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.programs import run
from lab.support.waits import until
from tests.hosts.broken_cluster import USUAL, WIPE, Broken
from tests.hosts.host_option import selecting
from tests.hosts.printed_remedies import SETTINGS

pytestmark = pytest.mark.timeout(400)


@pytest.fixture
def site(three_hosts, tmp_path):
    return Broken(three_hosts, tmp_path, USUAL)


def findings(site, code):
    done = site.run("doctor", *selecting(site.hosts), "-o", "json", code=code)
    return json.loads(done.stdout)["findings"]


def test_a_stall_and_a_crash_that_are_over_are_warnings(site):
    _, slow, killed = site.hosts
    slow.slow_disk("etcd", 1200)
    site.etcdctl("put a b", at=slow)
    until(lambda: "slow fdatasync" in slow.output_of("journalctl -u etcd"), 30)
    slow.stop_injecting()
    killed.run("systemctl kill -s KILL etcd; sleep 1; systemctl start etcd")
    until(lambda: all(site.etcdctl("get a", at=each) for each in site.hosts), 60)
    places = {x["rule"]: x["where"] for x in findings(site, 0) if "The log says" in x["why"]}
    assert site.named(2) in places["DISK-002"] and places["CLU-072"] == site.named(3)


@only_long
def test_peers_that_refuse_each_others_source_address_are_the_cause(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, KUBERNETES)
    site.stop()
    try:
        for host in site.hosts:
            other = host.address.replace(".0.1", ".0.11")
            three_hosts.add_second_address(host, other)
            with three_hosts.inside_host(host.name):
                for peer in (each.address for each in site.hosts if each is not host):
                    run(["ip", "route", "add", peer, "dev", "eth0", "src", other])
        site.start()
        until(lambda: site.hosts[0].output_of("journalctl -u etcd").count("rejected") > 30, 60)
        first, *rest = findings(site, 1)
    finally:
        three_hosts.remove_additional_addresses()
    assert first["rule"] == "CLU-072" and "address" in first["what"]
    assert [x["cause"]["rule"] for x in rest if x["severity"] == "critical"] == ["CLU-072"]


@only_long
def test_founders_with_one_name_get_distinct_ones(site):
    names = "|".join(map(site.named, (1, 2, 3)))
    site.restart_after(
        f"{WIPE}; journalctl --rotate --vacuum-size=1; sed -i -E 's/{names}/etcd/g' {SETTINGS}"
    )
    site.wait_for_failure()
    assert "3 members have the same `name`" in findings(site, 1)[0]["what"]
    site.repair("--accept-guess")
    assert all(site.etcdctl("get a", at=each) for each in site.hosts)


@only_long
def test_a_misspelled_peer_variable_of_two_members_is_no_firewall(site):
    site.restart_after(f"sed -i s/LISTEN_PEER_URLS/LISTEN_PEER_URL/ {SETTINGS}", *site.hosts[1:])
    until(lambda: all(each.runs("etcd") for each in site.hosts), 30)
    assert "CLU-011" not in site.repair()
    site.assert_whole()


@only_long
@pytest.mark.parametrize("verb", ["kill -s STOP", "freeze"])
def test_a_suspended_majority_is_named_and_restarted(site, verb):
    if verb == "freeze" and "cgroup2" not in site.hosts[0].output_of("stat -f /sys/fs/cgroup"):
        pytest.skip("systemd freezes units only with cgroups v2")
    for host in site.hosts[1:]:
        host.run(f"systemctl {verb} etcd")
    assert "its process is suspended" in site.repair()
    assert all("status=9/KILL" in host.journal("etcd") for host in site.hosts[1:])
    assert all(OWN_KILL in host.journal("etcd") for host in site.hosts[1:])
    site.assert_whole()


@only_long
def test_a_changed_path_is_named_instead_of_the_disk(three_hosts, tmp_path):
    site = Site(three_hosts, tmp_path)
    site.init(*(each.address for each in three_hosts.hosts))
    site.run("apply", "--yes")
    host = three_hosts.hosts[1]
    host.run("sed -i /^ETCD_DATA_DIR/s,/var/lib/etcd,/var/lib/etcd2, /etc/etcd/etcd.env")
    host.run("systemctl restart etcd", check=False)
    first = json.loads(site.run("doctor", "-o", "json", code=1).stdout)["findings"][0]
    assert first["what"].startswith("ETCD_DATA_DIR is /var/lib/etcd2 on its host, but the cluster")
    assert f"  etcd-1  {first['rule']}\n  {first['what']}" in site.run("repair", "--yes").stdout


@only_long
def test_the_data_of_an_etcd_without_a_service_is_named(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    host.run("install -D /dev/null /root/default.etcd/member/wal/0.wal")
    done = Site(three_hosts, tmp_path).run("doctor", "--host", host.address, code=2)
    assert "/root/default.etcd" in done.stderr


@only_long
def test_a_lookup_that_fails_at_one_member_is_an_error_until_it_is_corrected(site):
    names = "".join(f"{host.address} n{at}.corp.test\n" for at, host in enumerate(site.hosts))
    to_names = "; ".join(
        f"s,{host.address}:2380,n{at}.corp.test:2380,g" for at, host in enumerate(site.hosts)
    )
    add_names = f"printf %s '{names}' >> /etc/hosts"
    site.restart_after(
        f"{WIPE}; {add_names}; sed -i '/LISTEN_PEER/! {{{to_names}}}' {SETTINGS}",
    )
    until(lambda: all(site.etcdctl("get a", at=each) for each in site.hosts), 60)
    *others, cut_off = site.hosts
    cut_off.run("grep -v corp.test /etc/hosts > /root/hosts; cat /root/hosts > /etc/hosts")

    def errors():
        done = site.run("doctor", *selecting(site.hosts), "-o", "json", code=None)
        found = json.loads(done.stdout)["findings"]
        return [each for each in found if each["severity"] in ("error", "critical")]

    time.sleep(6)  # Go remembers /etc/hosts for five seconds
    for host in others:
        host.run("systemctl restart etcd")
    until(lambda: any("does not resolve" in each["what"] for each in errors()), 120)
    (error,) = errors()
    print(site.run("doctor", *selecting(site.hosts), code=1).stdout)
    assert (error["rule"], error["where"]) == ("CLU-085", site.named(3))
    lookup = error["commands"][0]["line"]
    assert cut_off.run(lookup, check=False).returncode
    cut_off.run(f"{add_names}; {lookup}")
    until(lambda: not errors(), 60)
