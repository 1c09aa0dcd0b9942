"""Scheduled backups on the hosts of the members, and full databases, with systemd."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site, pid
from lab.support.etcd_versions import all_versions, every_line
from lab.support.extent import LONG, only_long
from tests.hosts.member_snapshots import finished_snapshots

pytestmark = pytest.mark.timeout(400)
CLASSIC = [each.version for each in all_versions() if each.version in ("3.4.23", "3.5.30")]
RUN = (
    [*CLASSIC, *(each.version for each in every_line()[2:])]
    if LONG
    else [each.version for each in every_line()[-1:]]
)
THERE = "/srv/snapshots"


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    return Site(three_hosts, tmp_path / "site")


def save_there(site: Site) -> None:
    """Start the backup service on each host, as its timer does. The pause is needed because
    identical snapshots of the same second count as one backup."""
    for host in site.lab.hosts:
        host.run("systemctl start etcd-backup.service")
        time.sleep(1)


def snapshots(site: Site, number: int = 0) -> list[str]:
    return [
        name
        for name in site.lab.hosts[number].output_of(f"ls {THERE}").split()
        if name.endswith(".db")
    ]


def listed(site: Site) -> list[dict[str, object]]:
    return list(site.json_output("backup", "list")["backups"])


@pytest.mark.parametrize("version", RUN)
def test_scheduled_backups_are_collected_and_verified(site: Site, version: str) -> None:
    site.init(etcd=version).set_sections("backup: {on-members: false}\n").apply()
    section = (
        f"backup:\n  store: file://{site.folder}/store\n  on-members: {{directory: {THERE}}}\n"
    )
    site.set_sections(section)
    site.ctl("put", "kept", "in every snapshot")
    processes = [pid(host) for host in site.lab.hosts]
    assert (
        "start etcd-backup.timer on etcd-0, etcd-1 and etcd-2"
        in site.run(
            "backup", "schedule", "daily", "--keep-last", "2", "--on-members", "--yes"
        ).stdout
    )
    assert "schedule: daily" in site.file.read_text()
    assert site.json_output("status")["backups"]["missing_schedules"] == []
    for host in site.lab.hosts:
        assert host.output_of("systemctl is-enabled etcd-backup.timer").strip() == "enabled"
        assert host.show("etcd-backup.timer", "ActiveState") == "active"
        (first,) = finished_snapshots(host, THERE)
        host.run(f"rm {first}*")  # all members have taken it in the same second
    save_there(site)
    assert len(site.json_output("backup", "collect")["kept"]) == 3
    assert {each["member"] for each in listed(site)} == {"etcd-0", "etcd-1", "etcd-2"}
    assert site.run("backup", "verify", "--live").stdout.count(": intact") == 3
    assert site.json_output("status")["backups"]["overdue"] is False
    assert site.run("backup", "collect").stdout.startswith("The members have no new snapshots.")
    # The second time, the files are the same, so nothing is written or restarted.
    assert "write" not in site.run("backup", "schedule", "--on-members", "--yes").stdout
    assert [pid(host) for host in site.lab.hosts] == processes and site.has_nothing_to_do()

    save_there(site)
    first, second = site.lab.hosts[0], site.lab.hosts[1]
    first.run(
        f"printf X | dd of={THERE}/{snapshots(site)[-1]} bs=1 seek=5000 conv=notrunc status=none"
    )
    second.run(f"truncate -s -4096 {THERE}/{snapshots(site, 1)[-1]}")
    encrypted = f"\nbackup:\n  encrypt-to: {public_key_of(new_identity())}\n"
    site.write(site.file.read_text().replace("\nbackup:\n", encrypted))
    collected = json.loads(site.run("-o", "json", "backup", "collect", code=1).stdout)
    assert collected["kept"][0]["where"].endswith(".db.zst.age")
    site.run("backup", "verify", "latest")
    assert {each["member"] for each in collected["failed"]} == {"etcd-0", "etcd-1"}
    assert [each["manifest"]["member"] for each in collected["kept"]] == ["etcd-2"] and len(
        listed(site)
    ) == 4
    save_there(site)
    assert len(snapshots(site)) == 2, "only the newest two snapshots are kept"
    if LONG:
        first.power_cut()
        assert "etcd-0" in site.run("backup", "collect", code=1).stdout
        assert len(listed(site)) == 6
        first.power_on()
        assert first.show("etcd-backup.timer", "ActiveState") == "active"
    # `apply` installs a missing timer, for example on the host of a new member.
    processes = [pid(host) for host in site.lab.hosts]
    second.run("mv /usr/local/bin/etcdctl /tmp && ! systemctl start etcd-backup.service")
    second.run("mv /tmp/etcdctl /usr/local/bin")
    first.run("systemctl disable --now etcd-backup.timer && rm /etc/systemd/system/etcd-backup.*")
    site.write(
        site.file.read_text().replace(f"directory: {THERE}", f"directory: {THERE}, schedule: 6h")
    )
    found = site.run("doctor", "-o", "json", code=None).stdout
    assert "journalctl -u etcd-backup.service" in found
    assert "would begin with this step: install the timer for snapshots on etcd-0" in found
    assert "start etcd-backup.timer on etcd-0\n" in site.run("apply", "--yes").stdout
    for host in site.lab.hosts:
        assert host.show("etcd-backup.timer", "ActiveState") == "active"
        assert "00/6:00:00" in host.show("etcd-backup.timer", "TimersCalendar")
    assert site.has_nothing_to_do() and [pid(host) for host in site.lab.hosts] == processes
    site.run("backup", "schedule", "--on-members", "--remove", "--yes")
    assert "on-members: false" in site.file.read_text() and site.has_nothing_to_do()
    for host in site.lab.hosts:
        assert host.show("etcd-backup.timer", "ActiveState") == "inactive"
        assert (
            host.run("systemctl is-enabled etcd-backup.timer", check=False).stdout.strip()
            == "disabled"
        )
    assert len(snapshots(site)) == 2


@only_long
@pytest.mark.parametrize("version", RUN)
def test_a_full_database_is_repaired_even_if_the_command_is_killed_at_every_step(
    site: Site, version: str
) -> None:
    site.init(etcd=version).edit(
        ("quota-backend-bytes: 8GiB", "quota-backend-bytes: 16MiB")
    ).apply()
    site.ctl("put", "kept", "as it was")
    for _ in range(60):
        if site.run("ctl", "--", "put", "over", code=None, stdin="x" * 1_000_000).returncode:
            break
    assert "NOSPACE" in site.run("status", code=1).stdout
    refused = site.run("restart", "--yes", code=3)
    assert "NOSPACE" in refused.stdout + refused.stderr
    words = ("recover", "nospace", "--keep-history", "2", "--yes")
    moments = (
        ("before:1", "after:2", "before:3", "after:5+0.05", "before:7", "after:7")
        if LONG
        else ("before:2", "after:4")
    )
    for moment in moments:
        if site.run_and_kill(moment, *words).returncode == 0:
            break
        site.delete_locks()
    site.run(*words)
    assert site.healthy() and site.ctl("get", "kept", "--print-value-only") == "as it was\n"
    assert site.ctl("put", "new", "1") == "OK\n"
    sizes = [
        each["Status"]["dbSize"]
        for each in json.loads(site.ctl("endpoint", "status", "--cluster", "-w", "json"))
    ]
    assert max(sizes) < 8 * 2**20
    shelf = site.json_output("backup", "list")
    assert shelf["backups"] and not shelf["without_snapshot"] and not shelf["unreadable"]
    site.run("backup", "verify")
    before = [pid(host) for host in site.lab.hosts]
    leader = site.leader()
    done = site.run("defrag", "--all", "--yes").stdout
    steps = [line for line in done.splitlines() if "✓" in line and "defragment" in line]
    assert len(steps) == 3 and leader in steps[-1] and f"hand the leadership of {leader}" in done
    assert [pid(host) for host in site.lab.hosts] == before and site.healthy()
    site.lab.hosts[2].power_cut()
    assert "while another member is down" in site.run("defrag", "--all", "--yes", code=3).stderr
