"""`repair --host` and its questions heal clusters that were built by hand."""

import os
import re
from itertools import pairwise

import pytest

from lab.generators.broken.certificates import ca_pem, key_pem, leaf_pem
from lab.hosts.installations.foreign_layouts import ALLBLUE, ETCDADM, FORMING, Layout, listening
from lab.hosts.installations.own_cluster import ETCD, Site
from lab.hosts.kubernetes.cluster import install_etcdpilot
from lab.support.extent import only_long
from lab.support.programs import run
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD as RELEASES
from tests.hosts.broken_cluster import USUAL, WIPE, Broken, files_of
from tests.hosts.host_option import selecting
from tests.hosts.printed_remedies import SETTINGS
from tests.support.redating import redated
from tests.support.stable_screens import height_of_doctor, stable
from tests.support.terminal_session import TerminalSession
from tests.support.transcripts import compare_with_stored

pytestmark = pytest.mark.timeout(600)
WITH_CONFIGURATION_FILE = (
    f"sed -E 's/^ETCD_([^=]*)=/\\L\\1: /; y/_/-/' {SETTINGS} > /etc/etcd.yml; : > {SETTINGS}; "
    f"printf 'data-dir: {USUAL.data}\\nquota-backend-bytes: 4194304\\n' >> /etc/etcd.yml; "
    "sed -i 's,$DAEMON_ARGS,--quota-backend-bytes=67108864 --config-file /etc/etcd.yml,' "
    f"{USUAL.unit}"
)
FLAGS = f"--name {{name}} --data-dir /var/lib/etcd {listening('http', 'http')} {FORMING} shop"
HAND_WRITTEN = Layout(
    "a unit with one flag in each line",
    service="Type=notify\nRestart=on-abnormal\nExecStart={program} {flags}\n",
    flags=f" {FLAGS}".replace(" --", " \\\n  --").lstrip(),
    members="infra{number}",
)


@pytest.fixture
def site(three_hosts, tmp_path):
    yield Broken(three_hosts, tmp_path, USUAL)
    three_hosts.remove_additional_addresses()


def test_a_typo_in_a_unit_is_corrected_as_the_guide_prints_it(three_hosts, tmp_path, request):
    site = Broken(three_hosts, tmp_path, HAND_WRITTEN)
    host, unit = site.hosts[1], HAND_WRITTEN.unit
    correct = host.read(unit)
    site.restart_after(f"sed -i s/listen-peer-urls/listen-peer-url/ {unit}", host)
    site.wait_for_failure(host)
    until(lambda: site.etcdctl("get a"), 60)  # it may have been the leader
    terminal = TerminalSession(tmp_path, site.lab.environment(), site.lab.controller_argv([]))
    hosts = " ".join(each.address for each in site.hosts)
    terminal.remark("Somebody has edited the unit of infra2, and restarted it.")
    terminal.type(f"etcdpilot doctor --host {hosts}", code=1)
    terminal.type(f"etcdpilot repair --host {hosts}", "y")

    assert host.read(unit) == correct
    site.assert_whole()
    usual = {each.address: f"10.0.1.{10 + place}" for place, each in enumerate(site.hosts)}
    assert height_of_doctor(terminal.text, usual) <= 24
    transcript = stable(terminal.text, usual | {str(site.lab.home): "/home/ops"})
    compare_with_stored("unit-typo", transcript, rewrite=request.config.getoption("--rewrite"))
    is_named_for_all_members_without_any_log(site, unit)


def is_named_for_all_members_without_any_log(site, unit):
    """The mistake is in a value, so it is not certain from the file alone that it stops etcd."""
    site.restart_after(f"sed -i 's/--listen-peer-urls/--heartbeat-interval 1000 &/' {unit}")
    site.wait_for_failure()
    failing = "/usr/local/sbin/journalctl"
    for host in site.hosts:
        host.run(f"printf '#!/bin/sh\\nexit 1\\n' >{failing}; chmod +x {failing}")
    try:
        findings = site.json_output("doctor", *selecting(site.hosts))["findings"]
    finally:
        for host in site.hosts:
            host.run(f"rm {failing}")
    mistakes = [each for each in findings if "heartbeat-interval" in each["what"]]
    assert [each["where"] for each in mistakes] == ["infra1, infra2 and infra3"]
    assert {each["severity"] for each in mistakes} <= {"error", "critical"}


