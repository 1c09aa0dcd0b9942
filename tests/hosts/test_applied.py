"""A cluster after `apply`: the files on its hosts, how it restarts, and what happens to manual
changes."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
import subprocess
import threading
from pathlib import Path

import pytest

from etcdpilot.drivers.log_readers import HostLog
from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.model.state.installed import LogSource
from etcdpilot.workflows.doctor.member_logs import follow
from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import Site, fingerprint, pid
from lab.support.extent import LONG, long_case, only_long
from lab.support.waits import until

# Records the arguments of all processes of a host again and again while `apply` runs. A single `ps`
# would miss processes that run for milliseconds.
WATCH_ARGUMENTS = """
while [ ! -e /run/enough ]; do cat /proc/[0-9]*/cmdline 2>/dev/null >>/run/arguments; sleep 0.02; done
"""


@pytest.fixture(scope="module")
def prod(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Site:
    """One cluster for all tests of this file. Each test leaves it healthy."""
    lab.clean(3)
    site = Site(lab, tmp_path_factory.mktemp("prod")).init()
    watched = lab.hosts[0]
    watched.run(f"( {WATCH_ARGUMENTS} ) >/dev/null 2>&1 &")
    (site.folder / "output").write_text(site.apply())
    watched.run("touch /run/enough")
    (site.folder / "arguments").write_text(watched.read("/run/arguments"))
    assert site.healthy()
    site.ctl("put", "kept", "through everything")
    return site


def keeps_its_data(site: Site) -> bool:
    return site.ctl("get", "kept", "--print-value-only") == "through everything\n"


def secrets_of(site: Site) -> list[str]:
    """One line of every private key on the controller and on the hosts."""
    keys = [path.read_text() for path in site.state.rglob("*.key")]
    keys += [
        host.read(f"/etc/etcd/tls/{name}.key")
        for host in site.lab.hosts
        for name in ("server", "peer")
    ]
    lines = [line for key in keys for line in key.splitlines()[1:2]]
    assert len(lines) >= 9 and all(len(line) > 40 for line in lines)
    return [*lines, "PRIVATE KEY"]


# The first `apply`


def test_the_cluster_has_the_id_that_was_computed_before_any_member_ran(prod: Site) -> None:
    identity = json.loads((prod.state / "identity.json").read_text())
    ids = [
        member_id([f"https://{host.address}:2380"], identity["token"]) for host in prod.lab.hosts
    ]
    running = prod.json_output("status")["cluster"]["id"]
    assert running == as_hex(cluster_id(ids)) == identity["cluster_id"]


def test_the_user_is_told_to_keep_the_ca_keys(prod: Site) -> None:
    output = (prod.folder / "output").read_text()
    assert "Keep a copy of this cluster's CA keys" in output and str(prod.state) in output


def test_no_key_was_in_the_arguments_of_a_process(prod: Site) -> None:
    arguments = (prod.folder / "arguments").read_text()
    assert "guard.sh" in arguments
    assert not any(secret in arguments for secret in secrets_of(prod))


def test_a_second_apply_changes_nothing(prod: Site) -> None:
    before = [fingerprint(host) for host in prod.lab.hosts]
    assert prod.has_nothing_to_do()
    assert [fingerprint(host) for host in prod.lab.hosts] == before


# `doctor`


def test_doctor_finds_nothing_wrong_and_then_the_member_that_lost_its_data(prod: Site) -> None:
    prod.run("doctor")
    host = prod.lab.hosts[1]
    host.run("systemctl stop etcd && mv /var/lib/etcd/member /root/member")
    try:
        first = json.loads(prod.run("doctor", "-o", "json", code=1).stdout)["findings"][0]
        assert (first["rule"], first["where"]) == ("DATA-001", "etcd-1")
    finally:
        host.run("mv /root/member /var/lib/etcd/member && systemctl start etcd")


# `logs`


def test_logs_reads_the_journal_with_a_cluster_file_and_without(prod: Site) -> None:
    for selection in ((), ("--host", prod.lab.hosts[1].address)):
        printed = prod.run("logs", "etcd-1", "--last", "5000", "-o", "json", *selection).stdout
        messages = [each["message"] for each in json.loads(printed)["lines"]]
        assert "ready to serve client requests" in messages
        assert not any("cursor" in each for each in messages)


async def test_following_the_journal_shows_each_line_once(prod: Site) -> None:
    host = prod.lab.hosts[1]

    async def run(doing: str, *script: str) -> bytes:
        return host.run(shlex.join(["sh", "-c", script[0], "sh", *script[1:]])).stdout.encode()

    host.run(
        "systemd-run --unit talking sh -c 'for n in 1 2 3 4; do echo line $n; sleep 0.7; done'"
    )
    seen = []
    async with asyncio.timeout(60):
        async for line in follow(HostLog(run, LogSource(unit="talking"), ""), 100):
            seen += re.findall(r"^line (\d)", line.text)
            if "4" in seen:
                break
    assert seen == ["1", "2", "3", "4"]


# Files on the hosts


def test_no_authoritys_key_leaves_the_controller(prod: Site) -> None:
    for host in prod.lab.hosts:
        keys = host.output_of(
            "grep -rlIsF 'PRIVATE KEY' /etc /var /usr/local /home /root /run /tmp /srv || true"
        ).splitlines()
        ssh = [path for path in keys if path.startswith("/etc/ssh/") or "/.ssh/" in path]
        assert sorted(set(keys) - set(ssh)) == [
            "/etc/etcd/tls/peer.key",
            "/etc/etcd/tls/server.key",
        ]
        assert host.output_of("stat -c '%a %U' /etc/etcd/tls/*.key") == "600 etcd\n600 etcd"
    for key in prod.state.glob("authorities/*.key"):
        assert key.stat().st_mode & 0o777 == 0o600
    assert {path.name for path in prod.state.glob("authorities/*.key")} == {
        "client-ca.key",
        "peer-ca.key",
    }


def test_nothing_secret_is_in_any_journal(prod: Site) -> None:
    secrets = secrets_of(prod)
    journals = [
        host.output_of("journalctl --no-pager --output=export | tr -d '\\000'")
        for host in prod.lab.hosts
    ]
    for text in (*journals, (prod.state / "journal.jsonl").read_text()):
        assert "etcd" in text
        for secret in secrets:
            assert secret not in text


def test_each_certificate_names_exactly_what_it_must(prod: Site) -> None:
    for host in prod.lab.hosts:
        for role, loopback in (
            ("server", ["127.0.0.1", "0:0:0:0:0:0:0:1", "localhost"]),
            ("peer", []),
        ):
            said = subprocess.run(
                ["openssl", "x509", "-noout", "-ext", "subjectAltName"],
                input=host.read(f"/etc/etcd/tls/{role}.crt"),
                capture_output=True,
                text=True,
                check=True,
            ).stdout
            names = [part.strip().partition(":")[2] for part in said.splitlines()[1].split(",")]
            assert sorted(names) == sorted([host.address, *loopback]), (role, names)


def test_the_service_is_sandboxed_and_enabled(prod: Site) -> None:
    for host in prod.lab.hosts:
        exposure = host.output_of("systemd-analyze security --no-pager etcd | tail -n 1")
        assert float(exposure.split(":")[1].split()[0]) <= 1.5, exposure
        assert host.output_of("systemctl is-enabled etcd") == "enabled"
        assert (host.show("etcd", "Type"), host.show("etcd", "Restart")) == ("notify", "on-failure")
        # With `existing`, a member that lost its data cannot start a new cluster.
        assert 'ETCD_INITIAL_CLUSTER_STATE="existing"' in host.read("/etc/etcd/etcd.env")


def test_a_marker_on_every_host_says_whose_it_is_and_holds_no_secret(prod: Site) -> None:
    identity = json.loads((prod.state / "identity.json").read_text())
    for number, host in enumerate(prod.lab.hosts):
        text = host.read("/etc/etcd/etcdpilot.json")
        marker = json.loads(text)
        assert (marker["cluster"], marker["member"]) == ("prod", f"etcd-{number}")
        assert marker["cluster_id"] == identity["cluster_id"] and marker["member_ids"] == dict(
            identity["member_ids"]
        )
        assert identity["token"] not in text


@only_long
def test_a_saved_plan_is_applied_unchanged_or_refused_as_outdated(prod: Site) -> None:
    before = prod.file.read_text()
    prod.edit(("auto-compaction-retention: 1h", "auto-compaction-retention: 2h"))
    shown = prod.run("plan", "--diff", "--out", "plan.json").stdout
    text = (prod.folder / "plan.json").read_text()
    token = json.loads((prod.state / "identity.json").read_text())["token"]
    assert token not in text and token not in shown and "PRIVATE" not in text
    assert '+ETCD_AUTO_COMPACTION_RETENTION="2h' in shown, shown
    prod.lab.hosts[1].run("chmod 0644 /etc/etcd/etcd.env")
    stale = prod.run("apply", "--yes", "plan.json", code=4)
    assert "The saved plan is out of date. Nothing was done." in stale.stderr
    prod.lab.hosts[1].run("chmod 0600 /etc/etcd/etcd.env")
    done = prod.run("apply", "--yes", "plan.json").stdout
    assert "✓" in done
    assert 'AUTO_COMPACTION_RETENTION="2h' in prod.lab.hosts[2].read("/etc/etcd/etcd.env")
    assert prod.run("apply", "--yes", "plan.json", code=4).returncode == 4
    assert prod.run("apply", "--yes", "cluster.yaml", code=2).returncode == 2
    prod.write(before)
    prod.apply()
    assert prod.healthy()


# Manual changes


class Writer(threading.Thread):
    """Writes keys with etcdctl, one after the other, while a test changes the cluster."""

    def __init__(self, site: Site) -> None:
        super().__init__(daemon=True)
        self.site, self.written, self.enough = site, 0, threading.Event()
        self.failed: list[str] = []

    def run(self) -> None:
        while not self.enough.is_set():
            done = self.site.run(
                "ctl", "--", "put", "--command-timeout=30s", f"w/{self.written}", "x", code=None
            )
            self.written += 1
            if done.returncode:
                self.failed.append(done.stderr)


def by_hand(prod: Site, kind: str) -> tuple[Host, str]:
    """Change something on the leader's host, as a user would. Returns the host, and a text that the
    plan must contain."""
    leader = prod.leader()
    host = prod.member(leader)
    match kind:
        case "env file":
            host.run("sed -i s/COMPACTION_MODE=.*/COMPACTION_MODE=revision/ /etc/etcd/etcd.env")
            return host, "-ETCD_AUTO_COMPACTION_MODE=revision"
        case "unit":
            host.run(
                "sed -i s/LimitNOFILE=.*/LimitNOFILE=1024/ /etc/systemd/system/etcd.service; systemctl daemon-reload"
            )
            return host, "-LimitNOFILE=1024"
        case "disabled":
            host.run("systemctl disable --quiet etcd")
            return host, f"enable {leader} at boot"
        case "binary":
            other = next(
                path
                for path in Path.home().glob(".cache/etcdpilot-lab/etcd/3.5.*/etcd")
                if "3.5.30" not in str(path)
            )
            host.put(other, "/usr/local/bin/etcd", 0o755)
            return host, f"install etcd 3.5.30 on {leader}"
        case "same binary, other bytes":
            host.run(
                "cd /usr/local/libexec/etcdpilot/etcd-3.5.30; cp etcd x; printf x >>x; sleep 0.01; mv x etcd"
            )
            return host, f"install etcd 3.5.30 on {leader}"
        case "running flags":
            host.run(
                "cp -p /etc/etcd/etcd.env /root/kept; sed -i s/RETENTION=.*/RETENTION=9h/ /etc/etcd/etcd.env"
            )
            host.run("systemctl restart etcd; cp -p /root/kept /etc/etcd/etcd.env")
            return host, f"restart {leader}, because auto-compaction-retention changes"
        case "mode of a key":
            host.run("chmod 0644 /etc/etcd/tls/server.key")
            return host, "server.key"
        case "authority":
            host.run("cat /etc/etcd/tls/peer-ca.crt >>/etc/etcd/tls/client-ca.crt")
            return host, "client-ca.crt"
    raise AssertionError(kind)


@pytest.mark.parametrize(
    "kind",
    [
        "env file",
        long_case("same binary, other bytes"),
        *(("running flags", "authority") if LONG else ()),
        *(("unit", "disabled", "binary", "mode of a key") if LONG else ()),
    ],
)
def test_a_file_that_was_changed_by_hand_is_shown_in_the_plan_and_restored(
    prod: Site, kind: str
) -> None:
    others = {host.name: fingerprint(host) for host in prod.lab.hosts}
    host, expected = by_hand(prod, kind)
    if kind == "running flags":
        until(prod.healthy, 20)
    shown = prod.run("plan", "--diff", "--exit-code", code=1).stdout
    assert expected in shown, shown
    prod.apply()
    assert prod.has_nothing_to_do()
    assert prod.healthy() and keeps_its_data(prod)
    assert (
        host.show("etcd", "LimitNOFILE") == "65536"
        and host.output_of("systemctl is-enabled etcd") == "enabled"
    )
    for other in prod.lab.hosts:
        if other is not host:
            assert fingerprint(other) == others[other.name]


@only_long
def test_a_changed_option_restarts_one_member_at_a_time_and_the_leader_last(
    prod: Site,
) -> None:
    leader = prod.leader()
    for host in prod.lab.hosts:
        host.run("sed -i s/RETENTION=.*/RETENTION=7h/ /etc/etcd/etcd.env; :")
    prod.edit(("auto-compaction-retention: 1h", "auto-compaction-retention: 3h"))
    shown = prod.run("plan").stdout
    restarts = [
        line.split("restart ")[1].split(",")[0]
        for line in shown.splitlines()
        if ". restart " in line
    ]
    assert sorted(restarts) == ["etcd-0", "etcd-1", "etcd-2"] and restarts[-1] == leader, shown
    assert f"hand the leadership of {leader}" in shown
    writer = Writer(prod)
    writer.start()
    prod.apply()
    writer.enough.set()
    writer.join()
    assert writer.written > 3 and not writer.failed, writer.failed
    assert prod.leader() != leader
    prod.edit(("auto-compaction-retention: 3h", "auto-compaction-retention: 1h"))
    prod.apply()


# Restarts


def test_systemd_restarts_a_killed_etcd(prod: Site) -> None:
    host = prod.lab.hosts[1]
    restarts = int(host.show("etcd", "NRestarts"))
    assert host.show("etcd", "RestartUSec") == "5s"
    before = pid(host)
    assert host.kill("etcd") == 1
    until(
        lambda: host.show("etcd", "ActiveState") == "active" and pid(host) not in ("0", before), 20
    )
    assert int(host.show("etcd", "NRestarts")) == restarts + 1
    assert until(prod.healthy) and keeps_its_data(prod)
    assert prod.has_nothing_to_do()


@only_long
def test_the_cluster_answers_while_one_host_reboots(prod: Site) -> None:
    host = prod.lab.hosts[2]
    host.power_off()
    found = prod.json_output("status")
    assert found["cluster"]["tolerance"] == 0 and found["members"][2]["state"] == "down"
    assert prod.ctl("put", "meanwhile", "yes") == "OK\n"
    host.power_on()
    assert until(prod.healthy, 30) and keeps_its_data(prod)


def test_a_power_cut_of_all_hosts_at_once_loses_nothing(prod: Site) -> None:
    prod.ctl("put", "last", "word")
    prod.lab.power_cut_all()
    prod.lab.power_on_all()
    until(prod.healthy, 40)
    assert keeps_its_data(prod) and prod.ctl("get", "last", "--print-value-only") == "word\n"
    assert prod.has_nothing_to_do()


def test_down_asks_for_the_name_of_the_cluster_and_apply_starts_it_again(prod: Site) -> None:
    for words in (("down",), ("down", "--yes"), ("down", "--yes-i-mean", "other")):
        refused = prod.run(*words, code=3)
        assert "--yes-i-mean prod" in refused.stderr
    assert prod.healthy()
    prod.run("down", "--yes-i-mean", "prod")
    assert [host.show("etcd", "ActiveState") for host in prod.lab.hosts] == ["inactive"] * 3
    assert [host.show("etcd", "UnitFileState") for host in prod.lab.hosts] == ["disabled"] * 3, (
        "a reboot would start etcd"
    )
    assert prod.run("status", code=1).returncode == 1
    prod.apply()
    assert prod.healthy() and keeps_its_data(prod)
    assert [host.show("etcd", "UnitFileState") for host in prod.lab.hosts] == ["enabled"] * 3


def test_a_member_without_its_data_is_not_started_and_the_message_names_member_replace(
    prod: Site,
) -> None:
    host = prod.lab.hosts[0]
    host.run("systemctl stop etcd; mv /var/lib/etcd /var/lib/etcd.lost")
    said = prod.apply(code=3)
    assert "etcdpilot member replace etcd-0" in said, said
    assert host.show("etcd", "ActiveState") == "inactive"
    host.run("mv /var/lib/etcd.lost /var/lib/etcd")
    prod.apply()
    assert prod.healthy() and keeps_its_data(prod)
