"""A user with sudo follows the checklist for production, and then acts only on mail."""

from __future__ import annotations

import mailbox
import re
import shlex
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.host_packages import install_mailer
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, bring_programs
from lab.support.extent import only_long
from lab.support.waits import until
from tests.support.guides import Guide

ROOT = Path(__file__).parent.parent.parent
UNIT, FOLDER = "etcdpilot-upkeep-prod", "/home/admin/prod"
LIFETIME_MINUTES = 9  # the timer then runs every minute
UPKEEP = "upkeep: {notify: {command: /usr/local/bin/mail-us}, heartbeat-file: /home/admin/beat}"
CLIENT = """
while sleep 3; do
    cd -P /srv/tls
    if "$1" --endpoints "$2" --cacert ca.crt --cert billing.crt --key billing.key \\
        --dial-timeout 30s --command-timeout 30s put seen yes; then :; else echo LOCKED OUT; fi
done >>/srv/client.log 2>&1
"""


class Office:
    """The machine with etcdpilot, its timer, a mailer and a dead man's switch."""

    def __init__(self, lab: Lab, host: Host) -> None:
        self.host, self.read = host, 0
        host.share(Path(sys.base_prefix), ROOT, Path(sys.prefix), ETCD.directory)
        install_mailer(host)
        for name in ("id_ed25519", "known_hosts"):
            host.put(lab.home / ".ssh" / name, f"/home/admin/.ssh/{name}", 0o600)
        script = re.search(r"#!/bin/sh\n[^`]*", (ROOT / "docs/operate/upkeep.md").read_text())[0]
        host.output_of(f"""set -e
            chmod 711 /root; mkdir {FOLDER} /srv/switch; touch /srv/switch/s3cret
            ln -s {ETCDPILOT} /usr/local/bin/etcdpilot
            printf %s {shlex.quote(script)} >/usr/local/bin/mail-us; chmod 755 /usr/local/bin/mail-us
            echo http://127.0.0.1:8099/s3cret >/home/admin/beat; chmod 600 /home/admin/beat
            chown -R admin /home/admin
            systemd-run --unit switch {sys.executable} -m http.server -b 127.0.0.1 -d /srv/switch 8099
        """)

    def type(self, line: str, folder: str = FOLDER, *, check: bool = True) -> str:
        """Run it in a terminal of the user, who agrees to sudo and waits for the timer."""
        terminal = f"cd {folder}; echo y | script -qec {shlex.quote(line)} /dev/null"
        login = f"runuser -l admin -c {shlex.quote(terminal)}"
        for _ in range(10):
            done = self.host.run(login, check=False, timeout=600)
            if "Wait until it has finished" not in done.stdout:
                break
            time.sleep(3)
        print(f"$ {line}\n{done.stdout}")
        assert done.returncode == 0 or not check, done.stdout + done.stderr
        return done.stdout

    def build(self, members: list[Host], lifetime: str) -> None:
        bring_programs(members, ETCD)
        logins = " ".join(f"admin@{each.address}" for each in members)
        self.type(f"etcdpilot init {logins} --etcd-dir {ETCD.directory} >cluster.yaml")
        self.type(
            f"sed -i 's/ca: 10y/ca: 10y, leaf: {lifetime}/' cluster.yaml; echo '{UPKEEP}' >>cluster.yaml"
        )
        self.type("etcdpilot apply --yes")

    def new_mail(self) -> list[str]:
        file = self.host.root / "var/mail/admin"
        if not file.exists():
            return []
        with closing(mailbox.mbox(file)) as box:
            mails = [f"{each['Subject']}\n{each.get_payload()}" for each in box][self.read :]
        self.read += len(mails)
        for mail in mails:
            print(f"MAIL {time.strftime('%X')} {mail}")
        return mails

    def wait_for_mail(self, text: str) -> None:
        until(lambda: any(text in mail for mail in self.new_mail()), 180)

    def run_now(self) -> None:
        self.host.run(f"systemctl start {UNIT}.service", check=False, timeout=600)

    @property
    def heartbeats(self) -> int:
        return self.host.output_of("journalctl -u switch.service").count("GET /s3cret")


def follow(office: Office, text: str) -> None:
    """Run the first command that it prints, from another directory."""
    office.type(re.search(r"^ +(etcdpilot .*)", text, re.MULTILINE)[1], "/")


def copy_files(office: Office, paths: list[str], client: Host) -> None:
    folder = f"/srv/tls-{time.time_ns()}"
    for path in paths:
        client.put(office.host.root / path.lstrip("/"), f"{folder}/{Path(path).name}", 0o600)
    client.output_of(f"ln -s {folder} /srv/new && mv -T /srv/new /srv/tls")