@only_long
def test_an_option_that_is_both_flag_and_variable_is_corrected_in_place(site):
    site.restart_after(f"sed -i 's/$DAEMON_ARGS/--name=${{ETCD_NAME}}/' {USUAL.unit}")
    site.wait_for_failure()
    site.repair()
    site.assert_whole()


@only_long
def test_damage_that_only_a_start_shows_is_named_and_leads_to_a_rejoin(site):
    host, database = site.hosts[1], f"{USUAL.data}/member/snap/db"
    site.stop(host)
    damaging = f"/bin/dd if=/dev/zero of={database} bs=16k count=1 conv=notrunc"
    host.run(f"printf '[ ! -e /tmp/armed ] || {{ rm /tmp/armed; {damaging}; }}' >/opt/once.sh")
    host.run(f"sed -i '/^ExecStart=/i ExecStartPre=/bin/sh /opt/once.sh' {USUAL.unit}")
    host.run(f"touch /tmp/armed; chown --reference={database} /tmp/armed; systemctl daemon-reload")
    said = site.repair("--accept-data-loss")
    assert "etcd-2 did not start" in said and "its database is damaged" in said
    site.assert_whole()


@only_long
def test_a_restart_after_which_the_member_crashes_gets_no_tick(site):
    host = site.hosts[1]
    site.stop(host)
    host.run(f"echo GOMEMLIMIT=much >>{SETTINGS}")
    first = next(x for x in site.repair(code=1).splitlines() if "start etcd-2" in x and "] " in x)
    assert first.startswith("✗") and first.endswith("etcd-2 did not come up")


@only_long
def test_root_on_the_host_of_a_stopped_member_needs_no_option(site):
    host = site.hosts[1]
    install_etcdpilot(host)
    site.stop(host)
    host.run("etcdpilot repair --yes", timeout=300)
    site.assert_whole()


@only_long
def test_a_firewall_is_a_fault_unless_a_client_gets_through(site):
    host, client, _ = site.hosts
    connection = f"exec 3</dev/tcp/{host.address}/2379; sleep 300"
    client.run(f"systemd-run -u client bash -c '{connection}'")
    until(lambda: "sleep" in client.output_of("ss -tnp"), 60)
    rule = "type filter hook input priority 0; iifname eth0 tcp dport 2379 tcp flags syn drop;"
    with site.lab.inside_host(host.name):
        run(["nft", "-f", "-"], stdin=f"table inet site {{\nchain input {{ {rule} }}\n}}\n")
    try:
        assert "Nothing needs a repair" in site.repair()
        client.run("systemctl stop client")
        assert "blocks its client port 2379" in site.repair(code=1)
    finally:
        with site.lab.inside_host(host.name):
            run(["nft", "delete", "table", "inet", "site"])


@only_long
def test_all_members_have_new_addresses(site):
    site.stop()
    script = f"{WIPE}; cp {SETTINGS} /root/settings"
    for number, host in enumerate(site.hosts):
        site.lab.add_second_address(host, f"10.77.0.24{number}")
        script += f"; sed -i 's/{host.address}:2380/10.77.0.24{number}:2380/g' {SETTINGS}"
    site.restart_after(script)
    site.write_keys_again(site.hosts[0])
    site.stop()
    site.lab.remove_additional_addresses()
    site.start()
    site.wait_for_failure()
    advice = site.repair("--accept-guess", code=3).splitlines()[-1].split()
    assert "--rebuild" in advice
    site.run(*advice[1:])
    site.assert_whole()


@only_long
def test_a_quota_flag_is_ignored_because_of_a_configuration_file(site):
    site.restart_after(WITH_CONFIGURATION_FILE)
    site.write_keys_again(site.hosts[0])
    site.hosts[0].run("head -c 500000 /dev/zero > /root/value")
    assert not all(site.etcdctl(f"put /large/{number} < /root/value") for number in range(30))
    site.repair("--accept-guess")
    assert all("67108864" in host.read("/etc/etcd.yml") for host in site.hosts)
    site.assert_whole()


