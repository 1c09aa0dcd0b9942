"""Reads parts of Kubernetes' objects that have rules of their own."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import VOLUME, KubeFailed, KubeObject

BLOCKING_EVENTS = ("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox")
# Why a container waits for its image. Only the first may pass with the kubelet's next try.
FAILED_PULL = "ErrImagePull"
IMAGE_FAILURES = frozenset(
    {FAILED_PULL, "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError"}
)


def part(document: Any, *path: str) -> KubeObject:
    """Empty if a step is missing or null."""
    for step in path:
        document = (document or {}).get(step)
    return document or {}


def items(document: Any, *path: str) -> list[KubeObject]:
    return list(part(document, *path[:-1]).get(path[-1]) or ())


def name_of(document: KubeObject) -> str:
    return str(document["metadata"]["name"])


def owner_of(document: KubeObject) -> KubeObject:
    return next(
        (x for x in items(document, "metadata", "ownerReferences") if x.get("controller")), {}
    )


def selector_text(selector: KubeObject) -> str:
    """A label selector as kubectl takes it."""
    words = [f"{key}={value}" for key, value in part(selector, "matchLabels").items()]
    for each in items(selector, "matchExpressions"):
        key, values = each["key"], ",".join(each.get("values") or ())
        forms = {"In": f"{key} in ({values})", "NotIn": f"{key} notin ({values})", "Exists": key}
        words.append(forms.get(each["operator"], f"!{key}"))
    return ",".join(words)


def selects(selector: KubeObject, labels: Mapping[str, str]) -> bool:
    def holds(expression: KubeObject) -> bool:
        value, operator = labels.get(expression["key"]), str(expression["operator"])
        if operator in ("In", "NotIn"):
            return (value in expression["values"]) == (operator == "In")
        return (value is not None) == (operator == "Exists")

    has_labels = part(selector, "matchLabels").items() <= labels.items()
    return has_labels and all(map(holds, items(selector, "matchExpressions")))


def time_in(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def last_seen(event: KubeObject) -> str:
    times = (part(event, "series").get("lastObservedTime"), event.get("lastTimestamp"))
    return str(next(filter(None, times), event.get("eventTime") or ""))


def annotations_of(document: KubeObject | None) -> Mapping[str, str]:
    return part(document, "metadata", "annotations")


def selects_pods(service: KubeObject, labels: KubeObject) -> bool:
    selector = part(service, "spec", "selector")
    return bool(selector) and selects({"matchLabels": selector}, labels)


def target_of(port: KubeObject, pod: KubeObject) -> int | None:
    """The number of the port in the pod, or in a template of pods."""
    target = port.get("targetPort", port["port"])
    ports = (x for each in items(pod, "spec", "containers") for x in items(each, "ports"))
    named = (each["containerPort"] for each in ports if each.get("name") == target)
    return target if isinstance(target, int) else next(named, None)


def failed_readiness(pod: KubeObject) -> KubeObject:
    """Return its condition Ready if that is false, and otherwise nothing."""
    conditions = items(pod, "status", "conditions")
    return next((x for x in conditions if (x["type"], x.get("status")) == ("Ready", "False")), {})


async def is_seen_terminating(api: KubeApi, volume: str) -> bool:
    """Tell whether this volume is known to be deleted. False does not prove that it lasts."""
    try:
        return "deletionTimestamp" in part(await api.get(VOLUME, "", volume), "metadata")
    except KubeFailed:
        return False
