"""Which pods and ports a Service leads to."""

from __future__ import annotations

from etcdpilot.kube.interface import KubeObject
from etcdpilot.kube.objects import items, part, selects


def selects_pods(service: KubeObject, labels: KubeObject) -> bool:
    selector = part(service, "spec", "selector")
    return bool(selector) and selects({"matchLabels": selector}, labels)


def target_of(port: KubeObject, pod: KubeObject) -> int | None:
    """The number of the port in the pod, or in a template of pods."""
    target = port.get("targetPort", port["port"])
    ports = (x for each in items(pod, "spec", "containers") for x in items(each, "ports"))
    named = (each["containerPort"] for each in ports if each.get("name") == target)
    return target if isinstance(target, int) else next(named, None)
