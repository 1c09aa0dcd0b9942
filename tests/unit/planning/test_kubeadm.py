"""Plans for the static pods of kubeadm, its cluster file, and its ClusterConfiguration."""

from __future__ import annotations

from datetime import timedelta

import pytest
import yaml

from etcdpilot.clusterfile.load import load
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.consumers import KubeadmConfig
from etcdpilot.model.state.kubeadm_node_state import CONTROL_PLANE
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.restore_record import Former, Programs, Restore, RestoreSource
from etcdpilot.model.steps.adoption_steps import RenewOnNodes, StartControlPlane, StopControlPlane
from etcdpilot.model.steps.steps import DisableService, MoveDataAside, StartMembers, StopMembers
from etcdpilot.pki.authority import issue, prolonged
from etcdpilot.pki.certificate_parser import chain
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.commands.kubeadm_plans import left_to_manager, rescue_on_nodes_plan
from etcdpilot.planning.commands.restore import restore_plan
from etcdpilot.rendering.consumer_connections import ConsumerAccess
from etcdpilot.rendering.kubeadm_etcd_section import external_etcd, with_external_etcd
from etcdpilot.rendering.static_pod_options import image_release
from etcdpilot.workflows.change.kubeadm_config import kubeadm_findings
from etcdpilot.workflows.context.kubeadm_members import KnownPeers, described, listed_by
from tests.unit.planning.kubeadm_inputs import (
    AUTHORITY,
    FILE,
    NAMES,
    NOW,
    entry,
    inputs_of,
    node,
    steps_of,
)


def restore_of(*names):
    source = RestoreSource("/a.db", "a.db", 9, "0", 7, None, programs=Programs(kubernetes=True))
    lost = tuple(name for name in NAMES if name not in names)
    return Restore("restore", source, "new", "c2", tuple((x, "b") for x in names), 1000, lost)


def rescue(inputs):
    return rescue_on_nodes_plan(inputs, new_authority=False, goes_on=False)


def test_a_restore_stops_the_control_plane_first_and_starts_it_after_the_check():
    found = restore_plan(inputs_of(node(), node(), node()), restore_of(*NAMES))
    kinds = [type(step).__name__ for step in steps_of(found)]
    assert kinds[:3] == ["PrepareData", "StopControlPlane", "SwitchToRestoredCluster"]
    assert kinds[-3:] == ["StartMembers", "ProveRestored", "StartControlPlane"]
    assert {"WriteFiles", "InstallBinaries"}.isdisjoint(kinds)
    assert not found.steps[-2].step.is_last and found.steps[-1].step.ends_restore
    assert "stop every kube-apiserver" not in "".join(map(str, found.warnings))


def test_the_control_plane_of_a_member_that_is_left_out_stays_stopped():
    steps = steps_of(restore_plan(inputs_of(node(), node(), None), restore_of("n1")))
    assert StopControlPlane(("n1", "n2")) in steps
    assert steps[-1] == StartControlPlane(("n1",), ends_restore=True)


def test_on_hosts_that_have_only_etcd_the_user_is_told_to_stop_the_api_servers():
    alone = node(active=(), api_runs=False)
    found = restore_plan(inputs_of(alone, alone, alone), restore_of(*NAMES))
    assert not any(isinstance(x, StopControlPlane | StartControlPlane) for x in steps_of(found))
    assert "stop every kube-apiserver" in "".join(map(str, found.warnings))


def test_a_restore_renews_expired_certificates_before_anything_stops():
    hosts = inputs_of(node(kubeadm.PEER), node(), node())
    first, *_ = steps_of(restore_plan(hosts, restore_of(*NAMES)))
    assert isinstance(first, RenewOnNodes) and first.files == (("n1", (kubeadm.PEER,)),)


