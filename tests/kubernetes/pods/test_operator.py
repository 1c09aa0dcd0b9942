"""The operator in its own pod, with only its own Role. The tests share one cluster, and each leaves
it healthy."""

from __future__ import annotations

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import groupby

import pytest
import yaml

from lab.hosts.installations.operated import OPERATOR, Operated, backup_section
from lab.hosts.kubernetes.helm import helm, needs_helm
from lab.support.extent import only_long

pytestmark = [only_long, pytest.mark.timeout(1200)]


@pytest.fixture(scope="module")
def demo(kubernetes, tmp_path_factory) -> Iterator[Operated]:
    with kubernetes.namespace(tmp_path_factory.mktemp("laptop")) as namespace:
        cluster = Operated(namespace)
        cluster.install_operator()
        cluster.create()
        cluster.run("kv", "put", "first", "kept")
        yield cluster


def kind_and_name(document: dict) -> tuple[str, str]:
    return document["kind"], document["metadata"]["name"]


def sync(demo: Operated) -> None:
    """What Argo CD does each time: it renders the chart again, applies everything by force, and
    prunes what carries the label of its application but is not in Git. It calls the application out
    of sync if the result differs."""
    namespace, label = demo.namespace, "app.kubernetes.io/instance"
    values = (
        f"--set=image={namespace.playground.image()},watch={{{namespace.name}}},definition=false"
    )
    chart = helm("template", "-n", namespace.name, values).stdout
    in_git = [*filter(None, yaml.safe_load_all(chart)), demo.example()]
    for each in in_git:
        each["metadata"].setdefault("labels", {})[label] = demo.name
    text = "\n".join(map(json.dumps, in_git))
    how = ("--server-side", "--force-conflicts", "--field-manager=argocd-controller", "-f", "-")
    namespace.kubectl("apply", *how, stdin=text)
    kinds = "statefulsets,pods,pvc,secrets,configmaps,services,pdb,leases"
    labelled = json.loads(namespace.kubectl("get", kinds, "-l", f"{label}={demo.name}", "-ojson"))
    for kind, name in set(map(kind_and_name, labelled["items"])) - set(map(kind_and_name, in_git)):
        namespace.kubectl("delete", kind, name, "--wait=false")
    assert namespace.kubectl("diff", *how, stdin=text) == ""


@needs_helm
def test_argo_cd_and_the_operator_do_not_fight(demo: Operated):
    def lasting() -> object:
        secrets = [
            x for x in demo.namespace.list("secrets") if x["metadata"]["name"].endswith("-tls")
        ]
        pods = [each["metadata"]["uid"] for each in demo.namespace.list("pods", OPERATOR)]
        return demo.parts("pods"), demo.parts("pvc"), pods, [each["data"] for each in secrets]

    before, generation = lasting(), demo.resource["metadata"]["generation"]
    with demo.writer():
        sync(demo)
        demo.annotate("paused", "true")
        demo.wait("the pause", lambda: demo.status.get("phase") == "Paused")
        sync(demo)
        demo.annotate("paused", None)
        demo.wait_until_healthy()
    assert (lasting(), demo.resource["metadata"]["generation"]) == (before, generation)


def test_kubectl_scale_waits_for_the_end_of_a_pause_and_loses_no_write(demo: Operated):
    with demo.writer():
        demo.annotate("paused", "true")
        demo.kubectl("scale", "--replicas=5")
        demo.wait("the pause", lambda: demo.status.get("phase") == "Paused")
        assert len(demo.parts("statefulsets")) == 3
        demo.annotate("paused", None)
        demo.wait_until_healthy(5)
        demo.kubectl("scale", "--replicas=3")
        demo.wait_until_healthy(3)


def test_a_missing_image_is_reported_and_costs_no_quorum(demo: Operated):
    with demo.writer():
        demo.change(hosts={"kubernetes": {"image": "lab.invalid/missing"}})
        demo.wait("the failure", lambda: demo.status.get("phase") == "Degraded")
        assert "lab.invalid/missing" in demo.condition("Degraded")["message"]
        assert demo.condition("Available")["status"] == "True"
        demo.change(hosts={"kubernetes": {"image": "lab.invalid/etcd"}})
        demo.wait_until_healthy()
    assert "setback" not in demo.status


def test_operator_and_command_line_take_turns(demo: Operated):
    """The journal has no step of one between the beginning and the end of a run of the other."""
    laptop = demo.namespace.laptop

    def restart() -> None:
        demo.wait(
            "the lock",
            lambda: not laptop.run("restart", "-f", demo.file, "--yes", code=None).returncode,
        )

    def journal() -> list[dict[str, str]]:
        return laptop.json_output("-f", demo.file, "journal", "--last", "1000")

    with demo.writer(), ThreadPoolExecutor(1) as other:
        known = len(journal())
        demo.change(etcd={"options": {"snapshot-count": 5000}})
        demo.wait("the operator's first step", lambda: len(journal()) > known)
        restarting = other.submit(restart)
        demo.wait("our first step", lambda: journal()[-1]["by"] != "operator")
        demo.change(etcd={"options": None})
        restarting.result()
        demo.wait_until_healthy()
    turns = [key for key, _ in groupby(journal()[known:], lambda each: (each["run"], each["by"]))]
    assert len(turns) == len(set(turns))
    assert [key for key, _ in groupby(by == "operator" for _, by in turns)] == [True, False, True]


