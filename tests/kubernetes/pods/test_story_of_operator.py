"""One cluster of the operator goes through its whole life, by docs/deploy/operator.md.

The lab has its own namespace, images and stores, and shortens three waits. The namespaces
enforce the level `restricted`, and the operator has only the rights of its manifests.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator

import pytest
import yaml

from lab.hosts.installations.operated import OPERATOR, Operated
from lab.hosts.kubernetes.namespaces import Namespace
from tests.kubernetes.pods.guided_cluster import HOME, GuidedCluster, commands_in, guided_cluster


@pytest.fixture
def demo(namespace: Namespace, tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuidedCluster]:
    with guided_cluster(namespace, tmp_path_factory.mktemp("store")) as cluster:
        yield cluster


@pytest.mark.timeout(2400)
def test_a_cluster_keeps_every_write_from_its_installation_to_its_restore(demo: GuidedCluster):
    demo.install()
    create_the_cluster(demo)
    with demo.writing():
        rescue = lose_the_state(demo)
    create_new_cas(demo, rescue)
    with demo.writing():
        read_the_metrics(demo)
        try_to_work_against_the_operator(demo)
        edit_the_selector(demo)
        make_a_mistake_in_the_spec(demo)
        create_one_that_must_not_start(demo)
        back_up_and_drill(demo)
    with demo.writing():
        delete_a_claim_under_its_pod(demo)
        upgrade_once_that_volume_is_safe(demo)
    with demo.writing():
        lose_a_claim(demo)
    kept_claim = lose_the_majority(demo)
    write_what_only_the_recording_has(demo)
    lose_all_data_and_restore(demo)
    regret(demo, kept_claim)


def create_the_cluster(demo: GuidedCluster) -> None:
    demo.create_example()
    demo.wait_until_healthy()
    assert demo.type("etcdpilot status").count("https://") == 3
    assert demo.condition("BackupReady")["reason"] == "NotConfigured"
    demo.wait("the events", lambda: demo.events("Step") and demo.events("Healthy"))


def lose_the_state(demo: GuidedCluster) -> str:
    """The spec has no backups yet. Return the last command of the advice."""
    (warning,) = (each for each in demo.status["warnings"] if each.startswith("spec.backup "))
    demo.namespace.kubectl("delete", "secret", "demo-state")
    demo.shell(warning.splitlines()[-1])  # its annotation also starts a round
    demo.wait("the verdict", lambda: demo.status.get("phase") == "StateLost")
    assert demo.condition("Available")["status"] == "True"
    save, _, rescue = commands_in(demo.next_step())
    diagnosis = demo.run("doctor", code=1)
    assert rescue in diagnosis and "TLS-010" not in diagnosis
    assert "verified" in demo.shell(save)
    return rescue


def create_new_cas(demo: GuidedCluster, rescue: str) -> None:
    cluster_id = demo.status["clusterID"]
    # Without a terminal to ask on, it ends with the option that confirms.
    refusal = demo.shell(rescue, code=3)
    (confirmation,) = re.findall(r"--yes-i-mean \w+", refusal)
    assert "✗" not in demo.shell(f"{rescue} {confirmation} 2>&1")
    demo.wait_until_healthy()
    assert demo.status["clusterID"] == cluster_id
    assert "spec.backup" in demo.status["acceptedWarnings"]
    shutil.rmtree(demo.namespace.laptop.folder / "keys")  # the next writer fetches the new ones


def read_the_metrics(demo: GuidedCluster) -> None:
    kubectl = demo.namespace.playground.kubectl
    pod = kubectl("get", "pods", "-n", HOME, "-l", OPERATOR, "-o", "name").strip()
    path = f"/api/v1/namespaces/{HOME}/pods/{pod.removeprefix('pod/')}:8080/proxy/metrics"
    labels = f'name="demo",namespace="{demo.namespace.name}"'
    expected = {"etcdpilot_operator_leader 1.0", f"etcdpilot_operator_tolerance{{{labels}}} 1.0"}
    demo.wait("the metrics", lambda: expected <= set(kubectl("get", "--raw", path).splitlines()))


def try_to_work_against_the_operator(demo: GuidedCluster) -> None:
    namespace, pods = demo.namespace, demo.member_pods()
    assert "never edits a spec" in demo.run("member", "add", "etcd-3", "--yes", code=3)
    assert "Pause it first" in demo.run("down", "--yes", code=3)
    own = demo.example(members=5)["spec"] | {"name": "demo"}
    own["hosts"]["kind"], own["hosts"]["kubernetes"]["namespace"] = "kubernetes", namespace.name
    namespace.laptop.write(yaml.safe_dump(own))
    assert f"-f {demo.file}" in namespace.laptop.apply(code=3)
    namespace.laptop.file.unlink()
    assert demo.member_pods() == pods


def edit_the_selector(demo: GuidedCluster) -> None:
    kubectl, service = demo.namespace.kubectl, "service/demo-client"
    kubectl("patch", service, "-p", '{"spec":{"selector":{"app.kubernetes.io/component":"other"}}}')
    cured = r"--for=jsonpath={.spec.selector.app\.kubernetes\.io/component}=member"
    kubectl("wait", service, cured, "--timeout=60s")
    demo.write_through_service()
    (event,) = demo.wait("the event", lambda: demo.events("DriftReverted"))
    assert "service/demo-client was edited: spec.selector" in event


def require_failed_waits(cluster: Operated) -> None:
    assert "status: Failed" in cluster.helm_wait(10)
    assert not cluster.is_ready_for_kubectl()


def create_one_that_must_not_start(demo: GuidedCluster) -> None:
    """Its store cannot be read, so it may have the backups of a lost cluster."""
    lost = Operated(demo.namespace, "lost")
    demo.namespace.apply(lost.example(backup={"store": "s3://bucket/etcd", "secret": "missing"}))
    lost.wait("the question", lambda: lost.status.get("phase") == "NotStarted")
    require_failed_waits(lost)
    lost.kubectl("delete")


def make_a_mistake_in_the_spec(demo: GuidedCluster) -> None:
    pods = demo.member_pods()
    demo.change(members=1, upkeep={"windows": ["at night"]})
    demo.wait("the refusal", lambda: demo.status.get("phase") == "Invalid")
    assert "spec.upkeep.windows" in demo.condition("Degraded")["message"]
    require_failed_waits(demo)
    assert demo.member_pods() == pods
    demo.change(members=3, upkeep={"windows": None})


def back_up_and_drill(demo: GuidedCluster) -> None:
    section = demo.prepare_backups()
    demo.change(backup=section | {"stream": None})  # so that the first backup is the scheduled one
    demo.type("kubectl wait etcdcluster demo --for=condition=BackupReady")

    demo.wait("the drill", lambda: demo.events("BackupTested"))
    demo.wait_until_healthy()
    assert demo.status["lastBackup"]["name"].partition("/")[2] in demo.type("etcdpilot backup list")

    demo.wait("the warning", lambda: "BAK-009" in demo.warnings())
    name = demo.back_up_now()
    assert name in demo.listed_backups()

    # Backups follow the clock. One at the full hour would fall into the outages of some runs.
    demo.change(backup=section | {"schedule": "daily"})
    demo.add_signer()
    demo.put_and_wait_for_recorder("start")


def delete_a_claim_under_its_pod(demo: GuidedCluster) -> None:
    claim = demo.claim_of("etcd-1")
    demo.namespace.kubectl("delete", "pvc", claim, "--wait=false")
    demo.wait("the report", lambda: claim in demo.condition("Degraded").get("message", ""))
    assert demo.status["problems"][0]["code"] == "POD-009"
    assert "POD-009" in demo.run("doctor", code=1)


def upgrade_once_that_volume_is_safe(demo: GuidedCluster) -> None:
    release = demo.namespace.playground.release("3.7")
    pods, ids = demo.member_pods(), demo.member_ids()
    demo.type("""kubectl patch etcdcluster demo --type=merge -p '{"spec":{"etcd":""")
    demo.wait("the refusal", lambda: demo.condition("Progressing").get("reason") == "Refused")
    assert demo.member_pods() == pods

    demo.follow(demo.next_step())

    demo.wait("the upgrade", lambda: demo.status.get("version") == release)
    demo.wait_until_healthy()
    assert demo.member_ids() == ids
    demo.wait("the end of the warning", lambda: "BAK-009" not in demo.warnings())
    assert demo.status["recording"]["revision"] > 1