@only_long
def test_a_package_has_started_three_clusters(site):
    alone = f"{WIPE}; mv {SETTINGS} /root/settings; systemctl start etcd; systemctl stop etcd"
    site.restart_after(f"{alone}; mv /root/settings {SETTINGS}")
    site.write_keys_again(site.hosts[1])
    assert "--member etcd-2" in site.repair("--accept-data-loss", "--rebuild", code=3)
    assert not any(site.folder.glob("state/**/cluster.yaml"))
    output = site.repair("--member", "etcd-2")
    assert all(host.address in output.partition("Old files:")[2] for host in site.hosts)
    site.assert_whole()


@only_long
def test_an_older_binary_was_installed(site):
    site.wait_for_cluster_version()
    site.stop()
    plain = f"sed -i '/^Environment=/d; s/--quota[^ ]* //' {USUAL.unit}; systemctl daemon-reload"
    site.hosts[2].run(f"{WITH_CONFIGURATION_FILE}; sed -i /quota/d /etc/etcd.yml; {plain}")
    for host in site.hosts:
        host.run(f"rm {USUAL.program}")
        host.put(RELEASES["3.4.23"].directory / "etcd", USUAL.program, 0o755)
    site.start()
    site.wait_for_failure()
    files = [files_of(host) for host in site.hosts]
    said = site.repair(code=1)
    assert [files_of(host) for host in site.hosts] == files
    site.adopt_as_advised(said)
    site.assert_whole()


def let_the_third_lead(site):
    third = "$(/usr/sbin/etcdctl member list | grep etcd-3 | cut -d, -f1)"
    assert any(site.etcdctl(f"move-leader {third}", at=host) for host in site.hosts)


@only_long
@pytest.mark.parametrize("has_new_leader", [False, True])
def test_a_snapshot_was_restored_on_one_member(site, has_new_leader):
    """It crashes only if the leader remembers its old log. A new one sends all writes again."""
    host = site.hosts[0]
    let_the_third_lead(site)
    site.save_snapshot()
    assert site.etcdctl("put later x")
    host.put(ETCD.directory / "etcdutl", "/usr/sbin/etcdutl", 0o755)
    options = (
        "--name $ETCD_NAME --initial-cluster $ETCD_INITIAL_CLUSTER --initial-cluster-token debian "
        f"--initial-advertise-peer-urls $ETCD_INITIAL_ADVERTISE_PEER_URLS --data-dir {USUAL.data}"
    )
    restore = f". {SETTINGS}; /usr/sbin/etcdutl snapshot restore /root/backup.db {options}"
    if has_new_leader:
        site.stop(host)
        site.restart_after(":", *site.hosts[1:])
    site.restart_after(f"rm -r {USUAL.data}; {restore}; chown -R etcd: {USUAL.data}", host)
    if has_new_leader:
        until(lambda: site.etcdctl("get later", at=host), 60)
        assert "--member etcd-2" in site.repair(code=3)
        site.repair("--member", "etcd-2")
    else:
        until(lambda: "panic" in host.journal("etcd"), 60)
        site.repair()
    site.assert_whole()
    site.run("kv", "get", "later", *selecting([host]))


@only_long
def test_the_start_takes_longer_than_systemd_allows(site):
    host = site.hosts[2]
    site.restart_after(f"sed -i '/^Type=/a TimeoutStartSec=10ms' {USUAL.unit}", host)
    site.wait_for_failure(host)
    site.repair()
    site.assert_whole()


@only_long
@pytest.mark.parametrize("ca_too", [False, True])
def test_all_certificates_have_expired(three_hosts, tmp_path, ca_too):
    site = Broken(three_hosts, tmp_path, ALLBLUE)
    site.expire(ca_too=ca_too)
    site.restart_after(":")
    site.repair()
    site.assert_whole()


