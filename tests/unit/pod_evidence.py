"""Pods as Kubernetes describes them, and the evidence of `doctor` for three of them."""

from __future__ import annotations

from copy import replace
from typing import Any

from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.pod_conditions import PodBudget, PodReport, PodsEvidence
from etcdpilot.model.spec.pod_manager import InPods, Kubectl
from etcdpilot.observing.pods.pod_reports import report_of
from etcdpilot.observing.starts.log_endings import log_report
from tests.unit.doctor_evidence import NOW, SILENT, cluster_evidence, dead

KUBECTL = Kubectl("apps", "prod")
RUNNING = {"state": {"running": {}}}
PANIC = "panic: tocommit(9) is out of range [lastIndex(3)]. Was the raft log corrupted, truncated, or lost?"


def pod(
    number: int,
    status: dict[str, Any] = RUNNING,
    *,
    node: str | None = None,
    conditions: dict[str, dict[str, str]] | None = None,
    **container: Any,
) -> dict[str, Any]:
    owner = {"kind": "StatefulSet", "name": "m", "controller": True}
    return {
        "metadata": {"name": f"m{number}", "uid": f"u{number}", "ownerReferences": [owner]},
        "spec": {
            "nodeName": f"n{number}" if node is None else node,
            "containers": [{"name": "etcd", "image": "bitnami/etcd:3.5", **container}],
        },
        "status": {
            "containerStatuses": [{"name": "etcd", **status}],
            "conditions": [{"type": key, **each} for key, each in (conditions or {}).items()],
        },
    }


def reported(document: dict[str, Any], *events: dict[str, Any], **changes: Any) -> PodReport:
    return replace(report_of(document, document["metadata"]["name"], events), **changes)


def waiting(reason: str, message: str = "", /, **ended: Any) -> dict[str, Any]:
    last = {"terminated": {"finishedAt": NOW.isoformat(), **ended}} if ended else {}
    state = {"waiting": {"reason": reason, "message": message}}
    return {"state": state, "lastState": last, "restartCount": 5}


def in_pods(
    *pods: PodReport, failed: tuple[MemberEvidence, ...] = (), may_stop: int | None = 1, **more: Any
) -> ClusterEvidence:
    reports = {each.name: each for each in (*(reported(pod(x)) for x in (1, 2, 3)), *pods)}
    budgets = () if may_stop is None else (PodBudget("m", may_stop),)
    found = PodsEvidence(KUBECTL, "app=m", tuple(reports.values()), Known(budgets))
    manager = InPods("", KUBECTL, "statefulset/m", joins_itself=True)
    return cluster_evidence(*failed, **{"pods": found, "shown_manager": manager, **more})


def failing(report: PodReport, **more: Any) -> ClusterEvidence:
    return in_pods(report, failed=(dead(2, SILENT),), **more)


def everywhere(**container: Any) -> ClusterEvidence:
    return in_pods(*(reported(pod(number, **container)) for number in (1, 2, 3)))


NO_ROOM = {"PodScheduled": {"status": "False", "message": "3 Insufficient cpu."}}
NODE_GONE = {"Ready": {"status": "False"}, "ContainersReady": {"status": "True"}}
NO_MOUNT = {"reason": "FailedMount", "involvedObject": {"uid": "u2"}, "message": "no Secret x"}
CRASHED = reported(pod(2, waiting("CrashLoopBackOff", exitCode=2)), log=Known(log_report([PANIC])))
KILLED = reported(
    pod(
        2,
        waiting("CrashLoopBackOff", exitCode=137, reason="OOMKilled"),
        resources={"limits": {"memory": "1Gi"}},
    )
)
NO_IMAGE = reported(pod(2, waiting("ImagePullBackOff", "not found")))
HOOK = {"preStop": {"exec": {"command": ["/opt/bitnami/scripts/etcd/prestop.sh"]}}}
POD_FAULTS = {
    "a pod is pending": (
        failing(reported(pod(2, {}, node="", conditions=NO_ROOM))),
        "POD-001",
        "m2",
    ),
    "an image is gone": (failing(NO_IMAGE), "POD-002", "m2"),
    "a volume is not mounted": (
        failing(reported(pod(2, waiting("ContainerCreating")), NO_MOUNT)),
        "POD-003",
        "m2",
    ),
    "a pod crashes": (failing(CRASHED), "POD-004", "m2"),
    "a pod has too little memory": (failing(KILLED), "POD-005", "m2"),
    "a node is silent": (failing(reported(pod(2, conditions=NODE_GONE))), "POD-006", "m2"),
    "a liveness probe needs the quorum": (
        everywhere(livenessProbe={"httpGet": {"path": "/health"}}),
        "POD-007",
        "cluster",
    ),
    "there is no budget": (in_pods(may_stop=None), "POD-008", "cluster"),
    "the budget is too wide": (in_pods(may_stop=2), "POD-008", "cluster"),
    "the data is in an emptyDir": (
        in_pods(reported(pod(1), data_volume="emptyDir")),
        "POD-009",
        "cluster",
    ),
    "a hook removes members": (everywhere(lifecycle=HOOK), "POD-010", "cluster"),
    "two pods share a node": (in_pods(reported(pod(1, node="n2"))), "CLU-010", "cluster"),
}
