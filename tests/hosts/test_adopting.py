"""`adopt` writes a cluster file for clusters that other tools have built, without changing them.
Then etcdpilot manages them, and moves them to other hosts, while they are in use."""

from __future__ import annotations

import re
import shlex
import shutil
import signal
from collections.abc import Sequence
from pathlib import Path

import pytest
import yaml

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.foreign_layouts import (
    ALLBLUE,
    BY_HAND,
    CONF,
    DEBIAN,
    KUBEADM,
    PATRONI,
    SERVICES,
    Layout,
    build,
    clear,
    state_of,
)
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import LONG, only_long
from lab.support.waits import until
from tests.hosts.adopted_clusters import ETCD, NEW, OLD, adopted, under_load
from tests.hosts.kubernetes import NO_API_SERVER, PROGRAM, in_use, is_ready, run_as_pods


def is_left_alone(site: Site, layout: Layout, hosts: Sequence[Host]) -> None:
    """Check that `adopt` and `plan` change nothing on the hosts, and that the plan is empty. If
    etcd was started by hand, the plan must make it a service."""
    until(lambda: all(host.pids("etcd") for host in hosts))
    before = [state_of(host) for host in hosts]
    planned = adopted(site, hosts).run("plan").stdout
    assert not site.state.exists()
    site.run("env")
    assert (site.state / "client.key").exists() is bool(layout.certificates)
    if layout.service:
        assert planned.endswith("Nothing to do: prod matches its cluster file.\n"), planned
    else:
        assert "as a service, because it was started by hand" in planned
    assert [state_of(host) for host in hosts] == before, layout.name


@only_long
def test_every_known_layout_can_be_adopted(three_hosts: Lab, tmp_path: Path) -> None:
    hosts = three_hosts.hosts
    for number, layout in enumerate((*SERVICES, BY_HAND)):
        build(hosts, layout, ETCD[OLD])
        is_left_alone(Site(three_hosts, tmp_path / str(number)), layout, hosts)
        clear(hosts)