@only_long
@pytest.mark.parametrize("has_ca_expired", [False, True])
def test_certificates_expire_while_the_members_keep_their_connections(
    three_hosts, tmp_path, has_ca_expired
):
    """Only an expired CA needs a restart. The key of the CA is on no host."""
    site = Broken(three_hosts, tmp_path, ETCDADM)
    authority, key_path = ETCDADM.authority
    key, seconds = site.hosts[0].read(key_path), 30
    (tmp_path / "ca.key").write_text(key)
    paths = [authority] if has_ca_expired else [path for path, _ in ETCDADM.certificates]
    site.stop()
    for host in site.hosts:
        host.run(f"rm {key_path}")
        for file in (host.root / path.lstrip("/") for path in paths):
            file.write_bytes(redated(file.read_bytes(), key.encode(), seconds / 86400))
    site.start()
    until(lambda: site.etcdctl("put before expiry"), seconds)
    until(lambda: not site.etcdctl("get before"), 2 * seconds)
    processes = [host.show("etcd", "MainPID") for host in site.hosts]
    said = site.repair(code=1)
    assert "--ca-key FILE" in said and "etcdpilot adopt" in said
    site.repair("--ca-key", str(tmp_path / "ca.key"))
    site.assert_whole()
    kept = [host.show("etcd", "MainPID") in processes for host in site.hosts]
    assert kept == [not has_ca_expired] * 3


@only_long
def test_no_renewal_connects_a_majority_with_older_disks(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, ALLBLUE)
    older, data = site.hosts[1:], f"{ALLBLUE.data}/member"
    site.restart_after(f"cp -a {data} /root/image")
    until(lambda: site.etcdctl("put later write"), 60)
    until(lambda: site.etcdctl("get later"), 60)
    site.stop()
    site.expire()
    for host in older:
        host.run(f"rm -r {data}; mv /root/image {data}")
    site.start()
    said = site.repair(code=3)
    assert "node02 and node03 run without some writes" in said
    assert all(re.search(rf"On {x.address}:\n +systemctl stop etcd", said) for x in older)

    assert said.rstrip().endswith("--member node01")
    site.repair("--member", "node01")
    site.assert_whole()
    assert "write" in site.run("kv", "get", "later", *selecting(older)).stdout


@only_long
def test_an_expired_ca_of_the_clients_takes_a_rolling_restart(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, ETCDADM)
    authority, key_path = ETCDADM.authority
    expired = redated(*(site.hosts[0].read(x).encode() for x in (authority, key_path)), -1)
    site.stop()
    for host in site.hosts:
        host.run(f"cp {authority} {authority}.peers")
        host.run("sed -i '/PEER_TRUSTED/s/ca.crt/ca.crt.peers/' /etc/etcd/etcd.env")
        (host.root / authority.lstrip("/")).write_bytes(expired)
    site.start()
    for host in site.hosts:
        until(lambda host=host: host.show("etcd", "ActiveState") == "active", 60)
    site.repair()
    site.assert_whole()
    moments = ("ActiveExitTimestampMonotonic", "ActiveEnterTimestampMonotonic")
    pauses = sorted([int(host.show("etcd", each)) for each in moments] for host in site.hosts)
    assert all(back < next_stop for (_, back), (next_stop, _) in pairwise(pauses))


@only_long
def test_without_the_key_of_the_ca_the_advised_adoption_makes_a_new_one(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, ETCDADM)
    site.expire()
    site.restart_after(f"rm {ETCDADM.authority[1]}")
    site.adopt_as_advised(site.repair(code=1))
    assert site.is_repaired()


@only_long
@pytest.mark.parametrize("has_alarm", [False, True])
def test_a_member_that_differs_from_two_that_agree_rejoins_in_place(site, has_alarm):
    if has_alarm:
        site.restart_after(f"echo ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=5s >>{SETTINGS}")
    until(lambda: site.etcdctl("put setting GOODVALUE"), 60)
    let_the_third_lead(site)
    database = site.hosts[2].root / USUAL.data.lstrip("/") / "member/snap/db"
    until(lambda: b"GOODVALUE" in database.read_bytes(), 60)
    with database.open("r+b") as file:
        for value in re.finditer(b"GOODVALUE", file.read()):
            os.pwrite(file.fileno(), b"EVIL", value.start())
    if has_alarm:
        until(lambda: site.etcdctl("alarm list | grep -q CORRUPT"), 60)
    assert "--member etcd-1" in site.repair(code=3)
    site.repair("--member", "etcd-1")
    assert site.etcdctl("get setting | grep -qx GOODVALUE", at=site.hosts[2])
    site.assert_whole()


