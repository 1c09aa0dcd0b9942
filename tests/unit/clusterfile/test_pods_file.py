"""Cluster files with `hosts.kind: kubernetes`, and the objects that follow from them."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.clusterfile.edit import add_member, remove_member, set_version
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.write import pods_file
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.rendering.certificate_files import server_certificate
from etcdpilot.rendering.pods import budget
from etcdpilot.workflows.context import named_secrets
from etcdpilot.workflows.context.backup_stores import stores_of


def file_with(settings: str = "", members: str = "3", version: str = "3.6.18") -> str:
    return (
        f"name: prod\netcd: {{version: {version}}}\n"
        f"hosts: {{kind: kubernetes, kubernetes: {{namespace: db, {settings}}}}}\n"
        f"members: {members}  # odd\n"
    )


def pod_of(wanted: ClusterSpec) -> Any:
    files = wanted_files(wanted, wanted.members[0], RecordedState("token", "1", ()))
    (text,) = (each.content.text for each in files if each.path.endswith("statefulset.json"))
    return json.loads(text)["spec"]["template"]["spec"]


def test_the_file_of_init_has_three_members_and_no_warning() -> None:
    loaded = load(pods_file("db", name="prod", version="3.6.18", context="a@b", image=""))
    assert (len(loaded.spec.members), loaded.warnings) == (3, ())
    assert loaded.spec.pods.context == "a@b"


def test_a_number_of_members_means_the_same_as_their_list() -> None:
    listed = file_with(members="[{name: etcd-0}, {name: etcd-1}, {name: etcd-2}]")
    assert load(file_with()).spec == load(listed).spec


@pytest.mark.parametrize(
    ("text", "path"),
    [
        (file_with(members="0"), "members"),
        (file_with(members="three"), "members"),
        (file_with(members="[{name: a.b}]"), "members[0].name"),
        (file_with(members="[{name: a, host: b}]"), "members[0].host"),
        (file_with(members="[{name: a, retire: 1f}]"), "members[0].retire"),
        (file_with().replace("prod", "p" * 50), "name"),
        (file_with("image: mirror/etcd:v3.5.1"), "hosts.kubernetes.image"),
        (file_with("storage: {size: 8GiB}"), "hosts.kubernetes.storage.size"),
        (file_with("storage: {size: 8}"), "hosts.kubernetes.storage.size"),
        (file_with("run-as: 0"), "hosts.kubernetes.run-as"),
        (
            file_with("resources: {requests: {cpu: 2}, limits: {cpu: 500m}}"),
            "hosts.kubernetes.resources.requests.cpu",
        ),
        (file_with() + "bootstrap: {dns: {domain: example.com}}\n", "bootstrap"),
        (file_with() + "backup: {copy: {store: /srv, secret: a}}\n", "backup.copy.secret"),
        (file_with().replace(", kubernetes: {namespace: db, }", ""), "hosts.kubernetes"),
    ],
)
def test_what_kubernetes_would_refuse_is_reported_at_its_key(text: str, path: str) -> None:
    with pytest.raises(SpecError) as caught:
        load(text)
    assert [each.path for each in caught.value.problems] == [path]


def test_each_store_has_its_own_secret(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def secret(pods: Any, name: str) -> dict[str, bytes]:
        return dict.fromkeys((*named_secrets.LOGIN, "ca.crt"), name.encode())

    monkeypatch.setattr(named_secrets, "read_secret", secret)
    monkeypatch.setattr(named_secrets, "kube_of", lambda _: SimpleNamespace(blocking=dict))
    settings = "{store: 's3://etcd', secret: one, copy: {store: 's3://etcd', secret: two}}"
    wanted = load(f"{file_with()}backup: {settings}\n").spec
    logins = [each._options for each in stores_of(wanted, tmp_path)]
    assert [(x.access_key_id, x.ca_file.read_text()) for x in logins] == [
        ("one", "one\n"),
        ("two", "two\n"),
    ]


def test_edits_keep_the_number_for_as_long_as_it_says_the_same() -> None:
    assert add_member(file_with(), {"name": "etcd-3"}) == file_with(members="4")
    assert remove_member(file_with(), "etcd-2") == file_with(members="2")
    without_middle = file_with(members="[{name: etcd-0}, {name: etcd-2}]")
    assert remove_member(file_with(), "etcd-1") == without_middle
    assert set_version(file_with(), "3.7.5") == file_with(version="3.7.5")


def test_the_settings_reach_the_pod() -> None:
    settings = (
        "image: 'mirror:5000/etcd:{version}-0', pull-secrets: [login], node-selector: {disk: ssd}, "
        "resources: {limits: {memory: 2Gi}}, run-as: auto, "
        "tolerations: [{key: a, operator: Exists, effect: NoExecute, tolerationSeconds: 0}]"
    )
    pod = pod_of(load(file_with(settings, members="[{name: a, zone: z1}]")).spec)
    assert pod["containers"][0]["image"] == "mirror:5000/etcd:3.6.18-0"
    assert pod["containers"][0]["resources"] == {"limits": {"memory": "2Gi"}}
    assert pod["imagePullSecrets"] == [{"name": "login"}]
    assert pod["nodeSelector"] == {"disk": "ssd", "topology.kubernetes.io/zone": "z1"}
    assert pod["tolerations"] == [
        {"key": "a", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 0}
    ]
    assert not {"runAsUser", "fsGroup"} & pod["securityContext"].keys()


def test_members_share_a_node_only_on_request() -> None:
    def is_required(settings: str) -> bool:
        terms = pod_of(load(file_with(settings)).spec)["affinity"]["podAntiAffinity"]
        return "requiredDuringSchedulingIgnoredDuringExecution" in terms

    assert is_required("")
    assert not is_required("one-per-node: false")


@pytest.mark.parametrize("other", [file_with(members="5"), file_with("tools-image: a/b:1")])
def test_other_members_and_the_image_of_etcdpilot_do_not_change_a_pod(other: str) -> None:
    assert pod_of(load(other).spec) == pod_of(load(file_with()).spec)


@pytest.mark.parametrize(
    ("version", "flag"),
    [("3.5.37", "--experimental-peer-skip"), ("3.6.18", "--peer-skip")],
)
def test_peers_are_not_compared_with_dns_in_any_release(version: str, flag: str) -> None:
    arguments = pod_of(load(file_with(version=version)).spec)["containers"][0]["args"]
    assert f"{flag}-client-san-verification=true" in arguments


def test_certificates_name_the_service_for_clients() -> None:
    wanted = load(file_with()).spec
    names = server_certificate(wanted, wanted.members[0]).dns_names
    assert {"prod-client", "prod-client.db.svc", "prod-client.db.svc.cluster.local"} < set(names)


@pytest.mark.parametrize(("members", "quorum"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_the_budget_is_the_quorum(members: int, quorum: int) -> None:
    assert budget(load(file_with()).spec, members)["spec"]["minAvailable"] == quorum


def test_advice_names_no_host() -> None:
    advice = Command("member replace {} HOST", "etcd-1")
    assert load(file_with()).spec.manager.way_to(advice).commands == (
        Command("member replace etcd-1"),
    )


@pytest.mark.parametrize(
    ("amounts", "meant"),
    [
        ("memory: 512m", ["512Mi"]),
        ("memory: 512, ephemeral-storage: 2", ["512Mi", "2Gi"]),
        ("cpu: 500", ["500m"]),
        ("cpu: 500Mi", ["500m"]),
        ("cpu: 16, memory: 1073741824, ephemeral-storage: 0", []),
    ],
)
def test_a_quantity_that_is_surely_not_meant_gets_its_spelling(amounts, meant) -> None:
    warnings = load(file_with(f"resources: {{limits: {{{amounts}}}}}")).warnings
    assert [each.what.split()[-1] for each in warnings] == meant


def test_a_resource_in_place_of_a_cluster_file_is_recognised() -> None:
    with pytest.raises(SpecError, match="-f etcdcluster/"):
        load("kind: EtcdCluster\nspec: {members: 3}\n")


@pytest.mark.parametrize(
    ("version", "processor", "image", "tag", "consent"),
    [
        ("3.4.45", "arm64", "", "v3.4.45-arm64", "arm64"),
        ("3.4.45", "ppc64le", "", "v3.4.45-ppc64le", None),
        ("3.4.45", "amd64", "", "v3.4.45", None),
        ("3.5.30", "arm64", "", "v3.5.30", None),
        ("3.4.45", "arm64", "image: own/etcd", "v3.4.45", None),
        ("3.4.45", "arm64", "image: 'own/etcd:v{version}-arm64'", "v3.4.45-arm64", "arm64"),
    ],
)
def test_the_image_fits_the_selected_processor(version, processor, image, tag, consent) -> None:
    settings = f"node-selector: {{kubernetes.io/arch: {processor}}}, {image}"
    (container,) = pod_of(load(file_with(settings, version=version)).spec)["containers"]
    variables = {each["name"]: each.get("value") for each in container["env"]}
    assert container["image"].endswith(f":{tag}")
    assert variables.get("ETCD_UNSUPPORTED_ARCH") == consent


@pytest.mark.parametrize(
    ("version", "settings", "image"),
    [
        (Version(3, 7, 5), "", "gcr.io/etcd-development/etcd:v3.7.5"),
        (Version(3, 8, 0), "", "registry.k8s.io/etcd:v3.8.0"),
        (Version(3, 8, 0), "image: gcr.io/etcd-development/etcd", "registry.k8s.io/etcd:v3.8.0"),
        (Version(3, 8, 0), "image: mirror/etcd", "mirror/etcd:v3.8.0"),
    ],
)
def test_the_default_image_is_from_a_registry_that_has_the_release(version, settings, image):
    wanted = load(file_with(settings, version=str(version))).spec
    assert pod_of(wanted)["containers"][0]["image"] == image
