"""Hosts that are not like Debian. Several tests of other files run on such hosts too."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from etcdpilot.hosts.foreign.foreign_member import RESTART_POD
from etcdpilot.hosts.foreign.static_pods import read_config
from etcdpilot.hosts.host_interface import Binaries
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.host_files import FileToWrite
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, Site
from lab.support.etcd_versions import all_versions
from lab.support.extent import LONG, long_case, only_long
from lab.support.waits import until
from tests.hosts.other_systems import TCSH, labelled, make_unusual, make_usr_read_only, note_labels
from tests.hosts.over_ssh import over_ssh, question, unit_file

MEANT = ("--yes-i-mean", "prod")
FORMER, PRESENT = "/usr/local/lib/etcdpilot", "/usr/local/libexec/etcdpilot"
OLD_SYSTEMCTL = """#!/bin/sh
case " $* " in
*' --version '*) echo 'systemd 219' ;;
*' --value '*) echo "systemctl: unrecognized option '--value'" >&2; exit 1 ;;
*) exec /usr/bin/systemctl "$@" ;;
esac
"""


@pytest.mark.skipif(not TCSH.exists(), reason="needs tcsh: run lab/bin/binaries --tools")
async def test_what_a_login_prints_is_no_part_of_any_answer(at_controller: Lab) -> None:
    h1 = at_controller.host("h1")
    make_unusual([h1])
    h1.run("rm /usr/bin/systemd-sysusers")
    note_labels(h1)
    key = FileToWrite("/etc/etcd/k", 0o640, "etcd", bytes(range(256)) + b"\\c\\0101%s\n")
    for user in ("root", "admin"):
        async with over_ssh(at_controller, user=user) as host:
            assert (await host.shell.run("asking", 'getent passwd "$1"', user)).endswith(b"tcsh\n")
            await host.write([key, unit_file()], user="etcd", data="/var/lib/etcd")
            (seen,) = (await host.look(question(files=(key.path,)))).files
            fetched = bytearray()
            await host.fetch(key.path, fetched.extend)
            assert (fetched, seen.mode, seen.owner) == (key.data, 0o640, "etcd")
            with pytest.raises(HostFailed) as failed:
                await host.shell.run("failing", "echo only this >&2; exit 1")
            assert failed.value.why == "> only this"
    assert {key.path, "/etc/etcd", unit_file().path, "/var/lib/etcd"} <= labelled(h1)

    h1.run("usermod --shell /usr/sbin/nologin admin")
    async with over_ssh(at_controller, user="admin") as host:
        for asking in (host.look(question()), host.fetch(key.path, fetched.extend)):
            with pytest.raises(HostFailed) as failed:
                await asking
            assert "> This account is currently not available" in failed.value.why
    assert fetched == key.data


async def test_binaries_leave_their_former_place_at_a_start_unless_the_copy_fails(
    at_controller: Lab, tmp_path: Path
) -> None:
    assert ETCD is not None
    h1, release = at_controller.host("h1"), f"etcd-{ETCD.version}"
    links = "readlink /usr/local/bin/etcd /usr/local/bin/etcdctl"
    async with over_ssh(at_controller) as host:
        await host.install(Binaries(ETCD.version, str(ETCD.directory), FORMER, "/usr/local/bin"))
        await host.write([unit_file()], user="")
        note_labels(h1)
        h1.run(f"mkdir -p {PRESENT} && mount -t tmpfs -o size=1m,mode=755 tmpfs {PRESENT}")
        await host.start("etcd", "/usr/local/bin")
        assert h1.output_of(links).count(FORMER) == 2 and h1.output_of(f"ls {PRESENT}") == ""
        h1.run(f"umount {PRESENT} && mkdir -p {PRESENT}/{release}.new/left-by-a-power-cut")
        await host.restart("etcd", "/usr/local/bin")
        seen = await host.look(question())
    assert h1.output_of(links).count(PRESENT) == 2 and h1.output_of(f"ls {PRESENT}") == release
    assert seen.installed and seen.version.endswith(ETCD.version)
    h1.run(f"cd {PRESENT}/{release} && sha256sum -c SHA256SUMS")
    assert {f"{PRESENT}/{release}/etcd", "/usr/local/bin/etcd"} <= labelled(h1)


@pytest.mark.parametrize("top", ["/opt", long_case("/snap")])
async def test_kubectl_is_found_outside_of_usr_if_only_root_can_write_there(at_controller, top):
    h1 = at_controller.host("h1")
    config = {
        "metadata": {"uid": "a", "resourceVersion": "1"},
        "data": {"ClusterConfiguration": ""},
    }
    h1.run(f"mkdir -p {top}/bin /etc/kubernetes")
    h1.write_offline(f"{top}/bin/kubectl", f"#!/bin/sh\necho '{json.dumps(config)}'\n")
    async with over_ssh(at_controller) as host:
        assert await read_config(host.shell) is None
        h1.run("touch /etc/kubernetes/admin.conf")
        for opening in (f"chown admin {top}/bin", f"chmod g+w {top}/bin", f"chmod o+w {top}"):
            h1.run(f"chown -R root {top} && chmod -R 755 {top}")
            assert (await read_config(host.shell)).uid == "a"
            h1.run(opening)
            with pytest.raises(HostFailed) as failed:
                await read_config(host.shell)
            assert "no kubectl" in failed.value.why


@only_long
@pytest.mark.parametrize(
    ("address", "ends"), [("127.0.0.1", True), ("[::1]", True), ("10.77.0.12", False)]
)
async def test_an_api_server_that_waits_for_its_own_member_is_ended(at_controller, address, ends):
    h1, manifests = at_controller.host("h1"), "/etc/kubernetes/manifests"
    h1.write_offline("etc/systemd/system/kubelet.service", "[Service]\nExecStart=sleep 600\n")
    h1.run(f"mkdir -p {manifests} && touch {manifests}/etcd.yaml")
    h1.run(f"echo '- --etcd-servers=https://{address}:2379' >{manifests}/kube-apiserver.yaml")
    h1.run("mkdir /pod && cp -L --parents $(ldd /bin/sleep | grep -o '/[^ ]*') /pod")
    h1.run("cp /bin/sleep /pod/kube-apiserver && systemd-run chroot /pod /kube-apiserver 600")
    until(lambda: h1.runs("kube-apiserver"), 60)
    async with over_ssh(at_controller) as host:
        await host.shell.run("restarting etcd", RESTART_POD)
    assert h1.runs("kube-apiserver") is not ends


def test_the_plan_and_check_hosts_name_what_a_system_lacks(three_hosts: Lab, tmp_path: Path):
    site, (old, sparse, immutable) = Site(three_hosts, tmp_path).init(bare=True), three_hosts.hosts
    old.write_offline("usr/local/bin/systemctl", OLD_SYSTEMCTL)
    old.run("chmod 755 /usr/local/bin/systemctl")
    sparse.run("rm /usr/bin/namei")
    make_usr_read_only(immutable)
    for said in (site.apply(code=3), site.run("check", "hosts", code=1).stdout):
        assert "The systemd of etcd-0 is too old: it is 219" in said
        assert "Tools are missing on etcd-1: namei" in said and "util-linux" in said
        assert "etcd-2: /usr/local/bin is read-only" in said and "bin: /opt/bin" in said
    assert all(host.run("ls /etc/etcd", check=False).returncode for host in three_hosts.hosts)
    sparse.run("rm /usr/bin/systemctl")
    assert "this host lacks: systemctl" in site.run("check", "hosts", code=1).stdout


@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
@pytest.mark.timeout(1800)
def test_the_whole_life_cycle_on_unusual_hosts_with_a_read_only_usr(five_hosts, tmp_path):
    hosts, site = five_hosts.hosts, Site(five_hosts, tmp_path)
    make_unusual(hosts)
    for host in hosts:
        note_labels(host)
        make_usr_read_only(host)
    site.init(*(f"admin@{host.address}" for host in hosts[:3]), bare=True)
    site.edit(("bin: /usr/local/bin", "bin: /opt/bin")).apply()
    site.ctl("put", "kept", "before the backup")
    site.run("member", "add", "etcd-3", hosts[3].address, "--yes")
    site.run("member", "replace", "etcd-1", hosts[4].address, "--yes")
    site.run("member", "remove", "etcd-3", "--yes")
    site.run("restart", "--yes")
    newer = next(each for each in all_versions() if each.version == "3.5.37")
    site.run("upgrade", newer.version, "--etcd-dir", str(newer.directory), "--yes")
    site.run("pki", "renew", "--yes")
    site.run("pki", "rotate-ca", "--yes", timeout=600)
    site.run("backup", "schedule", "--on-members", "--yes")
    hosts[0].run("systemctl start etcd-backup && ls /var/backups/etcd/prod/*.db")
    site.run("backup", "save", "s.db")
    site.ctl("put", "kept", "after the backup")
    site.run("restore", "s.db", *MEANT)
    for host in (hosts[0], hosts[2], hosts[4]):
        host.run("systemctl kill -s KILL etcd; systemctl stop etcd")
    for host in (hosts[2], hosts[4]):
        host.run("mv /var/lib/etcd /var/lib/burnt")
    site.run("recover", "quorum", *MEANT)
    assert site.ctl("get", "kept", "--print-value-only") == "before the backup\n"
    assert site.healthy() and site.has_nothing_to_do()
    binary = hosts[0].output_of("readlink /opt/bin/etcd")
    assert binary == "/opt/libexec/etcdpilot/etcd-3.5.37/etcd"
    installed = hosts[0].output_of(
        "ls -d /etc/etcd/* /etc/etcd/tls/* /etc/systemd/system/etcd*.[st]*[er] /opt/bin/*"
    )
    assert {binary, *installed.split()} <= labelled(hosts[0])
    site.run("destroy", *MEANT)
    for host in hosts:
        assert host.output_of("ls -d /opt/*/* /etc/etcd 2>/dev/null || :") == ""
