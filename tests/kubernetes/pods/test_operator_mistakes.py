"""An invalid spec, a failed restore and an outage. The tests share one cluster with backups."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL
from lab.hosts.installations.operated import OPERATOR, Operated, backup_section
from lab.support.extent import only_long

pytestmark = [only_long, pytest.mark.timeout(1200)]


@pytest.fixture(scope="module")
def demo(kubernetes, tmp_path_factory) -> Iterator[Operated]:
    with (
        kubernetes.namespace(tmp_path_factory.mktemp("laptop")) as namespace,
        backup_section(namespace, tmp_path_factory.mktemp("store")) as backup,
    ):
        cluster = Operated(namespace)
        cluster.install_operator()
        cluster.create(backup=backup)
        cluster.wait("a tested backup", lambda: cluster.events("BackupTested"))
        yield cluster


@contextmanager
def used_up(demo: Operated, resource: str) -> Iterator[None]:
    demo.namespace.kubectl("create", "quota", "full", f"--hard={resource}=0")
    demo.wait("the quota", lambda: demo.namespace.get("quota", "full").get("status"))
    yield
    demo.namespace.kubectl("delete", "quota", "full")


def test_a_new_operator_backs_up_and_repairs_although_the_spec_is_invalid(demo: Operated):
    def backups() -> set[str]:
        listing = demo.namespace.laptop.json_output(
            "-f", demo.file, "backup", "list", "--no-kept-copies"
        )
        return {each["name"] for each in listing["backups"]}

    demo.change(backup={"schedule": "1m", "keep": {"last": 1}})
    demo.wait_until_healthy()
    demo.change(members=1, backup={"schedule": "often"})
    demo.wait("the refusal", lambda: demo.status.get("phase") == "Invalid")
    demo.namespace.kubectl("delete", "pods", "-l", OPERATOR)
    before, pod = backups(), demo.parts("pods")["demo-etcd-1-0"]
    demo.namespace.kubectl("scale", "statefulset", "demo-etcd-1", "--replicas=0")
    demo.wait("a new pod", lambda: demo.parts("pods").get("demo-etcd-1-0", pod) != pod)
    demo.wait("a new backup", lambda: demo.status["lastBackup"]["name"] not in before)
    demo.wait("three voters", lambda: demo.status.get("workingVoters") == 3)
    assert before < backups() and demo.condition("Degraded")["reason"] == "InvalidSpec"
    demo.change(members=3, backup={"schedule": "hourly"})
    demo.wait_until_healthy()


def test_a_restore_that_a_quota_has_stopped_does_not_run_later(demo: Operated):
    cluster = demo.status["clusterID"]
    demo.annotate("request", "restore latest")
    digest = demo.wait_for_plan()["digest"]
    with used_up(demo, "persistentvolumeclaims"):
        demo.annotate("approve", digest)
        demo.wait("the failure", lambda: demo.events("ApprovalExpired"))
    demo.run("kv", "put", "later", "kept")
    assert "exceeded quota" in str(demo.wait_for_plan(besides=digest)["warnings"])
    demo.annotate("request", None)
    demo.wait("the withdrawal", lambda: "approval" not in demo.status)
    demo.wait_until_healthy()
    assert demo.status["clusterID"] == cluster and "kept" in demo.run("kv", "get", "later")


def test_an_outage_shows_within_a_step_and_a_new_spec_ends_its_wait(demo: Operated):
    def during_change() -> dict[str, str]:
        status = demo.resource["status"]
        return {x["type"]: x["status"] for x in status["conditions"] if "plan" in status}

    pods = demo.parts("pods")
    demo.change(etcd={"watch-after-change": "10m", "options": {"snapshot-count": 5000}})
    demo.wait("a restart", lambda: demo.parts("pods").items() - pods.items())
    assert during_change()["Degraded"] == "Unknown"
    demo.change(etcd={"watch-after-change": "0s", "options": None})
    demo.wait_until_healthy()
    with used_up(demo, "pods"):
        demo.namespace.kubectl("delete", "pods", "-l", f"{CLUSTER_LABEL}=demo", "--wait=false")
        outage = {"Available": "False", "Degraded": "True"}
        demo.wait("the outage", lambda: outage.items() <= during_change().items())
    demo.wait_until_healthy()


def test_a_new_resource_without_its_state_claims_no_outage(demo: Operated):
    spec = demo.resource["spec"]
    demo.annotate("paused", "true")
    demo.wait("the pause", lambda: demo.status.get("phase") == "Paused")
    demo.kubectl("delete")
    demo.namespace.kubectl("delete", "secret", "demo-state")
    demo.namespace.apply(demo.example(**spec))
    status = demo.wait("a round", lambda: demo.status)
    assert (status["phase"], demo.condition("Available")["status"]) == ("StateLost", "True")
