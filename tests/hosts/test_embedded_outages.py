"""Emergencies of the imitations of k3s, RKE2 and k0s. Each ends with the printed steps."""

import json
import re
import shlex

import pytest

from lab.hosts.installations.distributions import (
    UNITS,
    build_k0s,
    build_rancher,
    etcdctl,
    second_address,
    wait_for_voters,
)
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW
from tests.hosts.embedded_user import User
from tests.hosts.host_option import problems_over_ssh, selecting, wait_until_healthy

pytestmark = pytest.mark.timeout(600)
K3S_DATA = "/var/lib/rancher/k3s/server/db/etcd"


@pytest.fixture
def build(three_hosts, tmp_path):
    def built(program, size=3):
        hosts = list(three_hosts.hosts[:size])
        if program == "k0s":
            build_k0s(hosts, ETCD[NEW])
        else:
            build_rancher(hosts, program, ETCD[NEW])
        user = User(Site(three_hosts, tmp_path), program, hosts)
        put(user, hosts[0], "first")
        return user

    yield built
    three_hosts.remove_additional_addresses()


def put(user, host, key):
    until(lambda: etcdctl(host, user.program, f"put /app/{key} 1"), 60)


def systemctl(user, verb, *hosts):
    for host in hosts:
        if user.program == "rke2":
            host.run("rke2-killall.sh")
        host.run(f"systemctl {verb} {UNITS[user.program]}")


def first_finding(user, rule):
    for _ in range(4):
        findings = problems_over_ssh(user.site, user.hosts)
        if findings and findings[0]["rule"] == rule:
            return findings[0]
    pytest.fail("\n\n".join("{rule} {where} {what} {why}\n{remedy}".format(**x) for x in findings))


def wait_for_line(user, host, words):
    """In the log of the run that has just begun."""
    run = host.show(UNITS[user.program], "InvocationID")
    log = f"journalctl _SYSTEMD_INVOCATION_ID={run}; tail -n 20 /var/log/pods/*/etcd/0.log"
    until(lambda: words in host.run(log, check=False).stdout, 60)


def assert_one_cluster_with(user, *keys):
    put(user, user.hosts[0], "new")
    for host in user.hosts:
        wait_for_voters(host, user.program, len(user.hosts))
        stored = etcdctl(host, user.program, "get /app/ --prefix --keys-only").split()
        assert stored == sorted(f"/app/{each}" for each in ("first", "new", *keys))
    wait_until_healthy(user.site, user.hosts)


def move(user, host):
    user.site.lab.add_second_address(host, second_address(host))
    file = "/etc/k0s/k0s.yaml" if user.program == "k0s" else "/etc/rancher/k3s/config.yaml"
    host.run(f"sed -i 's/ {host.address}$/ {second_address(host)}/' {file}")


def call_from_new_address(host, peers):
    """The certificate of k0s has only the new address, so peers accept no call from the old one."""
    device = host.output_of(f"ip -o route get {peers[0]}").split()[2]
    for peer in peers:
        host.run(f"ip route replace {peer} dev {device} src {second_address(host)}")


def fill(user):
    for host in user.hosts:
        host.run("echo etcd-arg: quota-backend-bytes=2000000 >>/etc/rancher/k3s/config.yaml")
        systemctl(user, "restart", host)
        wait_for_line(user, host, "up and running")
    host.run("for i in 1 2 3 4 5 6 7 8 9; do seq 70000 | k3s etcdctl put /app/big || break; done")
    assert "NOSPACE" in etcdctl(host, "k3s", "alarm list")
    host.run("sed -i s/=2000000/=1000000/ /etc/rancher/k3s/config.yaml")  # or a defrag would do
    systemctl(user, "restart", host)
    wait_for_line(user, host, "alarm:NOSPACE")


@only_long
@pytest.mark.parametrize("size", [1, 3])
def test_a_full_database_that_blocks_the_start_keeps_its_keys(build, size):
    user = build("k3s", size)
    fill(user)

    user.follow(first_finding(user, "DATA-005")["remedy"].partition("stays closed")[2])

    assert_one_cluster_with(user, "big")


