"""Restoring a cluster on real hosts, also with full disks and hosts that return later."""

from __future__ import annotations

from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site, pid
from lab.support.etcd_versions import all_versions, every_line
from lab.support.extent import FULL, LONG
from lab.support.local.dashboard_server import PATIENCE
from lab.support.waits import until
from tests.hosts.content import KEYS, content
from tests.hosts.dashboard import dashboard_on
from tests.support.way_back import printed_way_back

CLASSIC = [each.version for each in all_versions() if each.version in ("3.4.23", "3.5.30")]
RUN = (
    [*CLASSIC, *(each.version for each in every_line()[2:])]
    if LONG
    else [each.version for each in every_line()[-1:]]
)
MEANT = ("--yes-i-mean", "prod")


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    return Site(three_hosts, tmp_path / "site")


def built(site: Site, version: str = RUN[-1] if RUN else "", *hosts: str) -> Site:
    site.init(*hosts, etcd=version).apply()
    site.ctl("put", "kept", "before the backup")
    site.run("backup", "save", "s.db")
    site.ctl("put", "kept", "after the backup")
    return site


def is_restored(site: Site, members: int = 3) -> None:
    assert [row["state"] for row in site.json_output("status")["members"]] == ["voting"] * members
    assert site.ctl("get", "kept", "--print-value-only") == "before the backup\n"
    assert site.healthy() and site.has_nothing_to_do()


def write_the_last_word(site: Site) -> None:
    """Write a key, and wait until etcd-0 has it. The majority that acknowledged the write may not
    include etcd-0, which is the only member that keeps its data."""
    site.ctl("put", "last", "word")
    own = (
        "--endpoints",
        f"https://{site.lab.hosts[0].address}:2379",
        "get",
        "last",
        "--consistency",
        "s",
    )
    until(lambda: "word" in site.ctl(*own), 10)


def data_directories(site: Site) -> list[str]:
    return [host.output_of("ls /var/lib").strip() for host in site.lab.hosts]


@pytest.mark.parametrize("version", RUN)
def test_a_cluster_is_restored_on_its_own_hosts_however_often_the_controller_dies(
    site: Site, version: str
) -> None:
    built(site, version)
    before = site.json_output("status")["cluster"]["id"]
    refused = site.run("restore", "s.db", "--yes", code=3)
    assert "--yes-i-mean prod" in refused.stderr
    words: tuple[str, ...] = ("s.db", *MEANT)
    moments = ("before:2", "after:1+0.05") if FULL else ("before:4",)
    for _ in range(30):
        codes = []
        for moment in moments:
            codes.append(site.run_and_kill(moment, "restore", *words).returncode)
            if not (site.state / "unpacked.json").exists():  # otherwise it has stopped nothing
                words = MEANT
            for host in site.lab.hosts:
                # Otherwise the next command is refused for half a minute.
                host.run("rm -rf /run/etcdpilot/prod.lock")
        if 0 in codes:
            break
        assert set(codes) <= {-9, 137}, codes
        assert all(
            "etcd.aside-" in each or "etcd" in each.split() for each in data_directories(site)
        )
    is_restored(site)
    assert site.json_output("status")["cluster"]["id"] != before
    assert all(
        each.count("etcd.aside-") == 1 and "restoring" not in each
        for each in data_directories(site)
    ), data_directories(site)
    for host in site.lab.hosts:
        assert host.show("etcd", "UnitFileState") == "enabled"
        assert (
            host.output_of("stat -c '%U %a' /var/lib/etcd /var/lib/etcd/member").split()
            == ["etcd", "700"] * 2
        )
    if not FULL:
        site.lab.hosts[1].reboot()
        until(site.healthy, 30)
    undo_in_the_dashboard(site)
    assert site.ctl("get", "kept", "--print-value-only") == "after the backup\n"


def undo_in_the_dashboard(site: Site) -> None:
    with dashboard_on(site) as server:
        events = until(lambda: server.document("/c/prod/undo-events.json"), PATIENCE)
        assert events["not_searched"] == []
        for place in ("", "members", "member?name=etcd-0", "backups", "certificates"):
            assert server.ask("GET", f"/c/prod/{place}")[0] == 200, place
        run = server.approve(do="undo", backup=events["events"][-1]["name"], name="prod")
        assert server.ended(run)["error"] is None


@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("version", RUN)
def test_half_a_gigabyte_with_leases_and_users_comes_back_key_by_key(
    site: Site, version: str
) -> None:
    site.init(etcd=version).apply()
    content(site, "fill")
    site.run("backup", "save", "s.db", timeout=300)
    assert (site.folder / "s.db").stat().st_size > 500_000_000
    content(site, "clear")
    site.run("restore", "s.db", *MEANT, timeout=600)
    assert [row["state"] for row in site.json_output("status")["members"]] == ["voting"] * 3
    found = content(site, "compare", str(site.folder / "s.db"))
    assert (
        found["differences"] == []
        and found["keys"] == KEYS - 1 + 20 + 3
        and (found["leases"], found["users"]) == (3, 2)
    )
    assert site.healthy(), "the check also compares the hashes of the keys of all members"
    # The same data must be there after a recovery from one member, if the others have lost theirs.
    for host in site.lab.hosts[1:]:
        host.run(
            "systemctl kill -s KILL etcd; systemctl stop etcd; mv /var/lib/etcd /var/lib/burnt"
        )
    site.run("recover", "quorum", *MEANT, timeout=600)
    assert content(site, "compare", str(site.folder / "s.db"))["differences"] == []
    assert site.healthy() and site.has_nothing_to_do()