@only_long
@pytest.mark.timeout(1200)
def test_the_timer_sends_local_mail_from_its_sandbox_or_no_heartbeat(three_hosts: Lab) -> None:
    three_hosts.clean(2)
    office = Office(three_hosts, three_hosts.hosts[1])
    host = office.host
    office.build(three_hosts.hosts[:1], "1y")
    host.output_of("mv /usr/sbin/sendmail /usr/sbin/away")
    assert "sendmail: not found" in office.type("etcdpilot upkeep install")
    office.run_now()
    assert office.heartbeats == 0
    host.output_of("mv /usr/sbin/away /usr/sbin/sendmail")
    host.output_of(f"systemctl stop {UNIT}.notify.socket")  # as after a boot
    office.run_now()
    print(host.journal(f"{UNIT}.service"))
    office.wait_for_mail("etcd prod: test")
    until(lambda: office.heartbeats, 60)
    assert host.show(f"{UNIT}.service", "NoNewPrivileges") == "yes"
    assert host.show(f"{UNIT}.service", "ProtectSystem") == "strict"

    office.type("cp -a prod rehearsal", "~")
    assert "stays as it is" in office.type("etcdpilot upkeep install --remove", "~/rehearsal")
    assert host.show(f"{UNIT}.timer", "ActiveState") == "active"
    office.type("etcdpilot upkeep install --cron", "~/rehearsal")
    office.wait_for_mail("etcd prod: test")

    office.type("mv prod moved", "~")
    assert "TOOL-021" in office.type("etcdpilot doctor", "~/moved", check=False)
    office.type("etcdpilot upkeep install", "~/moved")
    office.type("etcdpilot upkeep install --remove", "~/moved")
    assert not host.output_of("find /etc /run -name 'etcdpilot-*'; find /home/admin -user root")


@only_long
@pytest.mark.timeout(1200)
def test_one_command_with_sudo_protects_a_cluster_from_the_host_of_a_member(
    three_hosts: Lab,
) -> None:
    three_hosts.clean(1)
    office = Office(three_hosts, three_hosts.hosts[0])
    host, exporter = office.host, "etcdpilot-export-prod.service"
    office.build([host], "1y")
    install = Guide("operate/upkeep").command("etcdpilot upkeep install --store /srv/backups")
    assert exporter in office.type(f"{install} --dry-run")
    said = office.type(install)
    assert "Run this command with sudo?" in said and "restored as a test" in said
    assert host.show(f"{UNIT}.timer", "ActiveState") == "active"
    assert not host.output_of("find /home/admin /srv/backups -user root")

    url = re.search(r"url: (\S+)", office.type("etcdpilot monitor scrape"))[1]
    fetch = f"import urllib.request as u; print(u.urlopen({url!r}).read().decode())"
    assert f"{host.address}:2379" in host.output_of(shlex.join([sys.executable, "-c", fetch]))
    assert host.show(exporter, "User") == "admin"
    assert "! " not in host.journal(exporter)

    host.output_of("chmod 755 /home/admin; chmod -R a+rX /srv/backups")
    search = (
        "grep -rlsE 'PRIVATE KEY|AGE-SECRET-KEY' /home /srv/backups /etc/etcdpilot /tmp /var/tmp"
    )
    assert not host.run(f"runuser -u etcd -- {search}", check=False).stdout
    assert f"{FOLDER}/recovery.key" in host.run(search, check=False).stdout

    office.type("mv prod moved", "~")
    office.type("etcdpilot upkeep install", "~/moved")
    assert "/home/admin/moved/" in host.show(exporter, "ExecStart")
    office.type("etcdpilot upkeep install --remove", "~/moved")
    assert host.show(exporter, "ActiveState") == "inactive"
    assert not host.output_of("find /etc /run -name 'etcdpilot-*'")


@only_long
@pytest.mark.timeout(2400)
def test_a_client_is_never_locked_out_if_its_person_reads_the_mail(three_hosts: Lab) -> None:
    three_hosts.clean(5)
    *members, controller, client = three_hosts.hosts
    office = Office(three_hosts, controller)
    office.build(members, f"{LIFETIME_MINUTES}m")
    office.type("etcdpilot upkeep install")
    office.wait_for_mail("etcd prod: test")
    assert "etcdpilot upkeep install" in office.type("etcdpilot pki client billing --out ~/billing")
    first_expiry = time.time() + 60 * LIFETIME_MINUTES
    assert "test message" not in office.type("etcdpilot upkeep install")
    names = ("billing.crt", "billing.key", "ca.crt")
    copy_files(office, [f"/home/admin/billing/{name}" for name in names], client)
    client.share(ETCD.directory)
    urls = ",".join(f"https://{each.address}:2379" for each in members)
    client.output_of(f"printf %s {shlex.quote(CLIENT)} >/srv/client")
    client.output_of(f"systemd-run sh /srv/client {ETCD.directory}/etcdctl {urls}")

    office.type("sed -i s/^upkeep:/upkep:/ cluster.yaml")
    deliveries, mails, heartbeats_before_typo = 0, [], None
    while deliveries < 2 or time.time() < first_expiry + 30:
        assert time.time() < first_expiry + 60 * LIFETIME_MINUTES, controller.journal(
            f"{UNIT}.service"
        )
        for mail in office.new_mail():
            mails.append(mail)
            if "upkep" in mail:
                heartbeats_before_typo = office.heartbeats
                office.run_now()
                assert office.heartbeats == heartbeats_before_typo
                office.type("sed -i s/^upkep:/upkeep:/ cluster.yaml")
                follow(office, mail)
            elif paths := re.findall(r"^ *(/\S+\.(?:crt|key))$", mail, re.MULTILINE):
                copy_files(office, paths, client)
                follow(office, mail)
                deliveries += 1
        time.sleep(5)

    log = client.output_of("cat /srv/client.log")
    print(f"{log.count('OK')} writes, {office.heartbeats} heartbeats, {len(mails)} mails")
    assert "OK" in log and "LOCKED OUT" not in log, log
    assert any("Solved: The maintenance cannot run" in mail for mail in mails)
    assert office.heartbeats > heartbeats_before_typo
    office.type("etcdpilot upkeep status")
    assert "s3cret" not in controller.journal(f"{UNIT}.service") + str(mails)
