"""The snapshots that members take by default: their login, their disk, and what becomes of them."""

from __future__ import annotations

import base64
import json
import shlex
from dataclasses import dataclass
from datetime import date, timedelta
from pathlib import Path

import pytest

from etcdpilot.libs.snapshot.verify import verify
from lab.hosts.installations.own_cluster import Site, pid
from lab.support.extent import LONG, long_case, only_long
from tests.hosts.member_snapshots import DIRECTORY, finished_snapshots, take_snapshot

pytestmark = pytest.mark.timeout(900)
AUTH = "auth: {roles: [{name: reader, permissions: [{access: read, prefix: /app/}]}]}\n"
KEY = "/etc/etcd/tls/snapshots.key"
WAL_OF_A_RESTORE = 2 * 64_000_000
CROWDED = range(120, 124)  # the days on which another program fills the disk
# The short form leaves out days on which nothing new happens.
EVENTFUL = {0, 13, 27, *range(30, 39), 41, 55, 56, 69, *range(116, 125), *range(140, 400, 20), 399}
DAYS = list(range(400)) if LONG else sorted(EVENTFUL)


@dataclass
class Day:
    """A line of `days_of_snapshots.sh`. Sizes are in bytes."""

    number: int
    fault: str
    code: int
    outcome: str
    disk: int
    free: int
    least_free: int | None  # while the snapshot was written
    size: int  # of the newest sound snapshot
    sound: list[date]

    @staticmethod
    def of(line: str) -> Day:
        number, fault, code, outcome, block, blocks, free, least, size, *names = line.split()
        disk, left = int(block) * int(blocks), int(block) * int(free)
        least_free = None if least == "-" else int(block) * int(least)
        sound = [date.fromisoformat(name.rpartition("-")[2][:8]) for name in names]
        return Day(int(number), fault, int(code), outcome, disk, left, least_free, int(size), sound)

    @property
    def today(self) -> date:
        return date(2030, 1, 1) + timedelta(days=self.number)


def live_400_days(host, kind: str) -> dict[int, Day]:
    unit = host.read("/etc/systemd/system/etcd-backup.service")
    _, *command = shlex.split(unit.partition("ExecStart=")[2].splitlines()[0])
    host.put(Path(__file__).with_name("days_of_snapshots.sh"), "/root/days.sh")
    host.run(f"systemctl stop etcd-backup.timer && rm {DIRECTORY}/*")
    done = host.run(
        shlex.join(["sh", "/root/days.sh", " ".join(map(str, DAYS)), kind, *command]), timeout=800
    )
    print(done.stdout)
    return {day.number: day for day in map(Day.of, done.stdout.splitlines())}


@pytest.mark.parametrize("etcdctl", ["imitated", long_case("real")])
def test_a_member_with_auth_takes_snapshots_for_400_days_on_a_small_disk(lab, tmp_path, etcdctl):
    lab.clean(1)
    (host,) = lab.hosts
    host.run("mount -t tmpfs -o size=156m,mode=755 small /var/backups")
    host.run("useradd --system etcd && install -d -o etcd /etc/etcd")  # as packages leave it
    site = Site(lab, tmp_path / "site").init().set_sections(AUTH)
    site.apply()

    (first,) = finished_snapshots(host)
    copy = tmp_path / "first.db"
    copy.write_bytes(decoded(host, first))
    assert verify(copy).sound and b"reader" in copy.read_bytes()
    facts = json.loads(host.read(f"{first}.json"))
    assert facts["member"][0]["Status"]["header"]["cluster_id"] > 0
    for secret in (KEY, first):
        assert host.run(f"runuser -u etcd -- cat {secret}", check=False).returncode == 1

    days = live_400_days(host, etcdctl)
    assert list(days) == DAYS
    for day in days.values():
        assert day.sound, day
        assert day.least_free is None or day.least_free >= day.disk // 10, day
        if day.outcome == "saved" and day.fault == "none":
            assert day.code == 0 and day.sound[-1] == day.today, day
        if day.number not in CROWDED and day.fault != "killed":
            assert day.free >= day.disk // 10 + 2 * day.size + WAL_OF_A_RESTORE, day
        if day.fault != "none":
            assert day.code != 0 and day.today not in day.sound, day
    # A week and the ends of the months, while there is room.
    week = [days[38].today - timedelta(days=back) for back in range(6, -1, -1)]
    assert days[38].sound == [date(2030, 1, 31), *week]
    # On the full disk, the sound snapshot stays, and not the newer one that is damaged.
    assert {(days[n].outcome, days[n].code) for n in CROWDED} == {("skipped", 75)}
    assert days[123].sound == [days[118].today] and days[124].outcome == "saved"
    # With room for only one, it is still replaced. In the end the database is too large.
    later = [day for day in days.values() if day.number >= 140]
    assert any(day.outcome == "saved" and len(day.sound) == 1 for day in later)
    assert days[399].outcome == "skipped"


def decoded(host, path: str) -> bytes:
    return base64.b64decode(host.output_of(f"base64 {path}"))


@only_long
def test_the_snapshots_outlast_every_change_of_certificates_and_members(lab, tmp_path):
    lab.clean(4)
    *hosts, spare = lab.hosts
    site = Site(lab, tmp_path / "site").init(*(host.address for host in hosts))
    site.apply()
    assert all(len(finished_snapshots(host)) == 1 for host in hosts)
    site.run("backup", "save", "before-auth.db")
    site.set_sections(AUTH).apply()
    for words in (
        (),
        ("pki", "rotate-ca", "--yes"),
        ("restore", "before-auth.db", "--yes-i-mean", "prod"),
    ):
        key = hosts[0].read(KEY)
        if words:
            site.run(*words)
        assert (hosts[0].read(KEY) != key) is (words[:1] == ("pki",))
        for host in hosts:
            take_snapshot(host)
            assert host.output_of(f"stat -c '%U %a' {KEY}") == "root 600"
        assert site.has_nothing_to_do()

    # A run that ends because its member stops has not failed.
    hosts[0].run(f"systemd-run flock {DIRECTORY} sleep 5 && sleep 1")
    hosts[0].run("systemctl start --no-block etcd-backup && sleep 1 && systemctl stop etcd")
    assert hosts[0].show("etcd-backup", "ActiveState") == "inactive"
    hosts[0].run("systemctl start etcd")
    take_snapshot(hosts[0])

    kept = finished_snapshots(hosts[2])
    said = site.run("member", "replace", "etcd-2", spare.address, "--yes")
    assert len(finished_snapshots(spare)) == 1 and finished_snapshots(hosts[2]) == kept
    assert hosts[2].output_of(f"ls {KEY} /etc/systemd/system/etcd-backup* 2>/dev/null || :") == ""
    (command,) = (x for x in (said.stdout + said.stderr).splitlines() if "-delete" in x)
    hosts[2].run(command)
    assert finished_snapshots(hosts[2]) == []

    members = (*hosts[:2], spare)
    processes = [pid(host) for host in members]
    site.set_sections("backup: {on-members: false}\n").apply()
    assert {host.show("etcd-backup.timer", "ActiveState") for host in members} == {"inactive"}
    assert site.has_nothing_to_do() and [pid(host) for host in members] == processes
    assert "snapshots of etcd-0" in site.run("destroy", "--yes-i-mean", "prod").stdout
    assert hosts[0].output_of(f"ls {DIRECTORY}.prod-*/*.db")
    assert hosts[0].output_of(f"ls -d {KEY} /usr/local/libexec/etcdpilot 2>/dev/null || :") == ""
