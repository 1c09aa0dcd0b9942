"""A lost root password, a second voter that never started and a single member with a new address,
on hosts with systemd."""

from __future__ import annotations

import json
import subprocess

import pytest

from lab.hosts.installations.foreign_layouts import DEBIAN, KUBESPRAY, ROLE, build
from lab.hosts.installations.own_cluster import ETCD, Site, pid
from lab.support.extent import LONG, only_long
from lab.support.forking import ETCDPILOT
from lab.support.waits import until
from tests.hosts.tutorial_cluster import Tutorial

pytestmark = pytest.mark.timeout(400)
SECOND = "10.77.0.221"  # no other test uses it: addresses and ARP entries outlive a reset


def locked_out(lab, folder, members):
    lab.clean(members)
    site = Site(lab, folder).init()
    site.edit(("mode: mutual", "mode: off   "))
    site.write(site.file.read_text() + "auth: {enabled: true}\n").apply()
    site.run("kv", "put", "kept", "value")
    for name in ("root", "root.json"):
        (site.state / "passwords" / name).unlink()
    return site


def stand_ins(host):
    return host.output_of("ls /run | grep etcdpilot-stand-in || :")


def test_a_host_starts_its_member_again_if_the_command_is_killed(lab, tmp_path):
    site = locked_out(lab, tmp_path, 3 if LONG else 1)
    host = lab.hosts[-1]
    before = pid(host)
    host.run(
        "systemd-run -q --unit client -p Requires=etcd.service -p After=etcd.service sleep 999"
    )
    command = [ETCDPILOT, "-f", str(site.file), "recover", "password", "--yes"]
    running = lab.start(command, stdout=subprocess.DEVNULL)
    until(lambda: running.poll() is not None or pid(host) != before, 120)
    running.kill()
    running.wait()
    until(lambda: not stand_ins(host) and pid(host) not in ("0", before), 120)
    site.delete_locks()

    site.run("recover", "password", "--yes")

    assert "value" in site.run("kv", "get", "kept").stdout
    assert host.show("client", "ActiveState") == "active"
    assert host.output_of("find /var/lib/etcd ! -user etcd") == ""
    assert site.has_nothing_to_do()


def by_hand(lab, folder, layout, members):
    lab.clean(members)
    build(lab.hosts, layout, ETCD)
    for host in lab.hosts:
        host.put(ETCD.directory / "etcdctl", layout.program + "ctl", 0o755)
    site, selection = Site(lab, folder), ("--host", lab.hosts[0].address)
    until(lambda: site.run("kv", "put", "kept", "value", *selection, code=None).returncode == 0, 90)
    return site, selection


def shell_lines(text):
    lines = (each.strip() for each in text.splitlines() if each.startswith("    "))
    return "\n".join(each for each in lines if not each.startswith("etcdpilot"))


def etcdctl(host, layout, words):
    tls = "--endpoints https://127.0.0.1:2379 --cacert ca.crt --cert etcd-1.crt --key etcd-1.key"
    start = f"cd /etc/etcd/certs; etcdctl {tls}" if layout is ROLE else "etcdctl"
    return host.run(f"PATH=$PATH:/usr/local/bin; {start} {words}")


@only_long
@pytest.mark.parametrize("layout", [ROLE, DEBIAN] if LONG else [ROLE], ids=lambda x: x.name)
def test_the_printed_commands_set_the_password_of_root(lab, tmp_path, layout):
    site, selection = by_hand(lab, tmp_path, layout, 2)
    host = lab.hosts[0]
    for words in ("user add root:lost", "user grant-role root root", "auth enable"):
        etcdctl(host, layout, words)
    steps = shell_lines(site.run("recover", "password", *selection, code=3).stderr)

    typed = steps.replace("passwd root", "passwd root --interactive=false <<END\nnew\nEND")
    assert "Password updated" in host.run(typed, timeout=200).stdout

    login = (*selection, "--user", "root:new")
    until(lambda: "value" in site.run("kv", "get", "kept", *login, code=None).stdout, 90)


@only_long
@pytest.mark.parametrize("layout", [ROLE, DEBIAN], ids=lambda x: x.name)
def test_the_printed_commands_remove_a_voter_that_never_started(lab, tmp_path, layout):
    site, selection = by_hand(lab, tmp_path, layout, 1)
    etcdctl(lab.hosts[0], layout, f"member add second --peer-urls {layout.scheme}://{SECOND}:2380")

    def first():
        return json.loads(site.run("doctor", "-o", "json", *selection, code=None).stdout)[
            "findings"
        ][0]

    until(lambda: first()["rule"] == "CLU-003", 90)
    lab.hosts[0].run(shell_lines(first()["remedy"]), timeout=200)

    until(lambda: site.check_health(*selection, code=None).returncode == 0, 90)
    assert "value" in site.run("kv", "get", "kept", *selection).stdout


@pytest.mark.parametrize("has_restarted", [False, True] if LONG else [False])
@only_long
def test_the_only_member_follows_its_machine_to_a_new_address(lab, tmp_path, has_restarted):
    lab.clean(1)
    host = lab.hosts[0]
    lab.add_second_address(host, SECOND)
    try:
        site = Site(lab, tmp_path).init(SECOND)
        site.apply()
        site.run("kv", "put", "kept", "value")
    finally:
        lab.remove_additional_addresses()
    if has_restarted:
        host.run("systemctl restart --no-block etcd")
        until(lambda: "cannot assign" in host.journal("etcd"), 60)
        said = site.run("doctor", "--host", host.address, code=1).stdout
        assert f'+ ETCD_LISTEN_PEER_URLS="https://{host.address}:2380"' in said
        assert "member update etcd-0" in site.run("doctor", "-o", "json", code=1).stdout

    site.run("member", "update", "etcd-0", host.address, "--yes")

    assert "value" in site.run("kv", "get", "kept").stdout
    assert SECOND not in site.run("member", "list").stdout
    assert site.has_nothing_to_do()


@only_long
@pytest.mark.parametrize("layout", [KUBESPRAY, DEBIAN], ids=lambda x: x.name)
def test_two_commands_set_the_password_of_a_cluster_of_others(lab, tmp_path, layout):
    lab.clean(1)
    site = Tutorial(lab, tmp_path, layout, 1)
    site.enable_authentication()
    site.adopt()
    assert "etcdpilot recover password" in site.said

    site.run("recover", "password", "--yes", timeout=300)

    assert site.is_repaired() and site.has_nothing_to_do()


@only_long
def test_two_commands_get_rid_of_a_voter_that_never_started(lab, tmp_path):
    lab.clean(1)
    site = Tutorial(lab, tmp_path, DEBIAN, 1)
    assert site.etcdctl(f"member add second --peer-urls http://{SECOND}:2380")
    until(lambda: not site.etcdctl("get a"), 60)
    steps = site.adopt()[0]
    question = site.run("repair", "--yes", code=3).stderr
    assert "Rebuild" in question and "are lost" not in question

    site.follow(steps)

    assert site.has_its_keys() and site.ctl("put", "new", "value")
