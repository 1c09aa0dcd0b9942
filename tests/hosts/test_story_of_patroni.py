"""Follows the page about Patroni, with the real Patroni, PostgreSQL and an S3 server."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import ETCDPILOT, bring_programs
from lab.support.etcd_versions import every_line
from lab.support.extent import LONG
from lab.support.local.s3_server import KEY, SECRET, s3_server
from lab.support.paths import ROOT
from lab.support.waits import until
from tests.hosts import patroni
from tests.support.guides import Guide

FOLDER = "/srv/etcd"
FOR_OTHERS = ("patronictl", "/leader", "log in with a password")


class Operator:
    """Types the commands of the page on a machine with systemd."""

    def __init__(self, lab: Lab, host: Host, guide: Guide) -> None:
        self.host, self.guide, self.commands = host, guide, 0
        for name in ("id_ed25519", "known_hosts"):
            host.put(lab.home / ".ssh" / name, f"/root/.ssh/{name}", 0o600)
        credentials = f"[default]\naws_access_key_id = {KEY}\naws_secret_access_key = {SECRET}\n"
        host.run(f"ln -s {ETCDPILOT} /usr/local/bin/etcdpilot && mkdir {FOLDER}")
        self.write("cluster.yaml", guide.example("name: prod"))
        self.write("s3.ini", credentials)

    def write(self, name: str, text: str) -> None:
        self.host.run(f"umask 077; printf %s {shlex.quote(text)} >{FOLDER}/{name}")

    def follow(self, beginning: str, options: str = "", folder: str = FOLDER) -> str:
        return self.run(f"{self.guide.command(beginning)} {options}", folder)

    def run(self, line: str, folder: str = FOLDER) -> str:
        self.commands += 1
        done = self.host.run(f"cd {folder} && HOME=/root {line} 2>&1", check=False, timeout=900)
        print(f"$ {line}\n{done.stdout}")
        assert done.returncode == 0, done.stdout
        return done.stdout


@pytest.mark.timeout(2400)
def test_postgresql_outlives_a_restore_and_the_loss_of_etcds_majority(
    lab: Lab, tmp_path: Path
) -> None:
    lab.clean(5)
    first, second, third, spare, office = lab.hosts
    etcd = next(each for each in every_line() if each.version.startswith("3.6."))
    patroni.install([first, second], tmp_path)
    for node in (first, second):
        patroni.configure(node, timing=patroni.USUAL_TIMING)
    bring_programs([first, second, third, spare], etcd)
    office.share(Path(sys.base_prefix), ROOT, Path(sys.prefix), etcd.directory)
    in_the_lab = {f"10.0.1.{10 + place}": host.address for place, host in enumerate(lab.hosts)}
    in_the_lab["3.6.18"] = f"{etcd.version}\n  source: {{directory: {etcd.directory}}}"
    operator = Operator(lab, office, Guide("use/patroni", in_the_lab))
    (tmp_path / "s3").mkdir()
    with lab.inside_host(office.name), s3_server(tmp_path / "s3") as server:
        server.make_bucket("bucket")
        set_up(operator, first, second, server.endpoint)
        restore_after_switchover(operator, former=first, primary=second)
        lose_majority(operator, primary=second, replica=first, lost=third, spare=spare)
        if LONG:
            hand_over(operator)


def set_up(operator: Operator, primary: Host, replica: Host, endpoint: str) -> None:
    operator.follow("etcdpilot apply", "--yes")
    operator.follow("etcdpilot upkeep install --store", f"--endpoint {endpoint}")
    assert operator.commands <= 5
    assert operator.host.show("etcdpilot-upkeep-prod.timer", "ActiveState") == "active"
    # Its runs would take the lock at any moment.
    operator.host.run("systemctl stop etcdpilot-upkeep-prod.timer etcdpilot-upkeep-prod.service")
    assert "encrypt-to" in operator.host.read(f"{FOLDER}/cluster.yaml")
    assert "username: patroni" in primary.read(patroni.FILE).replace('"', "")
    patroni.start(primary, as_replica=False)
    patroni.start(replica, as_replica=True)
    assert patroni.write(primary)


def restore_after_switchover(operator: Operator, former: Host, primary: Host) -> None:
    """The leader key of the backup names a host that is now a replica, and behind."""
    operator.run("etcdpilot backup save")
    patroni.switch_over(former, primary)
    life = patroni.ask(primary, patroni.LIFE)
    with patroni.falling_behind(former, primary):
        said = operator.follow("etcdpilot restore", "--yes --yes-i-mean prod")
        assert patroni.ask(primary, patroni.LIFE) == life and patroni.write(primary)
    assert not any(words in said for words in FOR_OTHERS)
    patroni.assert_in_service(primary, former, timeline=2)


def lose_majority(
    operator: Operator, primary: Host, replica: Host, lost: Host, spare: Host
) -> None:
    """One member loses its host, and another its data. The replica lacks writes of the primary."""
    with patroni.falling_behind(replica, primary):
        rows = patroni.ask(primary, patroni.ROWS)
        lost.power_cut()
        primary.run("systemctl stop etcd && rm -rf /var/lib/etcd/member")
        until(lambda: patroni.ask(primary, patroni.LIFE).endswith("|t"), 180)
        options = f"--yes --rebuild --lost etcd-2 --new-host {spare.address}"
        said = operator.follow("etcdpilot repair", options)
        assert patroni.ask(primary, patroni.ROWS) == rows
        until(lambda: patroni.write(primary), 60)
    assert not any(words in said for words in FOR_OTHERS)
    assert f"{spare.address}:2379" in primary.read(patroni.FILE)
    patroni.assert_in_service(primary, replica, timeline=3)


def hand_over(operator: Operator) -> None:
    """A colleague has three files, and no state."""
    folder = "/srv/colleague"
    operator.run("etcdpilot upkeep install --remove")
    operator.host.run(
        f"mkdir {folder} && cd {FOLDER} && cp -p cluster.yaml s3.ini recovery.key {folder}"
    )
    operator.host.run(f"rm -r {FOLDER}")
    operator.follow("etcdpilot state take-over", folder=folder)
    operator.follow("etcdpilot upkeep install", folder=folder)
    assert "Nothing to do" in operator.follow("etcdpilot apply", "--yes", folder)