@only_long
@pytest.mark.parametrize("layout", (*SERVICES, BY_HAND), ids=lambda each: each.name)
def test_an_adopted_cluster_is_restarted_upgraded_and_enlarged_during_writes(
    layout: Layout, three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(4)
    *hosts, spare = three_hosts.hosts
    build(hosts, layout, ETCD[OLD], later=[spare])
    site = Site(three_hosts, tmp_path / "site")
    is_left_alone(site, layout, hosts)
    with under_load(site, layout, hosts):
        site.apply()
        site.run("restart", "--yes")
        site.run("upgrade", NEW, "--etcd-dir", str(ETCD[NEW].directory), "--yes")
        words = ("member", "add", "etcd-new", spare.address, "--yes")
        if layout.certificates and not layout.authority[1]:
            # etcdpilot cannot issue a certificate for the new member.
            refused = site.run(*words, code=3)
            install_certificates(refused.stdout + refused.stderr, layout, hosts[0], spare)
        site.run(*words)
    assert site.healthy()


def install_certificates(refusal: str, layout: Layout, source: Host, target: Host) -> None:
    """Copy the certificates of another member to the paths that the refusal names."""
    name = layout.members.format(number=1)
    certificate, key = (path.format(name=name) for path in layout.certificates[0])
    missing = re.findall(r"/[\w./-]+\.(?:pem|crt|key)", refusal)
    assert missing, refusal
    for path in missing:
        kind = key if "key" in path else certificate
        if path == layout.authority[0]:
            kind = path
        target.put(source.root / kind.removeprefix("/"), path, 0o644)


WRITER = """cd /root; number=0
while [ ! -e enough ] && [ $number -lt 5000 ]; do
    number=$((number + 1))
    timeout 2 etcdctl put written/$number x >/dev/null 2>&1 && echo written/$number
    sleep 0.05
done >written 2>&1
"""


@only_long
def test_a_quick_start_on_the_loopback_address_grows_into_a_cluster(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(2)
    first, second = three_hosts.hosts
    build([first], PATRONI, ETCD[OLD])
    first.put(ETCD[OLD].directory / "etcdctl", "/usr/bin/etcdctl", 0o755)
    site = Site(three_hosts, tmp_path / "site")
    is_left_alone(site, PATRONI, [first])
    first.run(f"setsid sh -c {shlex.quote(WRITER)} >/dev/null 2>&1 </dev/null &")
    site.apply()
    site.run("upgrade", NEW, "--etcd-dir", str(ETCD[NEW].directory), "--yes")
    refused = site.run("member", "add", "etcd-new", second.address, "--yes", code=3).stderr
    assert f"etcdpilot member update default {first.address}" in refused
    site.run("member", "update", "default", first.address, "--yes")
    site.run("member", "add", "etcd-new", second.address, "--yes")
    first.run("touch /root/enough; sleep 2.5")
    acknowledged = set(first.output_of("cat /root/written").split())
    kept = set(site.ctl("get", "written/", "--prefix", "--keys-only").split())
    assert len(acknowledged) > 20 and acknowledged <= kept
    site.run("backup", "save")
    site.run("restore", "latest", "--yes-i-mean", site.name)
    assert site.healthy() and site.has_nothing_to_do()


@only_long
def test_members_read_users_from_certificates_before_authentication_is_enabled(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(1)
    build(three_hosts.hosts, CONF, ETCD[OLD])  # it has no client-cert-auth
    site = adopted(Site(three_hosts, tmp_path / "site"), three_hosts.hosts)
    site.write(site.file.read_text() + "auth: {enabled: true}\n")
    site.apply("--allow-reduced-redundancy")
    assert "Authentication Status: true" in site.ctl("auth", "status")
    assert site.has_nothing_to_do() and site.healthy()


@only_long
def test_the_first_change_of_an_adopted_cluster_may_remove_a_member(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(3)
    build(three_hosts.hosts, ALLBLUE, ETCD[OLD])
    site = adopted(Site(three_hosts, tmp_path / "site"), three_hosts.hosts)
    site.run("member", "remove", "node03", "--yes")
    assert [host.runs("etcd") for host in three_hosts.hosts] == [True, True, False]


@only_long
def test_an_adopted_cluster_is_restored_from_its_first_backup_when_no_member_runs(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(1)
    build(three_hosts.hosts, ALLBLUE, ETCD[OLD])
    site = adopted(Site(three_hosts, tmp_path / "site"), three_hosts.hosts)
    site.run("backup", "save", "first.db")
    three_hosts.hosts[0].run("systemctl stop etcd")
    site.run("restore", "first.db", "--yes-i-mean", site.name)
    assert site.healthy()


@only_long
def test_a_cluster_whose_file_and_state_are_lost_is_described_again(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(3)
    site = Site(three_hosts, tmp_path).init()
    site.apply()
    before = [state_of(host) for host in three_hosts.hosts]
    shutil.rmtree(tmp_path / ".etcdpilot")
    addresses = [host.address for host in three_hosts.hosts]
    site.write(site.run("adopt", *addresses).stdout)
    assert "Nothing to do: prod" in site.run("plan").stdout
    assert [state_of(host) for host in three_hosts.hosts] == before
    assert "Nothing to do: prod" in site.apply()


@pytest.mark.skipif(
    not LONG, reason="runs only with ETCDPILOT_LONG=1: needs six hosts, and takes minutes"
)
def test_a_migration_that_is_killed_again_and_again_is_finished_by_the_same_command(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(6)
    old, new = three_hosts.hosts[:3], three_hosts.hosts[3:]
    site = Site(three_hosts, tmp_path / "site").init(*(host.address for host in old))
    site.apply()
    words = ["migrate", "--yes", *(word for host in new for word in ("--to", host.address))]
    with under_load(site, ALLBLUE, [*old, *new]):
        for moment in ("after:1", "before:2", "after:2+0.05", "after:3", "before:5") * 12:
            ended = site.run_and_kill(moment, *words)
            site.expire_locks()
            assert site.json_output("status")["cluster"]["quorum"]["holds"], (
                ended.stdout + ended.stderr
            )
            if ended.returncode == 0:
                break
        assert ended.returncode == 0, ended.stdout + ended.stderr
    assert site.has_nothing_to_do() and site.healthy()
    assert {row["client_urls"][0] for row in site.json_output("status")["members"]} == {
        f"https://{host.address}:2379" for host in new
    }


@pytest.mark.skipif(
    not LONG, reason="runs only with ETCDPILOT_LONG=1: needs six hosts, and takes minutes"
)
@pytest.mark.skipif(not PROGRAM.exists(), reason=NO_API_SERVER)
def test_static_pods_are_moved_to_hosts_of_their_own_while_kubernetes_uses_them(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(6)
    old, new = three_hosts.hosts[:3], three_hosts.hosts[3:]
    build(old, KUBEADM, ETCD[NEW])
    certificate, key = KUBEADM.client
    authority = f"--etcd-cafile={KUBEADM.authority[0]}"
    run_as_pods(old, authority, f"--etcd-certfile={certificate}", f"--etcd-keyfile={key}")
    site = Site(three_hosts, tmp_path / "site")
    until(lambda: all(is_ready(host) for host in old), 120)
    words = ["migrate", "--name", "prod"]
    words += [word for host in old for word in ("--from", host.address)]
    words += [word for host in new for word in ("--to", host.address)]
    assert "kind: kubeadm" in site.run("adopt", *(host.address for host in old)).stdout
    # The change is not confirmed, so only the cluster file is written.
    until(lambda: site.run(*words, code=None).returncode == 3 and site.file.exists(), 60)
    version = f"  version: {NEW}\n"
    site.edit((version, f"{version}  source: {{directory: {ETCD[NEW].directory}}}\n"))
    site.run("plan")
    with in_use(three_hosts, old):
        interrupted = site.run_and_kill("after:9", *words, "--yes")
        assert interrupted.returncode, interrupted.stdout
        site.expire_locks()
        assert "configmap kubeadm-config" in site.run(*words, "--yes", timeout=600).stderr
    assert site.has_nothing_to_do() and site.healthy()
    assert {row["name"] for row in site.json_output("status")["members"]} == {
        f"control-plane-{number}" for number in (4, 5, 6)
    }
    for host in old:
        assert not host.runs("etcd")
        assert host.run("ls /etc/kubernetes/etcd.yaml.before-etcdpilot").returncode == 0
        # The files that are left on the host must be enough to start it again.
        host.kill("kube-apiserver")
    until(lambda: all(is_ready(host) for host in old), 120)


@only_long
def test_a_cluster_without_tls_gets_https_a_new_disk_and_the_restart_of_a_hung_member(
    three_hosts: Lab, tmp_path: Path
) -> None:
    hosts = three_hosts.hosts
    build(hosts, DEBIAN, ETCD[OLD])
    site = adopted(Site(three_hosts, tmp_path / "site"), hosts)
    site.ctl("put", "kept", "x")
    document = yaml.safe_load(site.file.read_text()) | {"tls": {"mode": "mutual"}}
    site.write(yaml.safe_dump(document))
    site.run("pki", "client", "app")
    site.run("apply", "--yes", timeout=300)
    assert "http://" not in site.run("member", "list", "-o", "json").stdout

    for host in hosts:
        host.run("mkdir -p /mnt/ssd && mount -t tmpfs -o mode=755 ssd /mnt/ssd")
    document["hosts"].setdefault("paths", {})["data"] = "/mnt/ssd/etcd"
    site.write(yaml.safe_dump(document))
    site.run("apply", "--yes", timeout=300)
    assert all(host.output_of("ls /mnt/ssd/etcd").split() == ["member"] for host in hosts)

    hosts[1].kill("etcd", signal.SIGSTOP)
    site.run("apply", "--yes", timeout=300)
    assert site.healthy() and site.ctl("get", "kept") == "kept\nx\n"
    for host in hosts:
        host.run("umount -l /mnt/ssd")
