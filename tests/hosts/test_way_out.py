"""Clusters that tutorials have built with etcd 3.1 and 3.2 reach 3.6 while a client writes."""

from __future__ import annotations

import json
import shlex
from collections.abc import Sequence
from copy import replace
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.foreign_layouts import ALLBLUE, KUBERNETES, MASTERS, Layout, build
from lab.hosts.installations.own_cluster import Site
from lab.support.extent import LONG, only_long
from lab.support.local.changing import KILLED
from lab.support.waits import until
from tests.hosts.adopted_clusters import under_load
from tests.hosts.certificate_dates import redate
from tests.hosts.other_systems import make_unusual
from tests.local.advice import suggested
from tests.support.old_etcd import ETCD_3_1, ETCD_3_2, Etcd, all_directories, needs_old_releases

pytestmark = [needs_old_releases, pytest.mark.timeout(1200)]
TUTORIALS = {"S1": (ALLBLUE, ETCD_3_1), "S0": (KUBERNETES, ETCD_3_2), "S3": (MASTERS, ETCD_3_1)}
FLANNEL = "/k8s/network/config"
NETWORK = '{"Network":"172.16.0.0/16","SubnetLen":24,"Backend":{"Type":"vxlan","VNI":1}}'
V2_KEYS = {FLANNEL: NETWORK, "/_hidden/key": "in no listing"}


def v2_etcdctl(lab: Lab, layout: Layout, *words: str) -> str:
    """As the tutorials do it: on a member, with its certificate."""
    host, (certificate, key) = lab.hosts[0], layout.certificates[0]
    files = f"--ca-file {layout.authority[0]} --cert-file {certificate} --key-file {key}"
    command = f"etcdctl --endpoints https://{host.address}:2379 {files} {shlex.join(words)}"
    return host.output_of(f"{command} 2>/dev/null || true").strip()


def build_with_one_subject(hosts: Sequence[Host], layout: Layout, etcd: Etcd) -> None:
    """That tutorial gives the CA and the certificate the same name, and leaves no CA key."""
    with_key = replace(layout, authority=(layout.authority[0], "/root/ca-key.pem"))
    build(hosts, with_key, etcd)
    redate(hosts, with_key, [path for path, _ in layout.certificates], 300, like_its_ca=True)
    for host in hosts:
        host.run("rm /root/ca-key.pem; systemctl restart --no-block etcd")


def keys_in(export: str) -> dict[str, str]:
    lines = map(json.loads, export.splitlines())
    return {line["key"]: line["value"] for line in lines if "key" in line}


def releases_of(site: Site) -> set[str]:
    return {row["version"] for row in site.json_output("member", "list")}


def follow(site: Site, advice: str) -> None:
    for line in suggested(advice):
        command, _, file = line.partition(" > ")
        words = shlex.split(command)[1:]
        done = site.run(*words, *(["--yes"] if words[0] == "upgrade" else []), timeout=600)
        if file:
            (site.folder / file).write_text(done.stdout)


@only_long
@pytest.mark.rotates("tutorial")
@pytest.mark.parametrize("tutorial", TUTORIALS if LONG else ["S1"])
def test_a_tutorial_cluster_reaches_3_6_with_all_its_keys(
    three_hosts: Lab, tmp_path: Path, tutorial: str
) -> None:
    layout: Layout
    etcd: Etcd
    (layout, etcd), hosts = TUTORIALS[tutorial], three_hosts.hosts
    if tutorial == "S0":
        build_with_one_subject(hosts, layout, etcd)
    else:
        build(hosts, layout, etcd)
    for host in hosts:
        host.put(etcd.directory / "etcdctl", f"{layout.program}ctl", 0o755)
    for key, value in V2_KEYS.items():
        until(lambda k=key, v=value: v2_etcdctl(three_hosts, layout, "set", k, v) == v, 60)
    make_unusual(hosts)
    site = Site(three_hosts, tmp_path)
    site.write(site.run("adopt", "--name", site.name, *(each.address for each in hosts)).stdout)
    until(site.healthy, 60)  # a quorum was enough for the keys, so a member may still be starting
    assert "VER-005" in site.run("doctor", code=None).stdout
    assert "2 v2 keys" in site.run("backup", "save").stdout

    upgrade = ("upgrade", "3.6", *all_directories(), "--yes")
    with under_load(site, layout, hosts):
        if tutorial != "S3":  # there, the upgrade is the first restart
            site.run("restart", "--yes", *([] if LONG else ["--member", "node01"]))
        assert site.run_and_kill("after:12", *upgrade).returncode == KILLED
        site.delete_locks()
        stopped = site.run(*upgrade, code=3, timeout=900)
        assert releases_of(site) == {"3.5.37"} and "3.6" not in site.file.read_text()
        assert keys_in(site.run("kv", "export", "--api", "v2").stdout) == V2_KEYS
        follow(site, stopped.stderr)
    assert releases_of(site) == {"3.6.18"}
    assert keys_in(site.run("kv", "export").stdout).items() >= V2_KEYS.items()
    assert site.healthy() and site.has_nothing_to_do()