@pytest.mark.parametrize(
    ("broken", "words"),
    [
        (node(options=()), "manifest of etcd is missing"),
        (node(options=(("data-dir", "/var/lib/restored"),)), "does not match the cluster file"),
        (node(kubeadm.SERVER, has_ca_key=False), "cannot renew"),
        (node(copies=("etcd.yaml.backup",)), "also reads etcd.yaml.backup"),
    ],
)
def test_a_restore_that_a_node_could_not_finish_is_refused(broken, words):
    found = restore_plan(inputs_of(node(), broken, node()), restore_of(*NAMES))
    assert words in found.refusals[0].what and found.refusals[0].members == ("n2",)


def test_a_rescue_stops_nothing_if_only_leaves_have_expired():
    expired = node(*kubeadm.NAMES)
    renewal, *rest = steps_of(rescue(inputs_of(expired, expired, None, state=MemberState.DOWN)))
    assert renewal.hosts == ("n1", "n2")
    assert rest == [StartMembers(("n1", "n2")), StartControlPlane(("n1", "n2"))]


def test_members_stop_before_their_expired_ca_is_renewed():
    expired = node(kubeadm.AUTHORITY)
    inputs = inputs_of(expired, expired, expired, state=MemberState.DOWN)
    kinds = [StopControlPlane, StopMembers, RenewOnNodes, StartMembers, StartControlPlane]
    assert [type(step) for step in steps_of(rescue(inputs))] == kinds
    assert "pki rescue" in str(plan(inputs).refusals[0].remedy)


def test_a_rescue_without_enough_nodes_starts_nothing_and_names_the_recovery():
    found = rescue(inputs_of(node(*kubeadm.NAMES), None, None, state=MemberState.DOWN))
    assert [type(step) for step in steps_of(found)] == [RenewOnNodes]
    assert "recover quorum --lost n2 --lost n3" in str(found.warnings[-1])


def test_a_healthy_cluster_needs_no_step():
    inputs = inputs_of(node(), node(), node())
    assert steps_of(plan(inputs)) == steps_of(rescue(inputs)) == []


def test_apply_starts_a_control_plane_that_an_interrupted_command_has_stopped():
    parked = node(active=(), parked=CONTROL_PLANE, api_runs=False)
    assert steps_of(plan(inputs_of(node(), parked, node()))) == [StartControlPlane(("n2",))]


def test_a_node_that_returns_with_old_data_is_stopped_and_not_added_again():
    former = (Former("c0", "", ""),)
    inputs = inputs_of(node(), node(), node(cluster="c0"), voters=NAMES[:2], former=former)
    found = plan(inputs)
    assert [type(x) for x in steps_of(found)] == [StopControlPlane, DisableService, MoveDataAside]
    assert {x.hosts for x in steps_of(found)} == {("n3",)} and "kubeadm join" in str(
        found.warnings[-1]
    )


@pytest.mark.parametrize(
    ("command", "instead"),
    [
        ("member add n4", "kubeadm join"),
        ("member replace n2", "member remove n2"),
        ("member update n2", "kubeadm join"),
        ("upgrade 3.7", "kubeadm upgrade plan"),
        ("destroy", "kubeadm reset"),
        ("recover password", "CN root"),
        ("migrate", "--from 10.0.0.3"),
    ],
)
def test_members_and_releases_are_left_to_kubeadm(command, instead):
    assert instead in str(left_to_manager(command, load(FILE).spec).remedy)


@pytest.mark.parametrize("command", ["restore", "recover quorum", "member remove n2", "restart"])
def test_repairs_are_not_left_to_kubeadm(command):
    assert left_to_manager(command, load(FILE).spec) is None


@pytest.mark.parametrize(
    ("old", "new", "path"),
    [
        ("3.6.18}", "3.6.18, options: {snapshot-count: 5}}", "etcd.options"),
        ("members:", "tls: {key: rsa-4096}\nmembers:", "tls.key"),
        ("10.0.0.2}", "10.0.0.2, service: {user: etcd}}", "members[1].service"),
        ("adopted: {cluster-id: c1}", "", "adopted"),
    ],
)
def test_a_setting_that_kubeadm_would_ignore_is_an_error(old, new, path):
    with pytest.raises(SpecError) as refused:
        load(FILE.replace(old, new))
    assert [each.path for each in refused.value.problems] == [path]


def names_in(*views):
    return sorted(each.name for each in listed_by(views))


