"""The chart of commit b49064b66 builds a cluster, and is upgraded and uninstalled by the guide.

In between, the objects are edited in ways for which only a real API server shows the result.
"""

from __future__ import annotations

import json
import re

import pytest

from lab.hosts.installations.operated import OPERATOR, Operated
from lab.hosts.kubernetes import pod_images
from lab.hosts.kubernetes.helm import CHART
from lab.support.commits import unpack
from lab.support.extent import only_long
from tests.released.program import NO_HISTORY
from tests.support.guides import Guide

pytestmark = [only_long, pytest.mark.timeout(2400)]
KINDS = ("services", "pdb", "statefulsets", "configmaps")
# Kubernetes would refuse a plain server-side apply of our fields after the second to fourth.
SHARED_EDITS = (
    ("service/demo-client", {"selector": {"tier": "other"}}),
    ("service/demo-client", {"ports": [{"name": "client", "port": 1234}]}),
    ("service/demo-peers", {"ports": [{"name": "peer", "port": 1}], "selector": None}),
    ("pdb/demo", {"minAvailable": None, "maxUnavailable": 3}),
)


def test_an_upgrade_restarts_no_member_and_drift_is_reverted(namespace, tmp_path, monkeypatch):
    tree = unpack("b49064b66", tmp_path / "released", "charts") or pytest.skip(NO_HISTORY)
    demo, here = Operated(namespace), namespace.name
    with monkeypatch.context() as patch:
        patch.setattr(pod_images, "SOURCE", tree / "src/etcdpilot")
        image = pod_images.of_etcdpilot()
    for node in namespace.playground.nodes:
        pod_images.load(image, node)
    in_the_lab = {"-n etcdpilot": f"-n {here}", "charts/etcdpilot-operator": str(CHART)}
    guide = Guide("deploy/operator", in_the_lab)
    guide.in_the_lab[re.search(r"--set image=(\S+)", guide.text)[1]] = namespace.playground.image()
    namespace.kubectl("delete", "clusterrole", "-l", OPERATOR)
    old = f"{tree}/charts/etcdpilot-operator --set 'image={image.name},watch={{{here}}}'"
    try:
        namespace.shell(
            f"helm install etcdpilot {old} -n {here} --take-ownership --force-conflicts --wait"
        )
        demo.create(hosts={"kubernetes": {"resources": {"requests": {"memory": "0.0625Gi"}}}})
        edit(demo, "pdb/demo", {"minAvailable": 1})
        edit(demo, "statefulset/demo-etcd-2", {"revisionHistoryLimit": 5})
        with demo.writer():
            upgrade(demo, guide)
            release_the_old_edits(demo)
            edit_the_shared_objects(demo)
            edit_a_stateful_set(demo)
        try_the_roles_of_users(demo)
        uninstall(demo, guide)
    finally:
        namespace.kubectl("delete", "clusterrole", "-l", OPERATOR)
        demo.define()


def edit(demo: Operated, reference: str, spec: dict) -> None:
    demo.namespace.kubectl("patch", reference, "--type=merge", "-p", json.dumps({"spec": spec}))


def objects(demo: Operated) -> list[dict]:
    own = "etcdpilot.invalid/cluster=demo"
    return [each for kind in KINDS for each in demo.namespace.list(kind, own)]


def writes(demo: Operated) -> list[tuple]:
    """Return what each write of an object would change. Controllers keep writing its status."""
    found = objects(demo)
    return [(x.get("spec"), x.get("data"), x["metadata"].get("annotations")) for x in found]


def specs(demo: Operated) -> dict[str, dict]:
    return {x["metadata"]["name"]: x["spec"] for x in objects(demo) if "spec" in x}


def pods(demo: Operated) -> dict[str, tuple[str, int]]:
    members = demo.namespace.list("pods", "app.kubernetes.io/component=member")
    return {
        x["metadata"]["name"]: (
            x["metadata"]["uid"],
            x["status"]["containerStatuses"][0]["restartCount"],
        )
        for x in members
    }


def wait_until_ready(demo: Operated) -> None:
    demo.wait("Ready", demo.is_ready_for_kubectl)
    demo.wait_until_healthy()


def upgrade(demo: Operated, guide: Guide) -> None:
    before = pods(demo), writes(demo)
    demo.namespace.shell(guide.command("helm upgrade"))
    wait_until_ready(demo)
    demo.wait("the warnings", lambda: str(demo.status.get("warnings")).count("POD-012") >= 2)
    old = {each["object"] for each in demo.status["drift"] if each["old"]}
    assert old == {"poddisruptionbudget/demo", "statefulset/demo-etcd-2"}
    assert len(demo.status["drift"]) == 2
    assert (pods(demo), writes(demo)) == before


