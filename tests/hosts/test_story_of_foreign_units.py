"""A cluster with somebody else's units is examined and repaired with `--host`, by the guides."""

from __future__ import annotations

from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.foreign_layouts import ETCDADM, state_of
from lab.hosts.installations.own_cluster import ETCD
from tests.hosts.broken_cluster import files_of
from tests.hosts.host_option import problems
from tests.hosts.story import Ledger, Reader
from tests.hosts.tutorial_cluster import Tutorial
from tests.support.redating import redated
from tests.support.way_back import HEADING, WITH_LOSS, printed_way_back

CLIENTS = ("Requires", "BindsTo")  # units that depend on etcd in these ways
DOCTOR = ("deploy/existing-clusters", "etcdpilot doctor --host 10.0.1.10")
REPAIR = ("deploy/existing-clusters", "etcdpilot repair --host 10.0.1.10")


@pytest.mark.timeout(1200)
def test_a_cluster_of_others_keeps_its_writes_through_two_outages(
    three_hosts: Lab, tmp_path: Path
) -> None:
    reader, ledger = build_with_another_tool(three_hosts, tmp_path)
    stages = (
        examine_the_sound_cluster,
        lose_a_member,
        lose_the_majority,
        regret,
        let_the_ca_expire,
    )
    for stage in stages:
        stage(reader, ledger)
        ledger.check(stage.__name__)


def build_with_another_tool(lab: Lab, folder: Path) -> tuple[Reader, Ledger]:
    """The ledger's client keeps the certificate that this tool has issued."""
    site = Tutorial(lab, folder / "site", ETCDADM)
    lab.hosts[2].listen_ssh_on(22, 2222)
    client_files = (ETCDADM.authority[0], *ETCDADM.certificates[0])
    for name, path in zip(("ca.crt", "client.crt", "client.key"), client_files, strict=True):
        (folder / name).write_text(lab.hosts[0].read(path))
    in_the_lab = {f"10.0.1.{10 + place}": host.address for place, host in enumerate(lab.hosts)}
    return Reader(site, in_the_lab, {}, ETCD.directory), Ledger(site, lab.hosts, folder)


def examine_the_sound_cluster(reader: Reader, ledger: Ledger) -> None:
    before = [state_of(host) for host in ledger.hosts]
    reader.follow(*DOCTOR)
    assert rules_of_problems(reader) == []
    reader.follow("deploy/existing-clusters", "etcdpilot backup save etcd.db --host")
    snapshot = reader.site.folder / "etcd.db"
    reader.site.lab.controller([ETCD.directory / "etcdutl", "snapshot", "status", snapshot])
    needless = "--rebuild --accept-data-loss --backup etcd.db"
    assert "Nothing needs a repair" in reader.follow(*REPAIR, needless)
    assert [state_of(host) for host in ledger.hosts] == before


def lose_a_member(reader: Reader, ledger: Ledger) -> None:
    """It rejoins with its own unit, and the others are left alone."""
    lost, *others = ledger.hosts
    files, before = files_of(lost), [state_of(host) for host in others]
    with ledger.writing():
        lose_data(lost)
        ledger.wait_for_leader(others[0])
        assert "etcdpilot repair" in reader.follow(*DOCTOR, code=1)
        reader.follow(*REPAIR)
    assert files_of(lost) == files
    assert [state_of(host) for host in others] == before
    assert adoptions(reader) == []


def lose_the_majority(reader: Reader, ledger: Ledger) -> None:
    """Only the data is rebuilt, from the member that has just rejoined."""
    survivor, *lost = ledger.hosts
    files, before = [files_of(host) for host in ledger.hosts], state_of(survivor)
    for host in lost:
        lose_data(host)
    ledger.wait_for_loss_of_leader(survivor)
    assert "etcdpilot repair" in reader.follow(*DOCTOR, code=1)
    assert "--rebuild" in reader.follow(*REPAIR, "--yes </dev/null", code=3)
    assert state_of(survivor) == before
    for client in CLIENTS:
        unit = f"[Unit]\n{client}=etcd.service\n[Service]\nExecStart=/bin/sleep 999"
        survivor.run(
            f"echo '{unit}' >/run/systemd/system/{client}.service; systemctl start {client}"
        )
    assert HEADING in reader.follow(*REPAIR)
    assert [survivor.show(each, "ActiveState") for each in CLIENTS] == ["active"] * 2
    survivor.run(f"systemctl stop {' '.join(CLIENTS)}")
    assert [files_of(host) for host in ledger.hosts] == files
    assert adoptions(reader) == []
    reader.follow(*DOCTOR)


def regret(reader: Reader, ledger: Ledger) -> None:
    """The healthy cluster gets the data from before the rebuild, and then goes back."""
    first, site = ledger.hosts[0], reader.site
    files = [files_of(host) for host in ledger.hosts]
    repair = (*reader.guide(REPAIR[0]).arguments(REPAIR[1]), "--rebuild", *WITH_LOSS, "--backup")
    path = first.output_of(f"ls -d {ETCDADM.data}/member.aside-*").split()[-1]
    wrong = site.run(*repair, f"etcd-1:{path}", timeout=600)
    assert "lose_the_majority" not in ledger.etcdctl(first, "get", "/", "--prefix", "--keys-only")
    revision = ledger.status(first)["header"]["revision"]
    site.run(*printed_way_back(wrong.stdout).restore, "--yes", timeout=600)
    assert ledger.status(first)["header"]["revision"] > revision
    assert [files_of(host) for host in ledger.hosts] == files


def let_the_ca_expire(reader: Reader, ledger: Ledger) -> None:
    """Only one host has its key. The ledger's client keeps its certificate, and gets the new CA."""
    first, (authority, key_path) = ledger.hosts[0], ETCDADM.authority
    key, renewed = first.read(key_path).encode(), (authority, ETCDADM.certificates[0][0])
    expired_ca = redated(first.read(authority).encode(), key, -1)
    for host in ledger.hosts:
        ca_file, server = (host.root / path.lstrip("/") for path in renewed)
        ca_file.write_bytes(expired_ca)
        server.write_bytes(redated(server.read_bytes(), key, -1))
        if host is not first:
            host.run(f"rm {key_path}")

    def other_files() -> list[str]:
        lines = (line for host in ledger.hosts for line in files_of(host).splitlines())
        return [line for line in lines if line.split()[0] not in renewed and ".aside-" not in line]

    before = other_files()
    said = " ".join(reader.follow(*REPAIR).split())
    assert (
        "Each client still needs the new ca.crt" in said
        and f"{authority} on {first.address}" in said
    )
    assert other_files() == before and adoptions(reader) == []
    assert len({host.read(authority) for host in ledger.hosts}) == 1
    (ledger.certificates / "ca.crt").write_text(first.read(authority))


def lose_data(host: Host) -> None:
    host.run(f"systemctl kill -s KILL etcd; systemctl stop etcd; rm -r {ETCDADM.data}/member")


def rules_of_problems(reader: Reader) -> list[str]:
    page, command = DOCTOR
    printed = reader.site.run(*reader.guide(page).arguments(command), "-o", "json").stdout
    return [each["rule"] for each in problems(printed)]


def adoptions(reader: Reader) -> list[Path]:
    return list(reader.site.lab.home.glob(".local/state/etcdpilot/adopted/*/cluster.yaml"))
