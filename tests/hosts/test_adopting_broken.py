"""Two commands lead from nothing to a repair: `adopt` reads a broken cluster that was built by
hand, and these tests then run its next step."""

from __future__ import annotations

import re
from copy import replace
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.installations.foreign_layouts import (
    ALLBLUE,
    CONF,
    DEBIAN,
    ETCDADM,
    KUBESPRAY,
    MASTERS,
    ROLE,
    SERVICES,
    Layout,
    clear,
)
from lab.support.extent import LONG, only_long
from lab.support.waits import until
from tests.hosts.tutorial_cluster import Tutorial

long = pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
PASSWORD = {"ETCDPILOT_PASSWORD": "secret"}


@long
def test_a_stopped_cluster_of_every_layout_gets_the_file_of_the_running_one(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(1)
    for number, layout in enumerate(SERVICES):
        site = Tutorial(three_hosts, tmp_path / str(number), layout, 1)
        assert site.adopt() == []
        running = site.file.read_text()
        site.stop()
        assert site.adopt() == [["apply"]]
        assert site.file.read_text() == running
        site.follow(["apply"])
        assert site.is_repaired()
        clear(site.hosts)


@long
def test_a_stopped_cluster_is_started_and_its_damaged_member_replaced(
    three_hosts: Lab, tmp_path: Path
) -> None:
    site = Tutorial(three_hosts, tmp_path, KUBESPRAY)
    site.stop()
    site.damage_database(site.hosts[2])
    site.adopt()
    site.follow(["repair"])
    assert site.is_repaired()


@long
@pytest.mark.parametrize("fault", ["database", "no data"])
def test_a_member_in_a_crash_loop_is_replaced(fault: str, three_hosts: Lab, tmp_path: Path) -> None:
    site = Tutorial(three_hosts, tmp_path, MASTERS)
    broken = site.hosts[0]
    site.stop(broken)
    site.damage_database(broken) if fault == "database" else broken.run(
        "rm -r /var/lib/etcd/member"
    )
    site.start(broken)
    until(lambda: broken.show("etcd", "NRestarts") != "0", 60)
    (replacement,) = site.adopt()
    assert replacement == ["member", "replace", "master-1"]
    site.follow(replacement)
    assert site.is_repaired()


@long
def test_a_missing_host_is_replaced_and_does_no_harm_when_it_returns(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(4)
    site, spare = Tutorial(three_hosts, tmp_path, CONF), three_hosts.hosts[3]
    site.hosts[2].power_cut()
    until(lambda: site.etcdctl("put a b"), 60)
    (replacement,) = site.adopt()
    assert replacement == ["member", "replace", "etcd3", "HOST"]
    site.follow([*replacement[:-1], spare.address])
    site.hosts[2].start_booting()
    until(lambda: site.hosts[2].runs("sshd"), 60)
    site.apply()
    assert site.is_repaired()


@only_long
@pytest.mark.parametrize("layout", [ALLBLUE, KUBESPRAY], ids=lambda x: x.name)
def test_a_lost_quorum_is_recovered_from_one_host_and_the_others_rejoin_when_they_return(
    layout: Layout, three_hosts: Lab, tmp_path: Path
) -> None:
    site = Tutorial(three_hosts, tmp_path, layout)
    survivor, *gone = site.hosts
    for host in gone:
        host.power_cut()
    (recovery,) = site.adopt(hosts=[survivor])
    assert recovery == ["recover", "quorum", "--lost", site.named(2), "--lost", site.named(3)]
    site.follow(recovery)
    assert site.has_its_keys()
    site.ctl("put", "after", "the recovery")
    for host in gone:  # they have a quorum of the old cluster
        host.start_booting()
    for host in gone:
        host.wait_until_up()
    until(lambda: site.etcdctl("get a", at=gone[0]), 60)
    assert site.run("status", code=None).returncode
    print(site.apply(timeout=300))
    assert site.is_repaired() and len(site.json_output("status")["members"]) == 3
    for host in gone:
        assert site.etcdctl("get after | grep recovery", at=host)


@long
@pytest.mark.parametrize("fault", ["database", "no data"])
def test_a_backup_is_restored_if_no_member_has_sound_data(
    fault: str, three_hosts: Lab, tmp_path: Path
) -> None:
    site = Tutorial(three_hosts, tmp_path, ROLE)
    site.save_snapshot()
    site.stop()
    for host in site.hosts:
        site.damage_database(host) if fault == "database" else host.run(
            "rm -r /var/lib/etcd/member"
        )
    site.adopt()
    site.follow(["repair", "--backup", "FILE", "--rebuild", "--accept-data-loss"])
    assert site.is_repaired()


@long
def test_the_only_sound_member_recovers_the_others(three_hosts: Lab, tmp_path: Path) -> None:
    site = Tutorial(three_hosts, tmp_path, DEBIAN)
    site.stop()
    site.damage_database(site.hosts[0])
    site.hosts[1].run(f"rm -r {DEBIAN.data}")
    (recovery,) = site.adopt()
    assert recovery == ["recover", "data"]
    site.follow(recovery)
    site.apply()
    assert site.is_repaired()


EXPIRED = {
    "with the CA key": (ETCDADM, False, ["pki", "rescue"]),
    "the CA too": (ETCDADM, True, ["pki", "rescue", "--new-ca"]),
    "without the CA key": (KUBESPRAY, False, ["pki", "rescue", "--new-ca"]),
}


@long
@pytest.mark.parametrize("case", EXPIRED)
def test_expired_certificates_are_replaced(case: str, three_hosts: Lab, tmp_path: Path) -> None:
    layout, ca_too, command = EXPIRED[case]
    site = Tutorial(three_hosts, tmp_path, layout)
    site.stop()
    site.expire(ca_too=ca_too)
    site.start()
    assert site.adopt()[0] == command and "expired on" in site.said
    site.follow(command)
    assert site.is_repaired()


@long
@pytest.mark.parametrize("ca_too", [False, True])
def test_a_lost_quorum_is_recovered_although_the_certificates_have_expired(
    ca_too: bool, three_hosts: Lab, tmp_path: Path
) -> None:
    site = Tutorial(three_hosts, tmp_path, ETCDADM)
    site.stop()
    site.expire(ca_too=ca_too)
    for host in site.hosts[1:]:
        host.power_cut()
    site.follow(site.adopt()[0])
    assert site.has_its_keys()


@long
def test_hosts_with_the_data_of_different_clusters_are_refused(
    three_hosts: Lab, tmp_path: Path
) -> None:
    site = Tutorial(three_hosts, tmp_path, DEBIAN)
    stray = site.hosts[2]
    site.stop(stray)
    stray.run(f"rm -r {DEBIAN.data}/member; sed -i '/^ETCD_INITIAL_CLUSTER=/d' /etc/default/etcd")
    stray.run("systemctl start etcd")  # as a cluster of its own
    site.stop()
    assert site.adopt()[0][:2] == ["recover", "quorum"]
    for host in site.hosts:  # now nothing says that they belong together
        host.run("sed -i '/^ETCD_INITIAL_CLUSTER=/d' /etc/default/etcd")
    ours = max(site.adopt(code=3), key=len)
    assert "2 clusters" in site.said and stray.address not in ours
    site.write(site.run(*ours[: ours.index(">")]).stdout)
    assert stray.address in site.file.read_text()
    (removal,) = re.findall(r"(systemctl disable .*?) +\(on ", site.apply(code=3))
    stray.run(removal)
    site.follow(["member", "replace", site.named(3)])
    assert site.is_repaired()


@only_long
@pytest.mark.parametrize(
    "layout", [DEBIAN, KUBESPRAY, ETCDADM, CONF] if LONG else [KUBESPRAY], ids=lambda x: x.name
)
def test_a_cluster_with_authentication_is_adopted_also_without_its_password(
    layout: Layout, three_hosts: Lab, tmp_path: Path
) -> None:
    """With the CA key, and if etcd takes users from certificates, no password is needed."""
    three_hosts.clean(1)
    site = Tutorial(three_hosts, tmp_path, layout, 1)
    site.enable_authentication()
    needs_password = layout is not ETCDADM
    if needs_password:
        site.adopt("--user", "root:wrong", code=6)
        site.adopt("--user", "root:secret")
    with_password = site.file.read_text() if needs_password else None
    assert (
        site.adopt() == [["recover", "password"]][:needs_password]
        and ("ETCDPILOT_PASSWORD" in site.said) is needs_password
    )
    assert with_password in (None, site.file.read_text())
    site.stop()
    *_, start = site.adopt()
    site.follow(start, env=PASSWORD if needs_password else {})
    site.follow(["restart"])
    assert site.is_repaired() and "secret" not in site.file.read_text()


@long
def test_clients_that_needed_no_certificate_need_none_afterwards(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(1)
    for number, ca_key in enumerate((CONF.authority[1], "")):
        flags = re.sub(r"--(peer-)?trusted-ca-file=\S+", "", CONF.flags)
        layout = replace(CONF, flags=flags, authority=(CONF.authority[0], ca_key))
        site = Tutorial(three_hosts, tmp_path / str(number), layout, 1)
        assert site.adopt() == [] and site.has_nothing_to_do()
        site.follow(["restart"])
        host = site.hosts[0]
        anonymous = f"--endpoints https://{host.address}:2379 --cacert {CONF.authority[0]}"
        assert "x" in host.output_of(f"/usr/sbin/etcdctl {anonymous} get /kept/1")
        assert site.is_repaired()
        clear(site.hosts)


@only_long
@pytest.mark.rotates("wal")
@pytest.mark.parametrize("wal", ["/fast/wal", "/var/lib/etcd/wal"] if LONG else ["/fast/wal"])
def test_a_separate_wal_takes_part_in_every_repair(
    wal: str, three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(3 if LONG else 1)
    ((path, text),) = ROLE.files.items()
    for host in three_hosts.hosts:
        host.run("mkdir -m 777 /fast; mount -t tmpfs -o size=1g fast /fast")
    layout = replace(ROLE, files={path: f"{text}wal-dir: {wal}\n"})
    site = Tutorial(three_hosts, tmp_path, layout, len(three_hosts.hosts))
    first = site.hosts[0]
    site.save_snapshot()
    site.stop()
    assert site.adopt() == [["apply"]]
    site.follow(["apply"])
    site.follow(["restart"])
    site.edit((wal, "/elsewhere/wal"))
    assert "cannot be moved" in site.apply(code=3)
    site.edit(("/elsewhere/wal", wal))
    site.follow(["restore", "FILE"])
    assert site.is_repaired() and site.has_nothing_to_do()
    if LONG:
        site.stop(first)
        first.run(f"rm -r {wal}")  # its disk was replaced
        site.follow(["member", "replace", site.named(1)])
        site.ctl("put", "last", "write")
        site.stop()
        for host in site.hosts[1:]:
            host.run(f"rm -r {wal}")
        # The two lost WALs were a majority, so they may have had a later write.
        refused = site.run("recover", "quorum", "--yes-i-mean", site.name, code=3)
        assert "later writes may be missing" in refused.stderr
        site.follow(["recover", "quorum", "--accept-data-loss"])
        site.apply()
        assert site.is_repaired() and "write" in site.ctl("get", "last")
    first.run(f"ls {wal}/*.wal && test ! -e /var/lib/etcd/member/wal")
    site.run("destroy", "--yes-i-mean", site.name)
    first.run(
        f"test ! -e {wal} && ls /fast/wal.*/*.wal /var/lib/etcd.*/wal/*.wal 2>&- | grep -q wal$"
    )


@long
def test_a_single_member_gets_the_new_address_of_its_machine(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(2)
    site, old = Tutorial(three_hosts, tmp_path, DEBIAN, 1), three_hosts.hosts[1].address
    host = site.hosts[0]
    site.stop()
    host.run(
        f"sed -i 's/{host.address}/{old}/g' /etc/default/etcd; systemctl start etcd", check=False
    )
    (update,) = site.adopt()
    assert update == ["member", "update", "etcd-1", host.address]
    site.follow(update)
    assert site.is_repaired()