def release_the_old_edits(demo: Operated) -> None:
    running = pods(demo)
    commands = re.findall(r"kubectl .*=revert", "\n".join(demo.status["warnings"]))
    assert len(commands) == 2
    for command in commands:
        demo.namespace.shell(command)
    demo.wait("the end of the warnings", lambda: "POD-012" not in str(demo.status))
    assert specs(demo)["demo"]["minAvailable"] == 2
    assert specs(demo)["demo-etcd-2"]["revisionHistoryLimit"] == 2
    assert pods(demo) == running


def edit_the_shared_objects(demo: Operated) -> None:
    edit(demo, "service/demo-client", {"sessionAffinity": "ClientIP"})
    demo.namespace.kubectl("annotate", "service/demo-client", "example.com/team=db")

    def unordered() -> list[str]:
        return sorted(re.findall(r"[\w./-]+", json.dumps(specs(demo))))

    expected = unordered()
    for reference, spec in SHARED_EDITS:
        edit(demo, reference, spec)
        demo.wait(f"the revert of {spec}", lambda: unordered() == expected)
    demo.namespace.kubectl("delete", "pdb/demo")
    demo.wait("a new budget", lambda: unordered() == expected)
    assert (
        "example.com/team"
        in demo.namespace.get("service", "demo-client")["metadata"]["annotations"]
    )

    demo.annotate("paused", "true")
    edit(demo, *SHARED_EDITS[0])
    demo.wait("the outage", lambda: demo.condition("Ready").get("reason") == "NoEndpoints")
    assert "status: InProgress" in demo.helm_wait(5) and not demo.is_ready_for_kubectl()
    assert "POD-012" in demo.run("doctor", code=1) and unordered() != expected
    demo.annotate("paused", None)
    assert demo.helm_wait() == ""
    demo.write_through_service()


def edit_a_stateful_set(demo: Operated) -> None:
    """Kubernetes rolls the edit out at once, and the pod never gets ready."""
    before, name = pods(demo), "demo-etcd-1"
    wanted = specs(demo)[name]
    probe = {"name": "etcd", "readinessProbe": {"httpGet": None, "tcpSocket": {"port": 1}}}
    added = {"metadata": {"annotations": {"example.com/scrape": "true"}}}
    template = added | {"spec": {"containers": [probe]}}
    change = {"spec": {"updateStrategy": {"type": "RollingUpdate"}, "template": template}}
    demo.annotate("paused", "true")
    demo.namespace.kubectl("patch", f"statefulset/{name}", "-p", json.dumps(change))

    def probe_of_pod() -> dict:
        pod = demo.namespace.get("pod", f"{name}-0")
        return pod["spec"]["containers"][0]["readinessProbe"] if pod else {}

    demo.wait("the edited pod", lambda: "tcpSocket" in probe_of_pod())
    demo.annotate("paused", None)
    demo.wait("the restart", lambda: "httpGet" in probe_of_pod())
    demo.wait("all endpoints", lambda: demo.status.get("clientEndpoints") == 3)
    wait_until_ready(demo)
    wanted["template"]["metadata"]["annotations"] |= added["metadata"]["annotations"]
    assert specs(demo)[name] == wanted
    assert [pod for pod, now in pods(demo).items() if now != before[pod]] == [f"{name}-0"]


def try_the_roles_of_users(demo: Operated) -> None:
    kubectl = demo.namespace.kubectl
    for role in ("view", "admin"):
        kubectl("create", "rolebinding", role, f"--clusterrole={role}", f"--user={role}")

    def may(user: str, verb: str, *more: str) -> bool:
        question = ("auth", "can-i", verb, "etcdclusters.etcdpilot.invalid", f"--as={user}")
        return kubectl(*question, *more, check=False).strip() == "yes"

    assert may("view", "list") and not may("view", "patch")
    assert may("admin", "get") and may("admin", "create")
    assert may("admin", "patch", "--subresource=scale")
    assert not may("admin", "patch", "--subresource=status")
    assert not may("admin", "get", "--namespace=default")


def uninstall(demo: Operated, guide: Guide) -> None:
    running = pods(demo)
    (operator,) = demo.namespace.list("pods", OPERATOR)
    assert operator["status"]["containerStatuses"][0]["restartCount"] == 0
    demo.namespace.shell(guide.command("helm uninstall"))
    demo.wait("the end of the operator", lambda: not demo.namespace.list("pods", OPERATOR))
    assert demo.resource and pods(demo) == running
    demo.write_through_service()

    unseen = Operated(demo.namespace, "unseen")
    demo.namespace.apply(unseen.example())
    assert "status: InProgress" in unseen.helm_wait(5) and not unseen.is_ready_for_kubectl()