@only_long
@pytest.mark.parametrize("size", [1, 3])
def test_a_larger_quota_lets_a_full_server_start_as_the_same_member(build, size):
    user = build("k3s", size)
    members = etcdctl(user.hosts[0], "k3s", "member list")
    fill(user)

    user.follow(first_finding(user, "DATA-005")["remedy"].partition("once its client port")[0])
    wait_for_line(user, user.hosts[-1], "up and running")
    user.site.run("repair", "--yes", "--delete-history", *selecting(user.hosts))

    put(user, user.hosts[-1], "new")
    assert etcdctl(user.hosts[-1], "k3s", "get /app/big --keys-only")
    assert etcdctl(user.hosts[0], "k3s", "member list") == members


@only_long
def test_a_survivor_with_a_dedicated_disk_is_reset_on_that_disk(build, three_hosts):
    three_hosts.hosts[1].disk(K3S_DATA, 1000)
    user = build("k3s", 2)
    lost, survivor = user.hosts
    lost.power_cut()
    user.hosts = [survivor]
    systemctl(user, "restart", survivor)
    wait_for_line(user, survivor, "leaderelection lost")

    user.follow(first_finding(user, "CLU-003")["remedy"])

    assert_one_cluster_with(user)
    survivor.run(f"mountpoint {K3S_DATA} && test -d {K3S_DATA}/member.old")


@only_long
def test_a_removed_server_rejoins_on_a_dedicated_disk(build, three_hosts):
    three_hosts.hosts[2].disk(K3S_DATA, 1000)
    user = build("k3s")
    first, _, third = user.hosts
    systemctl(user, "stop", third)
    delete = f"k3s kubectl delete node {third.name}"
    until(lambda: first.run(delete, check=False).returncode == 0, 60)

    user.follow(first_finding(user, "CLU-031")["remedy"])

    wait_for_voters(third, "k3s", 3)
    assert etcdctl(third, "k3s", "get /app/first") and delete not in user.typed


@only_long
def test_the_damaged_database_of_a_young_server_is_repaired(build):
    user = build("k3s", 1)
    systemctl(user, "stop", *user.hosts)
    user.hosts[0].run(f"truncate -s 8192 {K3S_DATA}/member/snap/db")

    user.follow(first_finding(user, "DATA-016")["remedy"])

    assert_one_cluster_with(user)


@only_long
def test_a_controller_that_crash_loops_with_a_full_database_keeps_its_keys(build):
    user = build("k0s", 1)
    (host,) = user.hosts
    quota = "      extraArgs:\n        quota-backend-bytes: 2000000"
    host.run(f"echo '{quota}' >>/etc/k0s/k0s.yaml")
    systemctl(user, "restart", host)
    put(user, host, "big")
    host.run("for i in $(seq 20); do seq 70000 | k0s etcdctl put /app/big || break; done")
    systemctl(user, "restart", host)
    until(lambda: host.show(UNITS["k0s"], "SubState") == "auto-restart", 60)

    first, last_resort = first_finding(user, "DATA-005")["remedy"].split("never runs long enough")
    assert "etcdpilot repair --host" in first
    user.follow(last_resort)

    assert_one_cluster_with(user, "big")


@only_long
@pytest.mark.parametrize("program", UNITS)
def test_a_survivor_that_has_restarted_becomes_the_cluster(build, program):
    user = build(program)
    *lost, survivor = user.hosts
    put(user, survivor, "last")
    for host in lost:
        host.power_cut()
    user.hosts = [survivor]
    systemctl(user, "restart", survivor)
    wait_for_line(user, survivor, "leaderelection lost" if program == "k3s" else "prober detected")
    early = user.site.run("repair", "--rebuild", *selecting(user.hosts), code=3)
    assert "is not stopped" in early.stderr

    user.follow(first_finding(user, "CLU-003")["remedy"])

    assert_one_cluster_with(user, "last")
    assert [each for each in user.typed if each.count("--lost") == 2]


