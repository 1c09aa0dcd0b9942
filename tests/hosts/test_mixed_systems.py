"""Hosts with Debian 11, and with Debian 13, uutils and sudo-rs. A first run builds their images."""

from __future__ import annotations

import random

import pytest

from etcdpilot.hosts.data_directory.copy_scripts import download
from lab.hosts import Host
from lab.hosts.base import DEBIAN_11, DEBIAN_13
from lab.hosts.company_servers import SUDO_PASSWORD, ask_for_sudo_password
from lab.hosts.installations.own_cluster import Site
from lab.hosts.preparing import boot_as
from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long
from tests.hosts.over_ssh import over_ssh

pytestmark = [only_long, pytest.mark.timeout(3600)]
MEANT = ("--yes-i-mean", "prod")


def with_wrong_group(host: Host) -> str:
    return host.output_of("find /etc/etcd /var/lib/etcd -user etcd ! -group etcd")


def value_of(site: Site, key: str) -> str:
    return site.ctl("get", key, "--print-value-only").strip()


def test_the_whole_life_cycle_of_a_cluster_on_three_systems(three_hosts, tmp_path):
    new, old, usual = hosts = three_hosts.hosts
    boot_as(new, DEBIAN_13)
    boot_as(old, DEBIAN_11)
    assert "sudo-rs" in new.output_of("sudo --version 2>&1")
    assert new.output_of("readlink -f /usr/bin/timeout") == "/usr/bin/coreutils"
    site = Site(three_hosts, tmp_path)
    site.init(*(f"admin@{host.address}" for host in hosts), etcd="3.5.37", bare=True)

    site.run("check", "hosts", code=None)  # the disk of a busy machine may be too slow
    assert not any(host.output_of("ss -Hlnt sport = 2379 or sport = 2380") for host in hosts)
    site.apply()
    assert site.has_nothing_to_do() and not any(map(with_wrong_group, hosts))
    site.ctl("put", "kept", "before the backup")

    newer = next(each for each in all_versions() if each.version == "3.6.18")
    site.run("upgrade", newer.version, "--etcd-dir", str(newer.directory), "--yes", timeout=600)
    site.run("pki", "renew", "--yes", timeout=600)
    site.run("backup", "schedule", "--on-members", "--yes")
    for host in (new, old):
        host.run("systemctl start etcd-backup && ls /var/backups/etcd/prod/*.db")
        host.run("systemctl stop etcd && truncate -s 5000 /var/lib/etcd/member/snap/db")
        host.reboot()
        diagnosis = site.run("doctor", code=1).stdout
        assert "DATA-016" in diagnosis and "WAL is damaged" not in diagnosis
        site.run("repair", "--yes", timeout=600)
        assert site.healthy()

    site.run("backup", "save", "s.db")
    site.ctl("put", "kept", "after the backup")
    site.run("restore", "s.db", *MEANT, timeout=600)
    assert value_of(site, "kept") == "before the backup"
    assert not any(map(with_wrong_group, hosts))

    site.ctl("put", "kept", "after the restore")
    assert site.healthy()
    for host in (old, usual):
        host.run("systemctl kill -s KILL etcd; systemctl stop etcd; rm -r /var/lib/etcd")
    site.run("recover", "quorum", *MEANT, timeout=600)
    assert value_of(site, "kept") == "after the restore"
    assert site.healthy() and site.has_nothing_to_do()

    site.run("destroy", *MEANT)
    for host in hosts:
        assert not host.runs("etcd") and not (host.root / "etc/etcd").exists()


async def test_the_dd_of_uutils_copies_a_file_without_losing_bytes(lab, tmp_path, monkeypatch):
    lab.clean(1)
    (host,) = lab.hosts
    boot_as(host, DEBIAN_13)
    content = random.Random(1).randbytes(100_000) + bytes(1_000_000)  # like a WAL
    (host.root / "root/file").write_bytes(content)
    monkeypatch.setenv("HOME", str(lab.home))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    with lab.inside_controller():
        async with over_ssh(lab) as remote:
            await download(remote.shell.run, "/root/file", len(content), tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == content


def test_a_password_for_sudo_rs_and_the_tools_of_busybox_are_named(lab, tmp_path):
    lab.clean(1)
    (host,) = lab.hosts
    boot_as(host, DEBIAN_13)
    site = Site(lab, tmp_path).init(f"clerk@{host.address}", bare=True)
    assert "$ETCDPILOT_SUDO_PASSWORD" in site.apply(code=3)
    ask_for_sudo_password([host])
    assert "has rejected" in site.apply(code=3, env={"ETCDPILOT_SUDO_PASSWORD": "wrong"})
    assert "steps" in site.apply("--dry-run", env={"ETCDPILOT_SUDO_PASSWORD": SUDO_PASSWORD})

    host.run("busybox --install -s /usr/local/bin")
    refusal = site.init(bare=True).apply(code=3)
    assert "Install coreutils" in refusal and "Start the host" not in refusal


@pytest.mark.parametrize("system", [DEBIAN_11, DEBIAN_13], ids=lambda each: each.name)
def test_the_recovery_of_a_password_leaves_no_temporary_etcd(lab, tmp_path, system):
    lab.clean(1)
    (host,) = lab.hosts
    boot_as(host, system)
    site = Site(lab, tmp_path).init(etcd="3.5.37").edit(("mode: mutual", "mode: off   "))
    site.write(site.file.read_text() + "auth: {enabled: true}\n").apply()
    for name in ("root", "root.json"):
        (site.state / "passwords" / name).unlink()
    site.run("recover", "password", "--yes")
    assert len(host.pids("etcd")) == 1 and site.has_nothing_to_do()