def lose_a_claim(demo: GuidedCluster) -> None:
    old = demo.member_ids()
    demo.lose_claims("etcd-2")
    demo.wait(
        "a replacement", lambda: demo.member_ids().get("etcd-2") not in (None, "", old["etcd-2"])
    )
    demo.wait_until_healthy()
    assert [name for name, new in demo.member_ids().items() if new != old[name]] == ["etcd-2"]


def lose_the_majority(demo: GuidedCluster) -> str:
    """One member loses its claim. Another finds its volume empty, and must not start with it."""
    cluster_id, surviving_claim = demo.status["clusterID"], demo.claim_of("etcd-2")
    with demo.paused():  # or the first might be replaced before the second fails
        demo.lose_volume("etcd-0")
        demo.lose_claims("etcd-1")
        demo.wait("the guard", lambda: demo.is_kept_down("etcd-0"))
    assert demo.wait_for_plan()["request"] == "recover quorum"
    demo.wait("the outage", lambda: demo.condition("Available")["status"] == "False")
    assert demo.status["clusterID"] == cluster_id
    demo.wait("the advice to approve it", lambda: "invalid/approve=" in demo.next_step())
    assert "etcdpilot repair" not in str(demo.status["problems"])

    # Without a terminal to ask on, it prints the command with the digest.
    demo.wait_until_voter(lambda: demo.follow(demo.type("etcdpilot operator approve", code=3)))

    demo.require_every_write()
    assert demo.claim_of("etcd-2") != surviving_claim
    assert list(demo.namespace.volume_of(surviving_claim).glob("*/data/member/wal/*.wal"))
    return surviving_claim


