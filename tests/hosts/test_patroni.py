"""A real Patroni, with a primary and a replica, follows its cluster to other hosts, and is left
safe by a restore that cannot read one of them. `test_story_of_patroni.py` has the main path."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest
import yaml

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import only_long
from lab.support.forking import ETCDPILOT
from lab.support.waits import until
from tests.hosts import patroni
from tests.hosts.patroni import LIFE

# Holds the command at the worst moment: the file has the new endpoints, and Patroni the old ones.
HOLDING_SYSTEMCTL = """\
#!/bin/sh
case "$*" in
"restart -- patroni.service")
    if [ -e /run/hold ]; then
        mv /run/hold /run/held
        for _ in $(seq 600); do [ -e /run/held ] && sleep 0.1; done
        exit 1
    fi ;;
esac
exec /usr/bin/systemctl "$@"
"""


def running(lab: Lab, folder: Path, members: Sequence[Host]) -> Site:
    """A primary and a replica on the first two hosts. Patroni asks for client certificates, names
    etcd with `url`, and has a unit whose restart would end PostgreSQL."""
    nodes = list(lab.hosts[:2])
    patroni.install(nodes, folder)
    site = Site(lab, folder / "site").init(*(host.address for host in members))
    addresses = ", ".join(node.address for node in nodes)
    listed = f"consumers:\n  - {{program: patroni, hosts: [{addresses}]}}\n"
    site.write(f"{site.file.read_text()}\n{listed}")
    site.apply()
    files = {"cacert": "ca.crt", "cert": "patroni.crt", "key": "patroni.key"}
    paths = {name: f"/etc/patroni/etcd/{file}" for name, file in files.items()}
    for node in nodes:
        patroni.configure(node, {"url": f"https://{members[0].address}:2379", **paths})
        patroni.start(node, as_replica=node is nodes[1])
    return site


@pytest.mark.timeout(900)
@only_long
@pytest.mark.rotates("members")
@pytest.mark.parametrize("members", [1, 3])
def test_patroni_keeps_its_primary_and_etcd_when_all_members_move(
    members: int, lab: Lab, tmp_path: Path
) -> None:
    lab.clean(members + 3)
    old, new = lab.hosts[:-3], lab.hosts[-3:]
    primary, replica = nodes = lab.hosts[:2]
    site = running(lab, tmp_path, old)
    lives = [patroni.ask(node, LIFE) for node in nodes]
    assert lives[0].endswith("|f") and lives[1].endswith("|t")

    words = ["migrate", "--yes", *(word for host in new for word in ("--to", host.address))]
    kill_before_restart(site, primary, words)
    assert "pause: true" in patroni.control(replica, "show-config")
    assert "update patroni on" in site.run(*words, timeout=600).stdout

    assert not any(host.runs("etcd") for host in old)
    for node in nodes:
        section = yaml.safe_load(node.read(patroni.FILE))["etcd3"]
        assert set(section["hosts"]) == {f"{host.address}:2379" for host in new}
        assert "url" not in section and node.show("patroni", "KillMode") == "control-group"
        assert "demot" not in node.journal("patroni")
    assert "pause" not in patroni.control(primary, "show-config")
    # Each Patroni has to read this from the new members, and to pass it to its PostgreSQL.
    patroni.control(primary, "edit-config --force -q -p work_mem=7MB")
    until(lambda: all(patroni.ask(node, "show work_mem") == "7MB" for node in nodes), 60)
    assert [patroni.ask(node, LIFE) for node in nodes] == lives
    assert site.has_nothing_to_do()
    if members == 3:
        site.run("pki", "rotate-ca", "--yes", timeout=600)
        assert [patroni.ask(node, LIFE) for node in nodes] == lives


@only_long
@pytest.mark.timeout(900)
def test_the_failover_stays_paused_while_the_primary_has_no_patroni(
    three_hosts: Lab, tmp_path: Path
) -> None:
    """The leader lock expires meanwhile. Without the pause, there would be two primaries."""
    primary, replica = nodes = three_hosts.hosts[:2]
    site = running(three_hosts, tmp_path, three_hosts.hosts)
    lives = [patroni.ask(node, LIFE) for node in nodes]
    primary.run("chmod -x /usr/bin/patroni")
    assert "does not work after" in site.apply(code=None, timeout=400)
    assert "pause: true" in patroni.control(replica, "show-config")
    primary.run("chmod +x /usr/bin/patroni")
    site.apply(timeout=400)
    assert "pause" not in patroni.control(replica, "show-config")
    assert [patroni.ask(node, LIFE) for node in nodes] == lives


RESTORE = ("restore", "latest", "--yes", "--yes-i-mean", "prod")


def after_switchover(lab: Lab, folder: Path) -> tuple[Site, Host, Host]:
    """Return a cluster of one member, the former primary that its backup names, and the present."""
    former, primary, member = lab.hosts
    patroni.install([former, primary], folder)
    site = Site(lab, folder / "site").init(member.address)
    site.set_sections(
        f"consumers:\n  - {{program: patroni, hosts: [{former.address}, {primary.address}]}}\n"
    )
    for node in (former, primary):
        patroni.configure(node, timing=patroni.USUAL_TIMING)
    site.apply()
    patroni.start(former, as_replica=False)
    patroni.start(primary, as_replica=True)
    site.run("backup", "save")
    patroni.switch_over(former, primary)
    return site, former, primary


def restore(site: Site) -> str:
    said = site.run(*RESTORE, timeout=600).stdout
    print(said)
    return " ".join(said.split())


@only_long
@pytest.mark.timeout(1500)
def test_no_replica_is_promoted_while_the_host_of_the_primary_cannot_be_read(
    three_hosts: Lab, tmp_path: Path
) -> None:
    """The restored leader key names the replica, which is behind."""
    site, former, primary = after_switchover(three_hosts, tmp_path)
    with patroni.falling_behind(former, primary):
        rows = patroni.ask(primary, patroni.ROWS)
        primary.listen_ssh_on(2222)
        said = restore(site)
        assert "No leader key was deleted" in said and "etcdpilot apply" in said
        assert former.show("patroni", "ActiveState") == "inactive"
        assert "not in service again" in site.run("doctor", code=None).stdout
        until(lambda: primary.name in site.ctl("get", "/service/main/leader"), 90)
        until(lambda: patroni.ask(primary, patroni.ROWS) == rows, 60)
        assert patroni.ask(former, LIFE).endswith("|t")
        primary.listen_ssh_on(22)
        print(site.apply(timeout=600))
    patroni.assert_in_service(primary, former)
    assert site.has_nothing_to_do()


@only_long
@pytest.mark.timeout(1500)
def test_the_primary_stops_before_the_leader_key_promotes_a_host_that_cannot_be_read(
    three_hosts: Lab, tmp_path: Path
) -> None:
    site, former, primary = after_switchover(three_hosts, tmp_path)
    rows = patroni.ask(primary, patroni.ROWS)
    former.listen_ssh_on(2222)
    assert "was stopped too" in restore(site)
    assert not primary.runs("postgres")
    until(lambda: patroni.ask(former, LIFE).endswith("|f"), 90)
    assert patroni.ask(former, patroni.ROWS) == rows
    former.listen_ssh_on(22)
    print(site.apply(timeout=600))
    patroni.assert_in_service(former, primary)


@only_long
@pytest.mark.timeout(1500)
def test_a_backup_keeps_the_last_primary_if_etcd_has_lost_all_its_data(
    three_hosts: Lab, tmp_path: Path
) -> None:
    """Nothing can be paused, and both hosts look like replicas."""
    site, former, primary = after_switchover(three_hosts, tmp_path)
    with patroni.falling_behind(former, primary):
        rows = patroni.ask(primary, patroni.ROWS)
        three_hosts.hosts[2].run("systemctl stop etcd && rm -rf /var/lib/etcd/member")
        until(lambda: patroni.ask(primary, LIFE).endswith("|t"), 180)
        restore(site)
        assert patroni.ask(primary, patroni.ROWS) == rows
    patroni.assert_in_service(primary, former, timeline=3)


def kill_before_restart(site: Site, host: Host, words: list[str]) -> None:
    host.write_offline("usr/local/bin/systemctl", HOLDING_SYSTEMCTL)
    host.run("chmod 755 /usr/local/bin/systemctl && touch /run/hold")
    held, log = host.root / "run/held", site.folder / "log"
    with log.open("wb") as output:
        command = site.lab.start(
            [ETCDPILOT, *words], cwd=site.folder, stdout=output, stderr=subprocess.STDOUT
        )
    try:
        until(lambda: held.exists() or command.poll() is not None, 400)
        assert held.exists(), log.read_text()
    finally:
        command.kill()
        command.wait()
    held.unlink()
    site.delete_locks()