@only_long
def test_a_member_loses_its_data_during_the_alarm_nospace(site):
    site.restart_after(f"echo ETCD_QUOTA_BACKEND_BYTES=8388608 >>{SETTINGS}")
    site.write_keys_again(site.hosts[0])
    site.hosts[0].run("head -c 500000 /dev/zero > /root/value")
    assert not all(site.etcdctl("put /large < /root/value") for _ in range(40))
    site.stop(site.hosts[2])
    site.hosts[2].run(WIPE)
    assert "but failed" not in site.repair("--delete-history")
    site.assert_whole()


@only_long
def test_the_empty_wal_of_a_failed_start_is_no_loss(site):
    host = site.hosts[2]
    site.restart_after(f"{WIPE}; echo ETCD_INITIAL_CLUSTER_STATE=existing >>{SETTINGS}", host)
    until(lambda: "lastIndex(0)" in host.journal("etcd"), 60)
    site.repair()
    site.assert_whole()


@only_long
def test_all_members_were_switched_to_https_at_once(site):
    for host in site.hosts:
        files = {
            "TRUSTED_CA": ca_pem(),
            "CERT": leaf_pem(host.name, (host.address,)),
            "KEY": key_pem(host.name),
        }
        for name, text in files.items():
            (host.root / f"etc/etcd-{name}.pem").write_text(text)
            for prefix in ("ETCD", "ETCD_PEER"):
                host.run(f"echo {prefix}_{name}_FILE=/etc/etcd-{name}.pem >>{SETTINGS}")
    site.restart_after(f"sed -i s/http:/https:/g {SETTINGS}")
    for host in site.hosts:
        until(lambda host=host: "TLS handshake" in host.journal("etcd"), 60)
    assert site.json_output("doctor", *selecting(site.hosts))["findings"][0]["rule"] == "CLU-050"
    site.stop()  # as systemd does after 90 seconds
    site.repair()
    assert not any("http:" in host.read(SETTINGS) for host in site.hosts)
    site.assert_whole()


@only_long
def test_an_empty_member_is_not_pointed_at_the_data_of_another_cluster(three_hosts, tmp_path):
    site = Broken(three_hosts, tmp_path, USUAL, members=1)
    (host,) = site.hosts
    url = "http://127.0.0.1:2479"
    command = (
        f"{USUAL.program} --name events --data-dir /var/lib/etcd-events --listen-client-urls {url} "
        f"--advertise-client-urls {url} --listen-peer-urls http://127.0.0.1:2480"
    )
    unit = host.root / "etc/systemd/system/etcd-events.service"
    unit.write_text(f"[Service]\nType=notify\nExecStart={command}\n")
    host.run("systemctl daemon-reload; systemctl start etcd-events")
    try:
        assert USUAL.data not in site.repair("--endpoints", url)
    finally:
        host.run("systemctl stop etcd-events; rm -r /var/lib/etcd-events")
        unit.unlink()


@only_long
def test_most_hosts_are_gone(site):
    for host in site.hosts[1:]:
        host.power_cut()
    assert "--lost etcd-2 --lost etcd-3" in site.repair("--accept-data-loss", code=3)
    site.repair("--lost", "etcd-2", "--lost", "etcd-3", code=1)  # they need new hosts
    site.hosts = site.hosts[:1]
    site.assert_whole()


@only_long
def test_all_data_is_lost_and_a_backup_is_given(site):
    site.save_snapshot()
    site.stop()
    for host in site.hosts:
        host.run(WIPE)
    assert "--accept-data-loss" in site.repair("--backup", "FILE", code=3)
    site.repair("--backup", "FILE", "--accept-data-loss")
    site.assert_whole()


@only_long
def test_yes_does_not_start_the_only_copy_beside_a_majority_that_began_again(site):
    only, *others = site.hosts
    site.save_snapshot()  # writes the keys to its database
    site.stop()
    site.restart_after(WIPE, *others)
    until(lambda: site.etcdctl("get a", at=others[0]), 60)
    site.restart_after(f"echo ETCD_ELECTION_TIMEOUT=1 >>{SETTINGS}", only)
    site.wait_for_failure(only)
    assert "What was changed" not in site.repair(code=3)
    assert "- ETCD_ELECTION_TIMEOUT=1" in site.repair("--member", "etcd-1", "--accept-guess")
    site.assert_whole()


