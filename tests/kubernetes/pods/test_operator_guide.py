"""The example of docs/deploy/operator.md survives the loss of its namespace, with kubectl alone."""

from __future__ import annotations

import json

import pytest

from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from tests.kubernetes.pods.guided_cluster import GuidedCluster, guided_cluster

pytestmark = [only_long, pytest.mark.timeout(1800)]


def test_the_example_is_enough_to_recover_all_writes_and_the_cas(
    namespace: Namespace, tmp_path_factory: pytest.TempPathFactory
):
    with guided_cluster(namespace, tmp_path_factory.mktemp("store")) as demo:
        demo.install()
        demo.create_example()
        set_up_backups(demo)
        with demo.writing():
            name = demo.back_up_now()
        assert name in demo.listed_backups()
        demo.put_and_wait_for_recorder("last")

        lose_namespace(demo)
        recover(demo, name)

        with demo.writing():  # with the CA and the certificate from before the loss
            follow_the_warnings(demo)


def set_up_backups(demo: GuidedCluster) -> None:
    demo.change(backup=demo.prepare_backups())
    demo.type("kubectl wait etcdcluster demo --for=condition=BackupReady")
    demo.add_signer()
    demo.type("kubectl get etcdcluster demo -o yaml")
    demo.type("kubectl wait etcdcluster demo --for=condition=Recording")
    recording = demo.type("kubectl get etcdcluster demo -o jsonpath={.status.recording}")
    assert json.loads(recording)["gaps"] == [], demo.describe()
    demo.wait("the drill", lambda: "Tested" in demo.listed_backups())
    demo.wait_until_healthy()
    demo.wait("no warning about backups", lambda: "BAK-" not in demo.warnings())


def lose_namespace(demo: GuidedCluster) -> None:
    namespace = demo.namespace
    namespace.delete()
    demo.wait("the deletion", lambda: namespace.name not in namespace.kubectl("get", "namespaces"))
    namespace.create(restricted=True)
    if namespace.playground.is_kept:  # the Role of its operator was in the namespace
        demo.install()


def recover(demo: GuidedCluster, backup: str) -> None:
    demo.create_logins()
    demo.type("kubectl create -f demo.yaml")
    demo.wait("the question", lambda: demo.status.get("phase") == "NotStarted")
    assert backup in demo.listed_backups() and not demo.parts("pods")
    assert "status: Failed" in demo.helm_wait(10)
    demo.type("kubectl create secret generic recovery")
    demo.type("""kubectl patch etcdcluster demo --type=merge -p '{"spec":{"start":""")
    demo.type("kubectl wait etcdcluster demo --for=condition=Ready")
    demo.write_through_service()
    demo.wait_until_healthy()


def follow_the_warnings(demo: GuidedCluster) -> None:
    warnings = {each.split()[0]: each for each in demo.status["warnings"]}
    demo.follow(warnings["spec.start"])
    demo.follow(warnings["BAK-020"])
    demo.wait_for_plan()

    def advice() -> str | None:
        return demo.condition("ApprovalNeeded").get("message")  # of the edited spec

    demo.wait("the request for an approval", advice)
    demo.wait_until_voter(lambda: demo.follow(demo.wait("the advice", advice)))
    demo.type("kubectl wait etcdcluster demo --for=condition=Recording")
    demo.wait("no warning about backups", lambda: "BAK-" not in demo.warnings())
    assert "spec.start" not in demo.warnings()
    assert demo.namespace.get("secret", "recovery") is None
