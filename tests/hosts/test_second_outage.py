"""A cluster of somebody else breaks again after `repair` has healed it."""

import json
import re
import shlex
import shutil

import pytest

from lab.hosts.installations.field_layouts import DEBIAN_PACKAGE
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.broken_cluster import USUAL, WIPE, Broken
from tests.hosts.host_option import lines_of, problems, selecting

pytestmark = [pytest.mark.timeout(1200), only_long]
ROOT = ("--user", "root:secret")
NAMES = ("etcd-1", "etcd-2", "etcd-3")


def test_a_cluster_keeps_its_keys_through_one_outage_after_another(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    heal_deleted_databases_in_turn(site)
    empty_a_repaired_member_and_a_second_one(site)
    let_emptied_members_found_a_cluster(site)
    site.assert_whole()
    for key in (*NAMES, "between"):
        assert site.etcdctl(f"get {key} | grep -qx x"), key


def test_so_does_one_with_logins_and_an_old_release(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, DEBIAN_PACKAGE)
    site.enable_authentication()
    save_a_backup_without_a_user(site)
    start_a_member_without_a_user(site)
    empty_a_repaired_member_and_a_second_one(site, *ROOT)
    rebuild_from_a_deleted_database(site)
    site.check_health(*selecting(site.hosts), *ROOT)
    for key in ("/kept/0", "between"):
        assert site.etcdctl(f"{shlex.join(ROOT)} get {key} | grep -qx x"), key


def heal_deleted_databases_in_turn(site):
    """With a raft snapshot, a member cannot build its database again from its WAL."""
    site.restart_after("echo ETCD_SNAPSHOT_COUNT=5 >>/etc/default/etcd")
    for _ in range(10):
        site.write_keys_again(site.hosts[0])
    delete_databases(site)
    site.run("backup", "save", "early.db", *selecting(site.hosts))
    words = ("repair", "--yes", "--rebuild", "--backup", "early.db", *selecting(site.hosts))
    assert site.json_output(*words)["error"]["code"] == "REF-055"

    for name, host in zip(NAMES, site.hosts, strict=True):
        (finding,) = (each for each in findings(site, "DATA-021") if lines_of(each))
        assert finding["where"] == name
        copy, save, _only_if_that_fails, stop, repair = lines_of(finding)
        host.run(copy)
        site.run(*arguments_of(save))
        until(lambda name=name: site.etcdctl(f"put {name} x"), 60)
        host.run(stop)
        site.run(*arguments_of(repair), "--yes", code=0 if name == NAMES[-1] else 1)
    assert not findings(site, "DATA-021")


def rebuild_from_a_deleted_database(site):
    """etcd 3.4.23 sends no snapshot of a deleted database, so no member can rejoin."""
    delete_databases(site)
    (finding,) = (each for each in findings(site, "DATA-021", *ROOT) if lines_of(each))
    copy, convert, rebuild = lines_of(finding)
    site.hosts[0].run(f"cd /root; {copy}")
    shutil.copy(site.hosts[0].root / "root/rescued.db", site.folder)
    site.run(*arguments_of(convert))
    site.stop()
    said = site.run(*arguments_of(rebuild), "--yes", "--accept-data-loss").stdout
    assert "no key is lost or changed" in said


def empty_a_repaired_member_and_a_second_one(site, *login):
    """The repaired member starts under its first ID, which the cluster has removed."""
    survivor, repaired, second = site.hosts
    site.stop(repaired)
    repaired.run(WIPE)
    until(lambda: site.etcdctl(f"{shlex.join(login)} put between x"), 60)
    site.repair(*login)
    since, before_loss = len(repaired.journal("etcd")), len(survivor.journal("etcd"))
    site.stop(repaired, second)
    # A leader's heartbeat would make the empty member panic before it hears of its removal.
    until(lambda: "lost leader" in survivor.journal("etcd")[before_loss:], 60)
    site.restart_after(WIPE, repaired, second)
    until(lambda: "permanently removed" in repaired.journal("etcd")[since:], 60)

    causes = [(each["rule"], each["where"]) for each in diagnosis(site, *login)]
    assert causes[:2] == [("DATA-001", "etcd-2"), ("DATA-001", "etcd-3")]
    assert "CLU-031" not in dict(causes)
    asked = site.repair(*login, code=3)
    assert not re.search("--lost|--accept-data-loss|gone for good|unreachable", asked)
    assert "`initial-cluster-state` to `existing`" in site.repair("--rebuild", *login)
    assert site.etcdctl(f"{shlex.join(login)} member list | grep -c started | grep -qx 3")
    assert findings(site, "CLU-016", *login)

    kept = site.json_output("backup", "list", *selecting(site.hosts), *login)["kept_copies"]
    assert {each["revision"] for each in kept if each["member"] == "etcd-3"} >= {1}
    assert not any(each["problem"] for each in kept if each["revision"] == 1)


def let_emptied_members_found_a_cluster(site):
    """The advice to set `initial-cluster-state` was not followed."""
    emptied = site.hosts[1:]
    site.restart_after(WIPE, *emptied)
    until(lambda: site.etcdctl("get a", at=emptied[0]), 60)

    shown = diagnosis(site)
    mentioned = re.findall(r"[A-Z]+-\d{3}", " ".join(each["remedy"] for each in shown))
    assert shown[0]["rule"] == "CLU-001"
    assert set(mentioned) <= {each["rule"] for each in shown}
    asked = site.repair(code=3)
    assert re.findall(r"--member (\S+)", asked) == ["etcd-1", "etcd-2"]
    assert "unusable" not in asked
    site.repair("--member", "etcd-1")

    for host in site.hosts:
        host.run("sed -i s/STATE=new/STATE=existing/ /etc/default/etcd")
    assert not findings(site, "CLU-016")


def save_a_backup_without_a_user(site):
    refused = site.run("backup", "save", "etcd.db", *selecting(site.hosts), code=6)
    site.run(*arguments_of(last_command(refused.stderr)))
    assert (site.folder / "etcd.db").exists()


def start_a_member_without_a_user(site):
    stopped = site.hosts[1]
    stopped.run("systemctl stop etcd")
    said = site.repair(code=None)
    assert "rejoin" not in said
    again = last_command(said)
    assert again.startswith("etcdpilot repair") and again.endswith("--user root")
    site.run(*arguments_of(again), "--yes")
    assert stopped.runs("etcd")
    assert not stopped.output_of(f"find {site.layout.data} -name 'member.aside*'").strip()


def delete_databases(site):
    for host in site.hosts:
        host.run(f"rm {site.layout.data}/member/snap/db")


def diagnosis(site, *login):
    printed = site.run("doctor", *selecting(site.hosts), *login, "-o", "json", code=None).stdout
    print(json.dumps(json.loads(printed)["findings"], indent=1))
    return problems(printed)


def findings(site, rule, *login):
    return [each for each in diagnosis(site, *login) if each["rule"] == rule]


def last_command(output):
    return re.findall(r"(?m)^ +(etcdpilot .*)$", output)[-1]


def arguments_of(line):
    """Add the password for which a printed command would ask."""
    return shlex.split(line.replace("--user root", shlex.join(ROOT)))[1:]
