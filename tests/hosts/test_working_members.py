"""Members answer etcdpilot, but their clients cannot reach them, or they would not start again."""

import json

import pytest

from lab.hosts.installations.own_cluster import Site
from lab.hosts.perimeter import closed_to_all, only_ssh
from lab.support.extent import only_long
from tests.hosts.broken_cluster import USUAL, Broken
from tests.hosts.host_option import selecting
from tests.hosts.printed_remedies import SETTINGS, follow

pytestmark = [only_long, pytest.mark.timeout(600)]


def diagnosed(site, *words):
    report = json.loads(site.run("doctor", "-o", "json", *words, code=None).stdout)
    health, errors = report["health"], [x for x in report["findings"] if x["severity"] == "error"]
    answers = [health["questions"][each] for each in ("clients", "restart")]
    print(*answers, *(f"{x['rule']} {x['what']}" for x in report["findings"]), sep="\n")
    print(*(each["remedy"] for each in errors), sep="\n")
    return (health["verdict"], *(each["answer"] for each in answers)), errors


def test_closed_ports_and_changed_files_of_units_by_hand(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    (first, second, third), every = site.hosts, selecting(site.hosts)
    with only_ssh(site.lab):
        assert diagnosed(site, *every)[0] == ("healthy", "yes", "yes")
        assert diagnosed(site, *selecting([first]))[0] == ("healthy", "not-checked", "not-checked")
    with closed_to_all(site.lab, *site.hosts):
        assert diagnosed(site, *every)[0] == ("unhealthy", "no", "yes")
        assert "firewall" in site.run("status", *every, code=1).stdout
        assert diagnosed(site, *selecting([first]))[0][0] == "unproven"

    first.run(f"echo ETCD_QUOTA_BACKEND_BYTES=8GB >>{SETTINGS}")
    second.run(f"sed -i '/^ExecStart/i EnvironmentFile=/etc/gone' {USUAL.unit}")
    third.run(f"sed -i 's/$DAEMON_ARGS/--name=${{ETCD_NAME}}/' {USUAL.unit}")
    answers, errors = diagnosed(site, *every)
    assert answers == ("unhealthy", "yes", "no")
    assert [each["rule"] for each in errors] == ["CLU-081"] * 3
    site.run("status", *every)
    follow(errors[0], site, first)
    assert [each["rule"] for each in diagnosed(site, *every)[1]] == ["CLU-081"] * 2


def test_an_edit_by_hand_under_a_member_of_a_cluster_file(three_hosts, tmp_path):
    site = Site(three_hosts, tmp_path / "site")
    site.init().apply()
    with only_ssh(site.lab):
        assert diagnosed(site)[0] == ("healthy", "yes", "yes")
    host = site.member("etcd-1")
    variables = host.show("etcd", "EnvironmentFiles").split()[0]
    host.run(f"echo ETCD_SNAPSHOT_COUNT=many >>{variables}")
    assert diagnosed(site)[0] == ("unhealthy", "yes", "no")
    site.run("status")
    site.apply()
    assert diagnosed(site)[0] == ("healthy", "yes", "yes")


def test_repair_restarts_no_member_that_could_not_reconnect(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL)
    first = site.hosts[0]
    process = first.show("etcd", "MainPID")
    with closed_to_all(site.lab, *site.hosts, packets="tcp dport 2380 tcp flags == syn"):
        assert diagnosed(site, *selecting(site.hosts))[0] == ("unhealthy", "yes", "not-checked")
        first.run(f"echo ETCD_FORCE_NEW_CLUSTER=true >>{SETTINGS}")
        assert "would not reach its peers" in site.repair(code=None)
    assert first.show("etcd", "MainPID") == process
    site.repair()
    site.assert_whole()
