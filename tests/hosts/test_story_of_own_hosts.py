"""One cluster on hardened hosts goes through its whole life, with the commands of the guides."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from lab.hosts import Lab
from lab.hosts.company_servers import (
    SUDO_PASSWORD,
    close_with_nftables,
    harden,
    own_firewalls,
    run_printed_commands,
)
from lab.hosts.host import Host
from lab.hosts.host_packages import install_packages
from lab.hosts.installations.own_cluster import ETCD, Site, bring_programs
from lab.hosts.perimeter import only_ssh
from lab.support.etcd_versions import Etcd, all_versions
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import problems
from tests.hosts.member_snapshots import finished_snapshots, take_snapshot
from tests.hosts.other_systems import make_unusual
from tests.hosts.rotated_ca import assert_old_ca_refused
from tests.hosts.story import Ledger, Reader
from tests.support.etcd_archive import Release
from tests.support.guides import Guide
from tests.support.way_back import HEADING, printed_way_back

FIRST_RELEASE = "3.5.37"


@pytest.mark.timeout(1800)
def test_a_cluster_keeps_its_writes_through_its_whole_life(lab: Lab, tmp_path: Path) -> None:
    reader, ledger = prepare_empty_hosts(lab, tmp_path)
    live_through_all_stages(reader, ledger)
    with only_ssh(lab):
        assert "through SSH" in reader.site.check_health().stderr


@only_long
@pytest.mark.timeout(3600)
def test_its_whole_life_needs_no_port_but_that_of_ssh(lab: Lab, tmp_path: Path) -> None:
    reader, ledger = prepare_empty_hosts(lab, tmp_path)
    with only_ssh(lab):
        live_through_all_stages(reader, ledger)


def live_through_all_stages(reader: Reader, ledger: Ledger) -> None:
    with own_firewalls(reader.site.lab):
        build(reader, ledger)
    ledger.check("build")
    for stage in (
        back_up_and_drill,
        upgrade,
        rotate_the_ca,
        revoke_a_client,
        lose_a_member,
        lose_the_majority,
        restore,
    ):
        stage(reader, ledger)
        ledger.check(stage.__name__)
        take_snapshot(ledger.hosts[1])
    assert reader.site.has_nothing_to_do() and reader.site.healthy()


def prepare_empty_hosts(lab: Lab, folder: Path) -> tuple[Reader, Ledger]:
    """Boot three hosts and three spare ones. Files of this machine stand in for downloads."""
    lab.clean(6)
    for host in lab.hosts[:3]:
        install_packages(host, "nftables")  # dpkg needs the tar that goes next
    make_unusual(lab.hosts)
    harden(lab.hosts)
    bring_programs(lab.hosts[3:], next_release())
    site = Site(lab, folder / "site")
    in_the_lab = {f"10.0.1.{10 + place}": host.address for place, host in enumerate(lab.hosts)}
    in_the_lab["/srv/backups"] = str(folder / "backups")
    in_the_lab['"gs://bucket/etcd", credentials-file: google.json'] = str(folder / "copies")
    in_the_lab |= {"user: ops": "user: clerk", "~/.config/etcd-sudo": str(folder / "password")}
    (folder / "password").write_text(f"{SUDO_PASSWORD}\n")
    (folder / "password").chmod(0o600)
    first = Release(folder / "downloads", etcd_of(FIRST_RELEASE))
    variables = {"XDG_CACHE_HOME": str(folder / "cache"), "ETCDPILOT_ARCHIVE": str(first.archive)}
    reader = Reader(site, in_the_lab, variables, next_release().directory)
    return reader, Ledger(site, lab.hosts[:3], site.state)


def build(reader: Reader, ledger: Ledger) -> None:
    reader.follow("deploy/hosts", "etcdpilot init 10.0.1.10")
    reader.site.set_sections(reader.guide("deploy/hosts").example("sudo-password-file"))
    for host in ledger.hosts:
        close_with_nftables(host)
    refusal = reader.follow("deploy/hosts", "etcdpilot apply", code=3)
    assert not any((host.root / "etc/etcd").exists() for host in ledger.hosts)
    run_printed_commands(refusal, {f"etcd-{n}": host for n, host in enumerate(ledger.hosts)})
    reader.follow("deploy/hosts", "etcdpilot check hosts")
    reader.follow("deploy/hosts", "etcdpilot apply")
    assert running_releases(ledger) == {FIRST_RELEASE}
    assert all(len(finished_snapshots(host)) == 1 for host in ledger.hosts)
    assert "no steps" in reader.follow("deploy/hosts", "etcdpilot apply --dry-run")


def back_up_and_drill(reader: Reader, ledger: Ledger) -> None:
    """The controller has no systemd of its own, so it gets a line for cron."""
    stores = reader.guide("operate/backups").example("copy:")
    reader.site.set_sections(stores)
    with ledger.writing():
        reader.follow("operate/upkeep", "etcdpilot upkeep install --store /srv/backups", "--cron")
    settings = yaml.safe_load(stores)["backup"]
    (backup,) = Path(settings["store"]).glob("prod/*.db.zst.age")
    assert Path(settings["copy"]["store"], "prod", backup.name).read_bytes() == backup.read_bytes()
    listed = reader.follow("operate/backups", "etcdpilot backup list")
    assert backup.name.removesuffix(".db.zst.age") in listed
    for verb in ("show", "verify"):
        reader.follow("operate/backups", f"etcdpilot backup {verb}")
    assert problems(reader.site.run("doctor", "-o", "json", code=None).stdout) == []


def upgrade(reader: Reader, ledger: Ledger) -> None:
    with ledger.writing():
        reader.follow("operate/changes", "etcdpilot upgrade")
    assert running_releases(ledger) == {next_release().version}


def rotate_the_ca(reader: Reader, ledger: Ledger) -> None:
    with ledger.writing():
        for phase in reader.guide("secure/certificates").example("rotate-ca", "text").splitlines():
            reader.follow("secure/certificates", phase)
    assert_old_ca_refused(reader.site, ledger.hosts, reader.site.folder)
    reader.follow("secure/certificates", "etcdpilot pki status")


def revoke_a_client(reader: Reader, ledger: Ledger) -> None:
    site = reader.site
    site.run("pki", "client", "billing", "--out", "billing")

    def is_accepted(host: Host) -> bool:
        login = ("--cacert=ca.crt", "--cert=billing.crt", "--key=billing.key")
        etcdctl = (ETCD.directory / "etcdctl", f"--endpoints=https://{host.address}:2379", *login)
        argv = ledger.as_client([*etcdctl, "--command-timeout=2s", "endpoint", "status"])
        return site.lab.controller(argv, cwd=site.folder / "billing", check=False).returncode == 0

    until(lambda: is_accepted(ledger.hosts[0]), 60)
    with ledger.writing():
        reader.follow("secure/certificates", "etcdpilot pki revoke billing")
    assert not any(map(is_accepted, ledger.hosts))


def lose_a_member(reader: Reader, ledger: Ledger) -> None:
    first, lost, third = ledger.hosts
    spare = reader.site.lab.hosts[3]
    with ledger.writing():
        lost.power_cut()
        ledger.wait_for_leader(first)
        repair_on_new_hosts(reader, {"etcd-1": spare})
    ledger.hosts = (first, spare, third)


def lose_the_majority(reader: Reader, ledger: Ledger) -> None:
    """The survivor is the member that has joined last, and it has more than the last backup."""
    first, survivor, third = ledger.hosts
    spares = reader.site.lab.hosts[4:]
    first.power_cut()
    third.power_cut()
    ledger.wait_for_loss_of_leader(survivor)
    unanswered = reader.site.run("repair", "--yes", code=3).stderr
    assert "--lost etcd-0 --lost etcd-2" in unanswered
    repair_on_new_hosts(reader, {"etcd-0": spares[0], "etcd-2": spares[1]})
    ledger.hosts = (survivor, *spares)


def restore(reader: Reader, ledger: Ledger) -> None:
    """The deleted keys return, and the write after the backup is lost. Then that is undone."""
    reader.follow("operate/backups", "etcdpilot backup save")
    backed_up = set(ledger.keys)
    ledger.etcdctl(ledger.hosts[0], "del", "/", "--prefix")
    ledger.keys.clear()
    ledger.check("deletion")
    ledger.etcdctl(ledger.hosts[0], "put", "/app/late", "1")  # the ledger has only test keys
    restored = reader.follow("recover/restore", "etcdpilot restore latest")
    given_up, ledger.keys = ledger.keys, backed_up
    assert all("etcd.aside-" in host.output_of("ls /var/lib") for host in ledger.hosts)
    reader.follow("recover/restore", "etcdpilot backup save")
    ledger.check("regret")
    undone = reader.site.run(*printed_way_back(restored).restore, "--yes")
    assert HEADING in undone.stdout
    ledger.keys = given_up


def repair_on_new_hosts(reader: Reader, new_hosts: dict[str, Host]) -> None:
    diagnosis = reader.follow("recover/outage", "etcdpilot doctor", code=1)
    assert "etcdpilot repair" in diagnosis
    answers = []
    for member, host in new_hosts.items():
        answers.append(reader.option("recover/outage", "--lost MEMBER", member))
        answers.append(reader.option("recover/outage", "--new-host HOST", host.address))
    reader.follow("recover/outage", "etcdpilot repair", *answers)


def running_releases(ledger: Ledger) -> set[str]:
    return {ledger.status(host)["version"] for host in ledger.hosts}


def next_release() -> Etcd:
    return etcd_of(Guide("operate/changes").arguments("etcdpilot upgrade")[-1])


def etcd_of(version: str) -> Etcd:
    releases = {each.version: each for each in all_versions()}
    assert version in releases, f"This story needs etcd {version}: run `make lab`."
    return releases[version]
