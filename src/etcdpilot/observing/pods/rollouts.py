"""Reads how far a StatefulSet has got with a change of its template."""

from contextlib import suppress

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import REVISION, KubeFailed, KubeObject
from etcdpilot.kube.objects import name_of, part
from etcdpilot.model.reports.pod_conditions import PodRollout
from etcdpilot.observing.pods.pod_groups import PodGroup, etcd_container


def revision_of(pod: KubeObject) -> str:
    return str(part(pod, "metadata", "labels").get("controller-revision-hash", ""))


def awaiting_update(group: PodGroup) -> list[str]:
    """Name the pods that Kubernetes replaces as soon as the others are ready."""
    strategy = part(group.stateful_set, "spec", "updateStrategy")
    if strategy.get("type") != "RollingUpdate":
        return []
    pods = group.pods[part(strategy, "rollingUpdate").get("partition", 0) :]
    newest = part(group.stateful_set, "status").get("updateRevision")
    return [name_of(each) for each in pods if revision_of(each) not in ("", newest)]


def is_rolling(group: PodGroup) -> bool:
    """Tell whether Kubernetes has pods left to replace, or waits for the last new one."""
    strategy = part(group.stateful_set, "spec", "updateStrategy")
    status = part(group.stateful_set, "status")
    is_staged = strategy.get("type") == "OnDelete" or part(strategy, "rollingUpdate").get(
        "partition"
    )
    is_unfinished = status.get("currentRevision") != status.get("updateRevision")
    return bool(awaiting_update(group)) or (is_unfinished and not is_staged)


async def rollout_of(api: KubeApi, namespace: str, group: PodGroup) -> PodRollout | None:
    """`currentRevision` changes only when all pods are updated and ready."""
    status = part(group.stateful_set, "status")
    current = status.get("currentRevision")
    updated = tuple(name_of(each) for each in group.pods if revision_of(each) != current)
    if current and current != status.get("updateRevision"):
        with suppress(KubeFailed):  # it only adds advice
            if former := await api.get(REVISION, namespace, current):
                container = etcd_container(part(former, "data", "spec", "template")) or {}
                return PodRollout(former["revision"], container.get("image", ""), updated)
    return None