@only_long
@pytest.mark.parametrize("program", ["k3s", "k0s"])
def test_after_all_addresses_have_changed_the_newest_data_is_restored(build, program):
    user = build(program)
    systemctl(user, "stop", user.hosts[0])
    put(user, user.hosts[1], "last")
    systemctl(user, "stop", *user.hosts)
    for host in user.hosts:
        move(user, host)
        call_from_new_address(host, [second_address(x) for x in user.hosts if x is not host])
    systemctl(user, "start", *user.hosts)
    wait_for_line(user, user.hosts[-1], "prober detected")

    user.follow(first_finding(user, "CLU-028")["remedy"])

    assert_one_cluster_with(user, "last")


@only_long
def test_without_any_data_the_newest_snapshot_of_all_servers_is_restored(build):
    user = build("k3s", 2)
    first, second = user.hosts
    first.run("k3s etcd-snapshot save")
    put(user, second, "last")
    second.run(f"k3s etcd-snapshot save && mv {K3S_DATA}/../snapshots /srv/saved")
    second.run("echo etcd-snapshot-dir: /srv/saved >>/etc/rancher/k3s/config.yaml")
    systemctl(user, "stop", first, second)
    for host in user.hosts:
        host.run(f"rm -r {K3S_DATA}/member")

    user.follow(first_finding(user, "DATA-001")["remedy"])

    assert_one_cluster_with(user, "last")


@only_long
@pytest.mark.parametrize("program", ["k3s", "k0s"])
def test_a_new_peer_address_beside_the_old_one_is_repaired(build, program):
    user = build(program)
    move(user, user.hosts[2])
    systemctl(user, "restart", user.hosts[2])
    wait_for_line(user, user.hosts[2], "serving peer traffic")

    first_finding(user, "CLU-028")
    call_from_new_address(user.hosts[2], [each.address for each in user.hosts[:2]])
    user.site.run("repair", "--yes", *selecting(user.hosts))

    assert_one_cluster_with(user)


@only_long
def test_a_removed_controller_rejoins_also_after_it_has_begun_a_cluster_of_its_own(build):
    user = build("k0s")
    first, second, third = user.hosts
    systemctl(user, "stop", third)
    user.site.run("member", "remove", third.name, "--yes", *selecting([first, second]))
    systemctl(user, "start", third)
    wait_for_line(user, third, "permanently removed")
    user.follow(first_finding(user, "CLU-031")["remedy"])
    assert_one_cluster_with(user)

    systemctl(user, "stop", first)
    user.site.run("member", "remove", first.name, "--yes", *selecting([second, third]))
    first.run("rm -r /var/lib/k0s/etcd/member; k0s start")
    put(user, first, "stray")
    saved = user.site.run("backup", "save", "one.db", *selecting(user.hosts))
    assert "separate cluster" in saved.stderr
    caveat, *choices = first_finding(user, "CLU-002")["remedy"].split("To keep the data of ")
    user.follow(caveat + next(each for each in choices if each.startswith(second.name)))

    assert_one_cluster_with(user)


def member_on(user, host):
    return re.search(rf", started, ({host.name}[^,]*)", etcdctl(host, user.program, "member list"))[
        1
    ]


@only_long
def test_a_deleted_first_server_that_restarts_empty_does_not_accuse_the_others(build):
    user = build("k3s")
    emptied, second, _ = user.hosts
    delete = f"k3s kubectl delete node {emptied.name}"
    until(lambda: second.run(delete, check=False).returncode == 0, 60)
    wait_for_voters(emptied, "k3s", 1)

    alone, *_ = problems_over_ssh(user.site, [emptied])
    assert alone["rule"] == "DATA-031" and "doctor --host" in alone["commands"][0]["line"]
    for hosts in (user.hosts[::-1], user.hosts):
        split, *others = problems_over_ssh(user.site, hosts)
        assert split["rule"] == "CLU-002"
        assert not [each for each in others if re.search("(?i)stop|rename", each["remedy"])]
    caveat, first_choice, _ = split["remedy"].split("To keep the data of ")
    user.follow(caveat + first_choice)

    assert_one_cluster_with(user)


