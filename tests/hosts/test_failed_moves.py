"""Something fails while a member moves to another host, before the old member has left."""

import re

import pytest

from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until

pytestmark = [only_long, pytest.mark.timeout(600)]


def half_moved(lab, folder, size, last_step="promote"):
    site = Site(lab, folder)
    site.init(*(host.address for host in lab.hosts[:size]))
    site.write(re.sub(r"(quota-backend-bytes:).*", r"\1 2097152", site.file.read_text())).apply()
    move = ("member", "replace", "etcd-0", lab.hosts[3].address)
    plan = site.run(*move, code=3).stdout  # without --yes, it only shows the plan
    number = int(re.search(rf"(\d+)\. {last_step}", plan)[1])
    site.run_and_kill(f"after:{2 * number}", *move, "--yes")
    site.expire_locks()
    states = [each["state"] for each in site.json_output("status")["members"]]
    assert len(states) == size + 1 and states.count("voting") == size + (last_step == "promote")
    site.ctl("put", "kept", "to the end")
    return site, lab.hosts[0], lab.hosts[3]


def repair_and_finish_move(site, *options):
    """A repair lets the new member join, and leaves the removal of the old one to `apply`."""
    said = site.run("repair", "--yes", *options, timeout=400).stdout
    assert [each["state"] for each in site.json_output("status")["members"]] == ["voting"] * 4
    assert "etcdpilot apply" in said
    site.apply()
    return said


def assert_healthy_on(site, host):
    assert site.healthy() and site.has_nothing_to_do()
    assert host.address in site.file.read_text() and "retire" not in site.file.read_text()
    assert site.ctl("get", "kept", "--print-value-only") == "to the end\n"


def test_a_new_member_with_a_damaged_database_joins_anew(five_hosts, tmp_path):
    site, _, new = half_moved(five_hosts, tmp_path, 3)
    new.run("systemctl stop etcd; truncate -s 9000 /var/lib/etcd/member/snap/db")
    new.run("systemctl start --no-block etcd")
    until(lambda: new.show("etcd", "Result") != "success", 60)
    repair_and_finish_move(site)
    assert_healthy_on(site, new)


def test_the_move_to_a_lost_host_is_taken_back(five_hosts, tmp_path):
    site, old, new = half_moved(five_hosts, tmp_path, 3)
    new.power_cut()
    assert "--lost etcd-0" in site.run("repair", "--yes", code=3).stderr
    print(site.run("repair", "--yes", "--lost", "etcd-0", timeout=400).stdout)
    assert_healthy_on(site, old)


def test_the_only_member_is_recovered_on_its_old_host(five_hosts, tmp_path):
    site, old, new = half_moved(five_hosts, tmp_path, 1)
    new.power_cut()
    for edit in site.json_output("doctor")["next_step"]["edits"]:
        line = f"{edit['key']}: '{edit['value']}'"
        site.write(re.sub(rf"\b{edit['key']}: [^\s,}}]+", line, site.file.read_text()))
    site.run("recover", "quorum", "--yes-i-mean", site.name, timeout=400)
    site.apply()
    assert_healthy_on(site, old)


def test_a_database_that_fills_up_beside_the_learner_is_repaired(five_hosts, tmp_path):
    site, _, new = half_moved(five_hosts, tmp_path, 3, "start")
    puts = (site.run("kv", "put", "big", "x" * 120_000, code=None) for _ in range(40))
    assert any(each.returncode for each in puts) and "NOSPACE" in site.ctl("alarm", "list")
    assert "begun, but failed" not in repair_and_finish_move(site, "--delete-history")
    assert_healthy_on(site, new)
