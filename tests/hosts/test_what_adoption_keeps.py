"""etcdpilot's files meet those of an installer, and directories that others have created."""

import re
from copy import replace

import pytest

from lab.hosts.installations.field_layouts import DATA_BEHIND_LINK, DATA_IS_HOME
from lab.hosts.installations.foreign_layouts import KUBERNETES
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import selecting
from tests.hosts.tutorial_cluster import Tutorial

pytestmark = [only_long, pytest.mark.timeout(600)]


def test_settings_replaced_files_and_the_home_outlast_a_takeover(three_hosts, tmp_path):
    service = f"{DATA_IS_HOME.service}OOMScoreAdjust=77\nLimitNPROC=4321\nExecStartPost=/bin/true\n"
    site = Tutorial(three_hosts, tmp_path, replace(DATA_IS_HOME, service=service), members=1)
    (host,), data = site.hosts, DATA_IS_HOME.data
    before = {path: host.read(path) for path in DATA_IS_HOME.certificates[0]}
    site.save_snapshot()
    site.adopt()
    assert all(each in site.said for each in ("installer", "ExecStartPost", "CA key"))
    assert site.has_nothing_to_do()
    site.follow(["restart"])
    site.follow(["pki", "renew"])
    assert [host.show("etcd", each) for each in ("OOMScoreAdjust", "LimitNPROC")] == ["77", "4321"]
    for path, text in before.items():
        assert host.read(f"{path}.before-etcdpilot") == text != host.read(path)
    site.follow(["restore", "FILE"])
    site.stop()
    host.run(f"rm -r {data}/member")
    site.follow(["restore", "FILE"])
    assert site.is_repaired()
    host.run(f"test -f {data}/.bashrc")


def test_a_restored_member_stays_on_the_disk_behind_its_link(three_hosts, tmp_path):
    site = Tutorial(three_hosts, tmp_path, DATA_BEHIND_LINK, members=1)
    (host,), data = site.hosts, DATA_BEHIND_LINK.data
    site.save_snapshot()
    site.stop()
    site.adopt()
    site.follow(["restore", "FILE"])
    assert site.is_repaired()
    host.run(f"test -L {data} && ls {data}/member/snap/db {data}/member.aside-*/snap/db")


def test_an_open_key_is_the_same_warning_before_and_after_an_adoption(three_hosts, tmp_path):
    site = Tutorial(three_hosts, tmp_path, KUBERNETES, members=1)
    site.hosts[0].run(f"chmod 644 {KUBERNETES.certificates[0][1]}")
    before = site.json_output("doctor", *selecting(site.hosts))
    site.adopt()
    for report in (before, site.json_output("doctor")):
        assert [x["severity"] for x in report["findings"] if x["rule"] == "TLS-009"] == ["warning"]


def test_the_first_apply_names_a_closed_directory_and_doctor_a_failed_start(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    host.run("mkdir -m 0700 /etc/etcd")
    site = Site(three_hosts, tmp_path).init(host.address)
    (command,) = re.findall(r"chmod .*", site.apply(code=3))
    host.run(command)
    drop_in = "/etc/systemd/system/etcd.service.d"
    host.run(
        f"mkdir {drop_in}; printf '[Service]\\nInaccessiblePaths=/etc/etcd/tls' >{drop_in}/a.conf"
    )
    site.apply(code=6)
    until(lambda: host.show("etcd", "NRestarts") != "0", 60)
    said = site.run("doctor", code=1).stdout
    print(said)
    assert "/etc/etcd/tls/" in said
    host.run(f"rm -r {drop_in}; systemctl daemon-reload")
    site.apply()
    assert site.healthy()