def test_a_member_that_lost_its_volume_is_replaced_only_within_the_policy(demo: Operated):
    demo.change(upkeep={"automatic": ["certificates"], "repair-after": "1s"})
    demo.wait_until_healthy()
    old = demo.member_ids()
    with demo.writer():
        demo.lose_volume("etcd-1")
        plan = demo.wait_for_plan()
        assert plan["request"] == "replace etcd-1" and demo.member_ids() == old
        demo.namespace.shell(demo.condition("ApprovalNeeded")["message"].splitlines()[-1])
        demo.wait_for_plan("Done")
        demo.wait_until_healthy()
        demo.change(upkeep={"automatic": ["certificates", "replace"]})
        demo.lose_volume("etcd-2")
        demo.wait(
            "a replacement", lambda: demo.status and demo.member_ids()["etcd-2"] != old["etcd-2"]
        )
        demo.wait_until_healthy()
    assert {name for name, new in demo.member_ids().items() if new != old[name]} == {
        "etcd-1",
        "etcd-2",
    }


def test_a_restore_waits_for_its_digest_and_the_digest_works_only_once(demo: Operated, tmp_path):
    laptop = demo.namespace.laptop
    with backup_section(demo.namespace, tmp_path) as backup:
        demo.change(backup=backup)
        demo.wait("a backup", lambda: demo.condition("BackupReady").get("status") == "True")
        assert demo.status["lastBackup"]["name"].partition("/")[2] in demo.run("backup", "list")
        demo.run("kv", "put", "later", "lost")
        asked = laptop.run("operator", "request", demo.key, "restore", "latest", "-o", "json")
        assert json.loads(asked.stdout)["resource"] == demo.key
        unapproved = laptop.run("operator", "approve", demo.key, code=3)
        first = demo.wait_for_plan()
        assert first["digest"] in unapproved.stdout and "lost" in demo.run("kv", "get", "later")
        demo.namespace.shell(unapproved.stderr.splitlines()[-1])
        demo.wait_for_plan("Done")
        demo.wait_until_healthy()
        assert "later" not in demo.run("kv", "ls") and "kept" in demo.run("kv", "get", "first")

        demo.run("kv", "put", "later", "stays")
        demo.annotate("request", "restore latest # again")
        second = demo.wait_for_plan(besides=first["digest"])
        stale = laptop.run("operator", "approve", demo.key, first["digest"], "-o", "json", code=4)
        shown, refusal = map(json.loads, stale.stdout.splitlines())
        assert (shown["digest"], refusal["error"]["exit_code"]) == (second["digest"], 4)
        demo.annotate("paused", "true")
        demo.annotate("approve", second["digest"])
        demo.change(upkeep={"changes-per-day": 6})
        demo.annotate("paused", None)
        demo.wait_for_plan(besides=second["digest"])
        demo.annotate("request", None)
        demo.wait("the withdrawal", lambda: "approval" not in demo.resource["status"])
        assert "stays" in demo.run("kv", "get", "later")
        demo.change(backup=None)
        demo.wait_until_healthy()


def test_deleting_the_resource_and_the_operator_deletes_no_data(demo: Operated):
    before, spec = (demo.parts("pods"), demo.parts("pvc")), demo.resource["spec"]
    with demo.writer():
        demo.kubectl("delete", "--cascade=foreground")
        demo.namespace.kubectl(
            "delete", "deployment,role,rolebinding,serviceaccount", "-l", OPERATOR
        )
        demo.install_operator()
        demo.create(**spec)
    assert (demo.parts("pods"), demo.parts("pvc")) == before
    assert "kept" in demo.run("kv", "get", "first")


def test_destroy_waits_for_its_digest_keeps_the_volumes_and_is_not_undone(demo: Operated):
    claims = demo.parts("pvc")
    demo.annotate("request", "destroy")
    plan = demo.wait_for_plan()
    assert len(demo.parts("statefulsets")) == 3
    demo.annotate("approve", plan["digest"])
    demo.wait("the end", lambda: demo.status.get("phase") == "Destroyed")
    demo.annotate("request", None)
    demo.change(members=1)
    demo.wait("the next round", lambda: demo.status.get("phase") == "Destroyed")
    assert (demo.parts("statefulsets"), demo.parts("pvc")) == ({}, claims)