@only_long
def test_yes_starts_no_quorum_that_has_old_copies_of_its_data(site):
    others = site.hosts[1:]
    site.restart_after(f"cp -a {USUAL.data}/member /root/old")
    for number in range(9):
        until(lambda number=number: site.etcdctl(f"put later {number}"), 60)
    site.stop()
    for host in others:
        host.run(f"{WIPE}; mv /root/old {USUAL.data}/member")
    assert "What was changed" not in site.repair(code=3)
    site.repair("--member", "etcd-1")
    assert site.etcdctl("get later | grep -qx 8", at=others[0])


@only_long
def test_yes_writes_nothing_before_a_history_is_chosen(site):
    host = site.hosts[0]
    site.stop(host)
    until(lambda: site.etcdctl("put of-two x", at=site.hosts[1]), 60)
    site.restart_after(f"echo ETCD_FORCE_NEW_CLUSTER=true >>{SETTINGS}", host)
    until(lambda: site.etcdctl("put of-one x"), 60)
    said = site.repair(code=3)
    assert "What was changed" not in said and "21 keys" in said
    site.repair("--member", "etcd-2")
    site.stop(host)
    site.repair()
    site.assert_whole()


@only_long
def test_yes_builds_nothing_below_a_disk_that_is_not_mounted(site):
    host = site.hosts[2]
    site.stop(host)
    host.run(
        "mv /var/lib/etcd /root/disk; install -d -o etcd /var/lib/etcd; "
        "echo '/root/disk /var/lib/etcd none bind,noauto 0 0' >>/etc/fstab"
    )
    assert "mount /var/lib/etcd" in site.repair(code=1)
    site.adopt()
    assert "mount /var/lib/etcd" in site.run("repair", "--yes", code=1).stderr
    site.file.unlink()
    host.run("mount /var/lib/etcd")
    try:
        assert "learner" not in site.repair()
    finally:
        site.stop(host)
        host.run("umount /var/lib/etcd; sed -i /noauto/d /etc/fstab")


@only_long
def test_yes_leaves_the_files_of_others_and_members_that_are_meant_to_be_down(site):
    _, second, host = site.hosts
    site.stop(second, host)
    host.run(f"mkdir {USUAL.data}/other; chown -R root: {USUAL.data}")
    summary = site.repair("--details").partition("What was wrong")[2]
    assert all(each in summary for each in ("etcd-2: ", "etcd-3: ", "chown -R"))
    assert host.output_of(f"stat -c %U {USUAL.data}/other").strip() == "root"

    site.stop(host)
    host.run("systemctl mask etcd")
    assert "systemctl" not in site.repair(code=3)
    assert "unmask etcd.service" in site.repair("--accept-guess")

    site.stop(host)
    host.run(WIPE)
    member = "$(/usr/sbin/etcdctl member list | grep etcd-3 | cut -d, -f1)"
    until(lambda: site.etcdctl(f"member remove {member}"), 60)
    assert "--accept-guess" in site.repair(code=3)


@only_long
def test_yes_asks_for_a_login_instead_of_an_adoption(site):
    site.enable_authentication()
    site.stop(site.hosts[2])
    site.hosts[2].run(WIPE)
    said = site.repair(code=1)
    assert "--user root" in said and "adoption" not in said


@only_long
def test_yes_edits_no_cluster_that_etcdpilot_has_built(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    site = Site(three_hosts, tmp_path).init(host.address)
    site.edit(("config: /etc/etcd", "config: /opt/etcd")).apply()
    site.file.unlink()
    host.run("systemctl stop etcd")
    assert "-f FILE" in site.run("repair", "--yes", *selecting([host]), code=1).stderr


@only_long
def test_members_that_only_the_controller_cannot_reach_are_not_given_up(site):
    site.adopt()
    site.stop(site.hosts[0])
    for host in site.hosts[1:]:
        site.lab.cut("ctl", host.name)
    lost = ("--lost", "etcd-2", "--lost", "etcd-3")
    for command in (("repair", "--yes"), ("recover", "quorum", "--yes-i-mean", site.name)):
        said = site.run(*command, *lost, code=3).stderr
        print(said)
        assert f"{site.hosts[0].address} reaches etcd-3" in said
    site.hosts[0].run(next(line for line in said.splitlines() if "systemctl start" in line))
    until(lambda: site.etcdctl("put joined yes"), 60)
