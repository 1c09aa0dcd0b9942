"""Moves etcd out of kubeadm's static pod, after which kubeadm must still work."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

from lab.hosts.etcd_binaries import KUBERNETES
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm
from lab.hosts.site import Site
from lab.support.extent import only_long
from tests.kubernetes.nodes import printed, problems_in

pytestmark = only_long


def rules_of(site: Site) -> list[str]:
    return [each["rule"] for each in problems_in(site.json_output("doctor"))]


def test_after_a_migration_kubeadm_upgrades_and_joins_with_the_new_members(
    settings_before: dict[str, str], tmp_path: Path
) -> None:
    with Kubeadm.up(nodes=1, spare=2) as cluster:
        (node, target, new), site = cluster.lab.hosts, Site(cluster.lab, tmp_path)
        before = cluster.kubectl("-n kube-system get configmap kubeadm-config -o json")
        words = ("migrate", "--from", node.address, "--to", target.address)
        site.run(*words, code=3)  # it is not confirmed, so only the cluster file is written
        version = f"  version: {cluster.etcd.name}\n"
        site.edit((version, f"{version}  source: {{directory: {cluster.etcd}}}\n"))
        advice = site.run(*words, "--yes", timeout=3 * PATIENCE).stderr
        assert "etcd-servers" not in node.output_of(f"kubeadm upgrade diff v{KUBERNETES}")
        assert rules_of(site) == []

        patch = shlex.quote(json.dumps({"data": json.loads(before)["data"]}))
        cluster.kubectl(f"-n kube-system patch configmap kubeadm-config -p {patch}")
        assert rules_of(site) == ["CONS-010"]
        site.apply()
        assert rules_of(site) == []

        upload = f"cd /root && {printed(advice, 'jsonpath')} && {printed(advice, 'upload-certs')}"
        key = node.output_of(upload).split()[-1]
        joining = node.output_of("kubeadm token create --print-join-command")
        new.run(f"{joining} --control-plane --certificate-key {key}", timeout=2 * PATIENCE)
        cluster.settle(new)
        pod = f"pod/kube-apiserver-{new.name}"
        cluster.wait_for(f"-n kube-system wait --for=jsonpath={{.status.hostIP}} {pod}")
        assert rules_of(site) == ["CONS-011"]
