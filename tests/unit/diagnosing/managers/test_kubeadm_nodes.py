"""Second manifests and new addresses on a node of kubeadm, from its files to the advice."""

import json
import subprocess
from copy import replace

import pytest
import trustme
import yaml

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.hosts.foreign import static_pods
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.spec.managers import MANIFESTS
from etcdpilot.model.state.installed import HostInspection
from etcdpilot.observing.installed.installations import find_etcds
from etcdpilot.observing.installed.moved_nodes import moved_nodes
from tests.unit.doctor_evidence import cluster_evidence, dead

OLD, NEW = "10.0.0.12", "10.0.0.99"
POD = f"""metadata:
  name: etcd
spec:
  containers:
  - command:
    - etcd
    - --name=m2
    - --data-dir=/var/lib/etcd
    - --cert-file=/pki/etcd/server.crt
    - --key-file=/pki/etcd/server.key
    - --advertise-client-urls=https://{OLD}:2379
    - --listen-client-urls=https://{OLD}:2379
    - --initial-advertise-peer-urls=https://{OLD}:2380
    - --listen-peer-urls=https://{OLD}:2380
    image: etcd:3.5.21-0
    name: etcd
"""
RENAMED = POD.replace("name: etcd", "name: other", 1)
OF_EVENTS = RENAMED.replace(":23", ":24").replace("lib/etcd", "lib/events")


class NodeFiles(LocalMachine):
    keys = "key ca.key key etcd/ca.key"

    async def run(self, *_, **__):
        said = f"file /etc/kubernetes/kubelet.conf release v1.30.2 {self.keys} "
        return said.replace(" ", "\0").encode()


@pytest.fixture
def install(tmp_path):
    def members_of(manifests):
        folder = tmp_path / MANIFESTS[1:]
        folder.mkdir(parents=True)
        for name, text in manifests.items():
            (folder / name).write_text(text)
        return find_etcds(NodeFiles(str(tmp_path)))

    return members_of


def run_below(root, script):
    """Never reach the kubelet or the pods of this machine, whatever the script does."""
    fakes = "systemctl() { exit 9; }; pod_process() { :; }\n"
    script = script.replace(static_pods.FUNCTIONS, static_pods.FUNCTIONS + fakes)
    script = script.replace("/etc/kubernetes", f"{root}/etc/kubernetes")
    return subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)


def second_manifests(members):
    return [x for x in diagnose(cluster_evidence(installed=members)) if x.rule == "CLU-073"]


@pytest.mark.parametrize(
    ("name", "text", "wins"),
    [
        ("etcd.yaml.backup", POD, True),
        ("a copy", POD.replace("\n", "\r\n"), False),
        ("old.json", json.dumps(yaml.safe_load(POD)), True),
        ("etcd.yaml~", POD.replace(":23", ":24"), True),
        ("other.yaml", RENAMED, False),
    ],
    ids=["backup", "CRLF", "JSON", "other ports", "other pod"],
)
def test_a_copy_is_named_and_no_stop_leaves_it_behind(install, tmp_path, name, text, wins):
    (member,) = install({"etcd.yaml": POD.replace("3.5.21", "3.5.22"), name: text})

    (finding,) = second_manifests((member,))
    assert finding.severity.is_bad and name in finding.what and "3.5.22" in finding.why
    assert member.where.endswith(name) == wins
    assert name in str(member.manager.stop) and name in str(member.manager.resume)
    for script in (static_pods.STOP_ETCD, static_pods.STOP_CONTROL_PLANE):
        refused = run_below(tmp_path, script)
        assert refused.returncode == 1 and name in refused.stderr
    assert (tmp_path / MANIFESTS[1:] / "etcd.yaml").exists()


def test_a_hidden_copy_and_the_pod_of_another_cluster_are_no_fault(install, tmp_path):
    members = install({"etcd.yaml": POD, ".etcd.yaml.swp": POD, "events.yaml": OF_EVENTS})
    assert len(members) == 2 and not second_manifests(members)
    assert "etcd.yaml" not in str(members[1].manager.stop)
    assert run_below(tmp_path, static_pods.CAN_STOP).returncode == 0


def test_the_control_plane_is_not_stopped_beside_a_copy_of_its_own(install, tmp_path):
    install({"etcd.yaml": POD, "api.old": "  - command:\n    - kube-apiserver\n"})
    assert "api.old" in run_below(tmp_path, static_pods.STOP_CONTROL_PLANE).stderr


def test_the_advice_keeps_the_data_that_the_copy_serves(install):
    (finding,) = second_manifests(install({"etcd.yaml": POD.replace("/var", "/new"), "old": POD}))
    assert finding.remedy.commands[-1].words[-2:] == (f"{MANIFESTS}/old", f"{MANIFESTS}/etcd.yaml")


def test_a_manifest_that_was_only_renamed_still_counts(install):
    (finding,) = second_manifests(install({"etcd.yaml.off": POD}))
    assert "etcd.yaml.off" in finding.what


@pytest.fixture
def readdress(install, tmp_path):
    async def first_finding(in_manifest, on_host):
        (member,) = install({"etcd.yaml": POD.replace(OLD, in_manifest)})
        certificate = trustme.CA().issue_cert("etcd.example", "127.0.0.1", OLD).cert_chain_pems[0]
        (tmp_path / "pki/etcd").mkdir(parents=True)
        for name in ("etcd/peer", "etcd/server", "apiserver"):
            certificate.write_to_path(tmp_path / f"pki/{name}.crt")
        members = (
            replace(member, seen=HostInspection(addresses=frozenset({"10.0.1.1", on_host}))),
        )
        moved = await moved_nodes(members)
        return diagnose(cluster_evidence(dead(2), installed=members, moved_nodes=moved))[0]

    return first_finding


@pytest.mark.parametrize("in_manifest", [OLD, NEW])
async def test_a_new_address_gets_certificates_before_and_after_the_edit(readdress, in_manifest):
    first = await readdress(in_manifest, NEW)
    steps = str(first.remedy)
    assert first.rule == "CLU-074" and NEW in first.what and "kubelet.conf" in first.why
    assert steps.count("init phase certs") == steps.count("etcd.example") == 3
    assert "v1beta3" in steps
    assert (f"--listen-peer-urls=https://{NEW}:2380" in steps) == (in_manifest == OLD)


@pytest.mark.parametrize("in_manifest", [OLD, NEW], ids=["sound", "mistyped"])
async def test_a_node_that_has_the_address_of_its_certificate_has_not_moved(readdress, in_manifest):
    assert (await readdress(in_manifest, OLD)).rule != "CLU-074"


async def test_without_the_key_of_the_ca_no_certificate_is_moved_away(readdress, monkeypatch):
    monkeypatch.setattr(NodeFiles, "keys", "key ca.key")
    steps = str((await readdress(OLD, NEW)).remedy)
    assert "etcd/ca.key" in steps and "mv " not in steps