@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
def test_a_host_that_was_given_up_can_join_again_as_a_new_member(
    site: Site,
) -> None:
    built(site)
    dead = site.lab.hosts[2]
    dead.unplug()  # its member keeps running
    refused = site.run("restore", "s.db", *MEANT, code=3)
    assert (
        "cannot be stopped" in refused.stdout + refused.stderr and "--lost etcd-2" in refused.stderr
    )
    site.run("restore", "s.db", *MEANT, "--lost", "etcd-2")
    dead.replug()
    until(
        lambda: (
            "cluster ID mismatch"
            in dead.output_of("journalctl -u etcd -o cat --no-pager | tail -n 200")
        ),
        30,
    )
    found = site.json_output("status")
    assert {row["name"]: row["state"] for row in found["members"]}["etcd-2"] == "absent"
    assert found["cluster"]["quorum"]["voters"] == 2
    site.apply()
    is_restored(site)


@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
def test_a_disk_that_is_full_on_one_host_is_told_before_anything_stops(site: Site) -> None:
    site.lab.hosts[1].disk("/var/lib/etcd", 400)
    built(site)
    site.lab.hosts[1].run("head -c 180000000 /dev/zero >/var/lib/etcd/member.filler", check=False)
    before = [pid(host) for host in site.lab.hosts]
    failed = site.run("restore", "s.db", *MEANT, code=3)
    assert "not enough space" in failed.stderr and "etcd-1" in failed.stderr
    assert [pid(host) for host in site.lab.hosts] == before and site.healthy()
    assert site.ctl("get", "kept", "--print-value-only") == "after the backup\n"
    site.lab.hosts[1].run("rm /var/lib/etcd/member.filler")
    site.run("restore", "s.db", *MEANT)
    is_restored(site)
    assert "member.aside-" in site.lab.hosts[1].output_of("ls /var/lib/etcd")


@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
def test_a_cluster_is_restored_on_other_hosts_beside_the_one_it_was_taken_from(
    site: Site, tmp_path: Path
) -> None:
    built(site, RUN[-1], site.lab.hosts[0].address)
    other = Site(site.lab, tmp_path / "other", "staging")
    other.init(*(host.address for host in site.lab.hosts[1:]), etcd=RUN[-1])
    refused = site.run("restore", "s.db", "--into", str(other.file), *MEANT, code=3)
    assert "--yes-i-mean staging" in refused.stderr
    site.run("restore", "s.db", "--into", str(other.file), "--yes-i-mean", "staging")
    is_restored(other, 2)
    assert site.ctl("get", "kept", "--print-value-only") == "after the backup\n"


@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
def test_after_a_majority_is_lost_the_cluster_is_rebuilt_from_the_remaining_member(
    site: Site,
) -> None:
    built(site)
    write_the_last_word(site)
    site.lab.hosts[1].unplug()
    site.lab.hosts[2].run(
        "systemctl kill -s KILL etcd; systemctl stop etcd; mv /var/lib/etcd /var/lib/burnt"
    )
    refused = site.run("recover", "quorum", *MEANT, code=3)
    assert "--lost etcd-1" in refused.stderr
    asked = site.run("recover", "quorum", "--lost", "etcd-1", "--yes", code=3)
    assert "copying the data of etcd-0" in asked.stdout and "--yes-i-mean prod" in asked.stderr
    site.run("recover", "quorum", "--lost", "etcd-1", *MEANT)
    states = {row["name"]: row["state"] for row in site.json_output("status")["members"]}
    assert states == {"etcd-0": "voting", "etcd-1": "absent", "etcd-2": "voting"}
    assert "was declared lost" in site.run("doctor", code=1).stdout
    restored = site.run("restore", "s.db", *MEANT)  # that the host is lost was said once
    site.run(*printed_way_back(restored.stdout).restore, "--yes")
    site.lab.hosts[1].replug()
    site.lab.hosts[1].wait_until_up()
    site.apply()
    assert [row["state"] for row in site.json_output("status")["members"]] == ["voting"] * 3
    assert site.ctl("get", "last", "--print-value-only") == "word\n"
    assert site.healthy() and site.has_nothing_to_do()
    assert "etcd.aside-" in site.lab.hosts[0].output_of("ls /var/lib")


@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
def test_recovery_uses_the_data_and_the_log_of_a_stopped_member(site: Site) -> None:
    built(site)
    write_the_last_word(site)
    for host in site.lab.hosts:
        host.run("systemctl kill -s KILL etcd; systemctl stop etcd")
    for host in site.lab.hosts[1:]:
        host.run("mv /var/lib/etcd /var/lib/burnt")
    said = site.run("recover", "quorum", *MEANT).stdout
    assert "applying its log" in said
    assert site.healthy() and site.has_nothing_to_do()
    assert site.ctl("get", "last", "--print-value-only") == "word\n"