@only_long
@pytest.mark.parametrize(("program", "place"), [("k3s", 0), ("k3s", 1), ("rke2", 1), ("k0s", 0)])
def test_one_of_two_servers_is_replaced_by_the_printed_steps(build, program, place):
    user = build(program, 2)
    member, (_, hosts) = member_on(user, user.hosts[place]), selecting(user.hosts)
    wait_until_healthy(user.site, user.hosts)

    refused = user.site.run("member", "replace", member, "--via", hosts, "-o", "json", code=3)
    user.follow(json.loads(refused.stdout)["error"]["remedy"])

    assert_one_cluster_with(user)
    assert user.hosts[place].show(UNITS[program], "Restart") == "always"


@only_long
def test_beside_a_stopped_server_only_that_one_can_be_replaced(build):
    user = build("k3s")
    needed, _, stopped = (member_on(user, host) for host in user.hosts)
    systemctl(user, "stop", user.hosts[2])
    put(user, user.hosts[0], "last")
    options = ("--via", selecting(user.hosts)[1], "-o", "json")

    refused = user.site.run("member", "replace", needed, *options, code=3)
    assert f"delete node {user.hosts[0].name}" not in refused.stdout
    refused = user.site.run("member", "replace", stopped, *options, code=3)
    user.follow(json.loads(refused.stdout)["error"]["remedy"])

    assert_one_cluster_with(user, "last")


def remedy_of(user, *words, code):
    """A refused plan is printed before its error."""
    *_, last = user.site.run(*words, "-o", "json", code=code).stdout.splitlines()
    return json.loads(last)["error"]["remedy"]


@only_long
def test_the_first_server_is_removed_only_once_systemd_leaves_it_down(build):
    user = build("k3s", 2)
    first, second = user.hosts
    remove = ("member", "remove", member_on(user, first), "--yes")
    wait_until_healthy(user.site, user.hosts)

    assert "--host HOST…" in remedy_of(user, *remove, *selecting([second]), code=3)
    user.follow(remedy_of(user, *remove, *selecting(user.hosts), code=3))

    assert_one_cluster_with(user)


@only_long
@pytest.mark.parametrize("restarts", [False, True], ids=["stays down", "restarts empty"])
def test_a_server_that_is_removed_already_is_replaced_by_the_printed_steps(build, restarts):
    user = build("k3s", 2)
    first, second = user.hosts
    member, (_, hosts) = member_on(user, first), selecting(user.hosts)
    if not restarts:
        folder = "/run/systemd/system/k3s.service.d"
        first.run(f"mkdir -p {folder}; printf '[Service]\\nRestart=no' >{folder}/no-restart.conf")
        first.run("systemctl daemon-reload")
    delete = f"k3s kubectl delete node {first.name}"
    until(lambda: second.run(delete, check=False).returncode == 0, 60)
    if restarts:
        until(lambda: first.run(f"ls -d {K3S_DATA}-*[0-9]", check=False).returncode == 0, 60)
        wait_for_voters(first, "k3s", 1)
    else:
        until(lambda: not first.runs("etcd"), 60)

    steps = remedy_of(user, "member", "replace", member, "--via", hosts, code=2)
    copies, doctor, _, listing, rest = re.split(r" +etcdpilot ((?:doctor|member list) .*)", steps)
    user.follow(copies)
    findings = {x["rule"]: x for x in user.site.json_output(*shlex.split(doctor))["findings"]}
    assert ("CLU-002" in findings) == restarts
    if restarts:
        _, *choices = findings["CLU-002"]["remedy"].split("To keep the data of ")
        user.follow(next(each for each in choices if each.startswith(second.name)))
    else:
        listed = user.site.run(*shlex.split(listing)).stdout
        print(listed)
        assert f"{first.address}:2380" not in listed
        user.follow(rest)

    assert_one_cluster_with(user)