def write_what_only_the_recording_has(demo: GuidedCluster) -> None:
    """The recording of the recovered cluster begins with a snapshot, which may have the first."""
    demo.put_and_wait_for_recorder("first")
    demo.put_and_wait_for_recorder("last")


def lose_all_data_and_restore(demo: GuidedCluster) -> None:
    with demo.paused():
        demo.lose_claims("etcd-0", "etcd-1", "etcd-2")
    proposal = demo.wait_for_plan()
    assert proposal["request"].startswith("restore --revision")
    demo.wait("the advice to approve it", lambda: proposal["digest"] in demo.next_step())

    demo.type("kubectl annotate --overwrite etcdcluster demo etcdpilot.invalid/request")
    assert demo.wait_for_plan(besides=proposal["digest"])["request"] == proposal["request"]
    demo.wait_until_voter(lambda: approve_with_kubectl(demo))

    demo.require_every_write()


def regret(demo: GuidedCluster, kept_claim: str) -> None:
    """The cluster gets the data from before its recovery, and then goes back as its status says."""

    def carry_out(request: str) -> None:
        last = demo.status["approval"]["digest"]
        demo.shell(request)
        demo.wait_for_plan(besides=last)
        demo.wait_until_voter(lambda: approve_with_kubectl(demo))

    of_recovery = demo.status["wayBack"]
    annotate = "kubectl annotate --overwrite etcdcluster demo etcdpilot.invalid/request"
    carry_out(f"{annotate}='restore etcd-2:pvc/{kept_claim}'")
    (way,) = demo.status["wayBack"]
    assert way not in of_recovery
    carry_out(next(line for line in way["advice"].splitlines() if "kubectl " in line))
    demo.require_every_write()


def approve_with_kubectl(demo: GuidedCluster) -> None:
    demo.type("kubectl wait etcdcluster demo --for=condition=ApprovalNeeded")
    plan = json.loads(demo.type("kubectl get etcdcluster demo -o jsonpath={.status.approval}"))
    demo.guide.in_the_lab["DIGEST"] = plan["digest"]
    demo.type("kubectl annotate --overwrite etcdcluster demo etcdpilot.invalid/approve")