def test_the_list_of_a_member_without_a_leader_counts_only_if_no_other_has_one():
    stale = KnownPeers((entry(1), entry(2), entry(3)), None, index=1, member="n2")
    present = (entry(1), entry(2), entry(4), entry(5, started=False), entry(6, learner=True))
    assert names_in(stale, KnownPeers(present, None, is_agreed=True)) == ["n1", "n2", "n4"]
    assert names_in(stale, KnownPeers(present, None, member="n1")) == ["n1", "n2", "n3", "n4"]


def test_a_member_that_has_missed_its_removal_does_not_become_one_again():
    removed = KnownPeers((entry(1), entry(2), entry(3)), None, index=5, member="n3")
    newer = KnownPeers((entry(1), entry(2)), None, index=9, member="n1")
    assert names_in(removed, newer) == ["n1", "n2"]


def test_a_first_node_that_forms_a_cluster_of_its_own_does_not_hide_the_others():
    alone = KnownPeers((entry(1),), None, is_agreed=True, index=9)
    others = KnownPeers((entry(1), entry(2), entry(3)), None, is_agreed=True)
    assert names_in(alone, others) == ["n1", "n2", "n3"]


def test_a_node_that_has_joined_is_reached_like_the_first_one():
    new = described(entry(4), load(FILE).spec)
    assert (new.name, new.host, new.ssh.user) == ("n4", "10.0.0.4", "admin")
    assert new.advertise_client_urls == ("https://10.0.0.4:2379",) and new.is_static_pod


@pytest.mark.parametrize(
    ("image", "release"),
    [
        ("example.org/etcd:3.5.21-0", "3.5.21"),
        ("'example.org:5000/coreos/etcd:v3.6.4@sha256:0a1b'", "3.6.4"),
        ("example.org/etcd:latest", "None"),
    ],
)
def test_the_release_of_a_stopped_pod_is_read_from_the_tag_of_its_image(image, release):
    assert str(image_release(f"    image: {image}\n    name: etcd\n")) == release


def test_a_prolonged_ca_accepts_what_it_has_signed_before():
    leaf = issue(AUTHORITY, CertificateSpec.of_client("old"), NOW).certificate_pem
    later = prolonged(AUTHORITY, AUTHORITY.not_after + timedelta(days=1))
    assert chain(leaf, later.certificate_pem)
    assert later.not_after > AUTHORITY.not_after + timedelta(days=3000)


@pytest.mark.parametrize(
    ("endpoints", "api_servers", "rules"),
    [
        (("https://10.0.2.1:2379/",), ("10.0.0.1",), []),
        ((), ("10.0.0.1",), ["CONS-010"]),
        (("https://10.0.2.9:2379",), ("10.0.0.1", "10.0.0.2"), ["CONS-010", "CONS-011"]),
    ],
)
def test_doctor_compares_kubeadm_with_the_members_and_consumers(endpoints, api_servers, rules):
    wanted = load("name: p\netcd: {version: 3.6.18}\nmembers: [{name: a, host: 10.0.2.1}]\n").spec
    configs = dict.fromkeys(("one", "two"), KubeadmConfig("uid", endpoints, api_servers))
    found = kubeadm_findings(wanted, configs, frozenset({"10.0.0.1"}))
    assert [each.rule for each in found] == rules


def test_only_the_section_etcd_of_the_cluster_configuration_changes():
    text = 'clusterName: "no"\netcd:\n  local: {dataDir: /var/lib/etcd}\nfeatureGates: {A: true}\n'
    urls = ("https://10.0.2.1:2379", "https://10.0.2.2:2379")
    after = with_external_etcd(text, ConsumerAccess(urls, "/ca.crt", "/a.crt", "/a.key"))
    files = {"caFile": "/ca.crt", "certFile": "/a.crt", "keyFile": "/a.key"}
    external = {"external": {"endpoints": list(urls), **files}}
    assert yaml.safe_load(after) == yaml.safe_load(text) | {"etcd": external}
    assert (external_etcd(text), external_etcd(after)) == ((), urls)
